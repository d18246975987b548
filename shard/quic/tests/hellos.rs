//! Memory cost of queued and ignored connection attempts.

use crate::harness::World;
use shard_quic::EndpointSettings;
use shard_uring::Datagrams;

#[test]
fn a_queued_connection_attempt_has_bounded_memory() {
    let mut world = World::new(19, &EndpointSettings::default());
    world.connect();
    world.send();
    let first = world.in_flight.pop_first().unwrap().1;
    let datagrams = Datagrams {
        header: first.header,
        bytes: &first.bytes,
    };
    let (now, mut out) = (world.now, Vec::new());
    let endpoint = &mut world.shards[0];
    let used = allocation_counter::measure(|| {
        for _ in 0..1000 {
            endpoint.handle_datagrams(&datagrams, now, &mut out);
        }
    });
    assert!(endpoint.has_incoming() && endpoint.connections() == 0);
    assert!(used.bytes_current < 32 * 1024, "{}", used.bytes_current);
    endpoint.accept_next(now, &mut out);
    assert_eq!(endpoint.connections(), 1);
}

#[test]
fn no_keys_are_made_for_a_client_that_is_ignored() {
    let settings = EndpointSettings {
        handshakes_max: 1,
        ..EndpointSettings::default()
    };
    let mut world = World::new(21, &settings);
    world.connect();
    world.connect();
    world.send();
    let packets = std::mem::take(&mut world.in_flight);
    let (now, mut out) = (world.now, Vec::new());
    let endpoint = &mut world.shards[0];
    let allocations = packets.values().map(|packet| {
        let datagrams = Datagrams {
            header: packet.header,
            bytes: &packet.bytes,
        };
        let take = || endpoint.handle_datagrams(&datagrams, now, &mut out);
        allocation_counter::measure(take).count_total
    });
    let [taken, ignored] = allocations.collect::<Vec<_>>()[..] else {
        panic!("each has sent one packet");
    };
    // Each of the four keys takes one or two allocations. An ignored datagram is only copied.
    assert!(taken > 4 && ignored <= 2, "{taken}, {ignored}");
    assert_eq!(endpoint.counts().ignored, 1);
    // A refusal is sent even at the handshake limit.
    endpoint.set_accepting(false);
    world.arrive(packets.values().next_back().unwrap());
    assert_eq!(world.shards[0].counts().refused, 1);
}
