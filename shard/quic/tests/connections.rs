//! Connection establishment, migration and termination.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]
#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "a test looks for one output"
)]

use std::net::SocketAddr;
use std::time::Duration;

use crate::harness::{NAME, Packet, SERVER, TRUST, World, endpoint};
use rustls::client::Resumption;
use shard_quic::{
    EndpointSettings, LossReason, Output, QuicClient, QuicKey, ReadError, StreamId, StreamRead,
    WriteError,
};
use shard_uring::Datagrams;
use wire_message::{Instant, ShardId};

/// A client that sends 0-RTT data once it has a ticket. Tickets are single-use, so each client has
/// its own cache.
fn returning_client() -> QuicClient {
    let mut tls = TRUST.client.clone();
    tls.enable_early_data = true;
    tls.resumption = Resumption::in_memory_sessions(8);
    QuicClient::new(&tls).unwrap()
}

/// Sends `bytes` on a new stream and waits until they are back.
fn echoed(world: &mut World, client: QuicKey, bytes: &[u8]) -> StreamId {
    let stream = world.client.open_stream(client).unwrap();
    again(world, client, stream, bytes);
    stream
}

fn again(world: &mut World, client: QuicKey, stream: StreamId, bytes: &[u8]) {
    assert_eq!(world.client.write(client, stream, bytes), Ok(bytes.len()));
    let mut back = Vec::new();
    world.run_until(|world| {
        world.echo();
        let mut buffer = [0; 100];
        let taken = world.client.read(client, stream, &mut buffer).unwrap();
        back.extend_from_slice(&buffer[..taken.bytes]);
        back.len() >= bytes.len()
    });
    assert_eq!(back, bytes);
}

/// Runs until the client loses its connection, and returns the reason.
fn loss(world: &mut World) -> LossReason {
    let mut lost = None;
    world.run_until(|world| {
        for output in world.client_outputs.drain(..) {
            if let Output::Lost { reason, .. } = output {
                lost = Some(reason);
            }
        }
        lost.is_some()
    });
    lost.unwrap()
}

#[test]
fn retry_validates_the_client_address() {
    for version_2 in [false, true] {
        let settings = EndpointSettings {
            retry_from: 0,
            ..EndpointSettings::default()
        };
        let mut world = World::new(1, &settings);
        let mut client = QuicClient::new(&TRUST.client).unwrap();
        if version_2 {
            client = client.version_2();
        }
        let key = world
            .client
            .connect(&client, SERVER, NAME, world.now)
            .unwrap();
        world.accepted_connection();
        echoed(&mut world, key, b"proved");
        let counts = world.shards[0].counts();
        assert_eq!((counts.retried, counts.accepted), (1, 1));
    }
}

#[test]
fn quic_version_2_is_supported() {
    let mut world = World::new(2, &EndpointSettings::default());
    let client = QuicClient::new(&TRUST.client).unwrap().version_2();
    let key = world
        .client
        .connect(&client, SERVER, NAME, world.now)
        .unwrap();
    world.send();
    let first = world.in_flight.values().next().unwrap();
    assert_eq!(first.bytes[1..5], 0x6b33_43cf_u32.to_be_bytes());
    assert_eq!(
        first.bytes[0] & 0b1111_0000,
        0b1101_0000,
        "an Initial packet of version 2"
    );
    world.accepted_connection();
    echoed(&mut world, key, b"two");
}

#[test]
fn the_server_name_is_reported() {
    let mut world = World::new(3, &EndpointSettings::default());
    world.connect();
    world.run_until(|world| !world.server_outputs.is_empty());
    let Output::Established { peer, early, .. } = &world.server_outputs[0].1 else {
        panic!("{:?}", world.server_outputs);
    };
    assert_eq!((peer.server_name.as_deref(), early), (Some(NAME), &false));
}

#[test]
fn nat_rebinding_is_reported_after_validation() {
    let mut world = World::new(4, &EndpointSettings::default());
    let (client, server) = world.established();
    world.shards[0].retag(server, 77);
    let stream = echoed(&mut world, client, b"before");
    // Simulate NAT rebinding.
    world.client_address.set_port(50_000);
    assert_eq!(world.client.write(client, stream, b"after"), Ok(5));
    let mut buffer = [0; 9];
    world.run_until(|world| !world.server_outputs.is_empty());
    assert_eq!(moves(&world), [], "the path is not validated yet");
    world.run_until(|world| !moves(world).is_empty());
    assert_eq!(moves(&world), [(server, 77, world.client_address)]);
    world.run_until(|world| {
        world.echo();
        let back = world.client.read(client, stream, &mut buffer);
        back == Ok(StreamRead {
            bytes: 5,
            finished: false,
        })
    });
    world.run_for(Duration::from_mins(1));
    assert_eq!(moves(&world), [], "the migration is reported once");
}

/// The key, tag and new address of each migration that the server reported.
fn moves(world: &World) -> Vec<(QuicKey, u64, SocketAddr)> {
    let moved = |output: &Output| match output {
        Output::Moved {
            connection,
            tag,
            address,
        } => Some((*connection, *tag, *address)),
        _ => None,
    };
    let outputs = world.server_outputs.iter();
    outputs.filter_map(|(_, output)| moved(output)).collect()
}

/// RFC 9000 sections 9.3.2 and 9.3.3.
#[test]
fn an_unvalidated_address_is_not_reported() {
    let mut world = World::new(20, &EndpointSettings::default());
    let (client, server) = world.established();
    let stream = echoed(&mut world, client, b"before");
    world.client.write(client, stream, b"stolen").unwrap();
    world.send();
    // An on-path attacker spoofs the source address.
    for mut packet in std::mem::take(&mut world.in_flight).into_values() {
        if packet.to_server {
            packet.header.peer = ([203, 0, 113, 9], 50_000).into();
        }
        world.arrive(&packet);
    }
    let address = world.client_address;
    assert_eq!(world.shards[0].peer_address(server), Some(address));
    let mut buffer = [0; 9];
    world.run_until(|world| {
        world.echo();
        let back = world.client.read(client, stream, &mut buffer);
        back == Ok(StreamRead {
            bytes: 6,
            finished: false,
        })
    });
    again(&mut world, client, stream, b"after");
    world.run_for(Duration::from_mins(1));
    assert_eq!(moves(&world), []);
    assert_eq!(world.shards[0].peer_address(server), Some(address));
}

#[test]
fn an_idle_connection_times_out_without_keep_alive() {
    for keep_alive in [None, Some(Duration::from_secs(10))] {
        let settings = EndpointSettings {
            idle_timeout: Some(Duration::from_secs(30)),
            keep_alive,
            ..EndpointSettings::default()
        };
        let mut world = World::new(5, &settings);
        let (_, server) = world.established();
        world.run_for(Duration::from_mins(5));
        let alive = world.shards[0].connections() == 1 && world.client.connections() == 1;
        assert_eq!(alive, keep_alive.is_some());
        if !alive {
            let Some((
                _,
                Output::Lost {
                    connection, reason, ..
                },
            )) = world.server_outputs.pop()
            else {
                panic!("the loss was not reported");
            };
            assert_eq!((connection, reason), (server, LossReason::TimedOut));
        }
    }
}

#[test]
fn an_idle_connection_without_timeouts_has_no_timer() {
    let mut world = World::new(6, &EndpointSettings::default());
    let (client, _) = world.established();
    echoed(&mut world, client, b"once");
    world.run_for(Duration::from_mins(1));
    assert_eq!(world.shards[0].next_timeout(), None);
    assert_eq!(world.shards[0].connections(), 1);
}

#[test]
fn a_restarted_server_sends_stateless_resets() {
    let mut world = World::new(7, &EndpointSettings::default());
    let (client, _) = world.established();
    let stream = echoed(&mut world, client, b"before");
    world.shards[0] = endpoint(EndpointSettings::default(), 0, 99, true);
    let asked = world.now;
    world.client.write(client, stream, &[0; 100]).unwrap();
    assert_eq!(loss(&mut world), LossReason::Reset);
    assert!(world.now.since(asked) < Duration::from_millis(100));
}

#[test]
fn another_shard_does_not_reset_a_live_connection() {
    let mut world = World::new(18, &EndpointSettings::default());
    let (client, server) = world.established();
    let stream = echoed(&mut world, client, b"before");
    // At shutdown, the kernel steers the datagrams of a closed socket to another shard.
    world.shards.swap(0, 1);
    world.client.write(client, stream, &[0; 100]).unwrap();
    world.run_for(Duration::from_millis(100));
    world.shards[1].close(server, 0, b"", world.now);
    assert_eq!(loss(&mut world), LossReason::Closed(0));
}

#[test]
fn a_close_is_sent_although_the_congestion_window_is_full() {
    let mut world = World::new(8, &EndpointSettings::default());
    let (client, server) = world.established();
    let stream = echoed(&mut world, client, b"before");
    world.link.loss_percent = 100;
    world.shards[0]
        .write(server, stream, &vec![0; 200_000])
        .unwrap();
    world.run_for(Duration::from_millis(50));
    world.link.loss_percent = 0;
    world.shards[0].close(server, 7, b"", world.now);
    assert_eq!(loss(&mut world), LossReason::Closed(7));
}

#[test]
fn close_codes_reach_the_peer() {
    let mut world = World::new(8, &EndpointSettings::default());
    let (client, server) = world.established();
    world.shards[0].close(server, 0x97, b"full", world.now);
    assert_eq!(loss(&mut world), LossReason::Closed(0x97));
    assert_eq!(world.client.open_stream(client), None);

    let (client, server) = world.established();
    world.client.close(client, 3, b"", world.now);
    world.run_until(|world| !world.server_outputs.is_empty());
    let Output::Lost {
        connection, reason, ..
    } = world.server_outputs[0].1
    else {
        panic!("{:?}", world.server_outputs);
    };
    assert_eq!((connection, reason), (server, LossReason::Closed(3)));
    world.run_for(Duration::from_secs(10));
    assert_eq!(
        (world.shards[0].connections(), world.client.connections()),
        (0, 0)
    );
    assert_eq!(world.server_outputs.len(), 1, "no output follows the loss");
}

#[test]
fn stream_reset_and_stop_reach_the_peer() {
    let mut world = World::new(10, &EndpointSettings::default());
    let (client, server) = world.established();
    let stream = echoed(&mut world, client, b"x");
    world.client.reset(client, stream, 5);
    let mut buffer = [0; 9];
    world.run_until(|world| {
        world.shards[0].read(server, stream, &mut buffer) == Err(ReadError::Reset(5))
    });
    world.client.stop(client, stream, 6);
    world.run_until(|world| {
        world.shards[0].write(server, stream, b"y") == Err(WriteError::Stopped(6))
    });
    assert_eq!(
        world.shards[0].read(server, stream, &mut buffer),
        Err(ReadError::Closed)
    );
}

#[test]
fn too_many_connections_are_refused_and_too_many_handshakes_wait() {
    let settings = EndpointSettings {
        connections_max: 1,
        ..EndpointSettings::default()
    };
    let mut world = World::new(12, &settings);
    world.established();
    world.connect();
    // CONNECTION_REFUSED, [RFC 9000 section 20.1].
    assert_eq!(loss(&mut world), LossReason::Failed(2));
    assert_eq!(world.shards[0].counts().refused, 1);

    let settings = EndpointSettings {
        handshakes_max: 0,
        ..EndpointSettings::default()
    };
    let mut world = World::new(13, &settings);
    world.connect();
    assert_eq!(loss(&mut world), LossReason::TimedOut);
    let counts = world.shards[0].counts();
    assert!(counts.ignored > 1 && counts.accepted == 0, "{counts:?}");
}

#[test]
fn a_retry_token_survives_overload_until_it_expires() {
    for (seconds, is_good) in [(40, true), (100, false)] {
        let open = EndpointSettings {
            retry_from: 0,
            ..EndpointSettings::default()
        };
        let full = EndpointSettings {
            handshakes_max: 0,
            ..open
        };
        let patient = EndpointSettings {
            handshake_timeout: Duration::from_mins(10),
            ..EndpointSettings::default()
        };
        let mut world = World::new(20, &open);
        world.client = endpoint(patient, 0, 2, false);
        world.connect();
        world.run_until(|world| world.shards[0].counts().retried == 1);
        world.shards[0].reconfigure(full, &TRUST.server).unwrap();
        world.run_for(Duration::from_secs(seconds));
        assert!(world.shards[0].counts().ignored > 3);
        world.shards[0].reconfigure(open, &TRUST.server).unwrap();
        if is_good {
            world.accepted_connection();
        } else {
            // INVALID_TOKEN, [RFC 9000 section 20.1].
            assert_eq!(loss(&mut world), LossReason::Failed(0xb));
        }
    }
}

#[test]
fn new_clients_wait_while_others_are_served() {
    let mut world = World::new(18, &EndpointSettings::default());
    let (client, server) = world.established();
    let stream = echoed(&mut world, client, b"before");
    for _ in 0..3 {
        world.connect();
    }
    world.client.write(client, stream, b"now").unwrap();
    world.send();
    let (now, mut out) = (world.now, Vec::new());
    let endpoint = &mut world.shards[0];
    for packet in std::mem::take(&mut world.in_flight).into_values() {
        let datagrams = Datagrams {
            header: packet.header,
            bytes: &packet.bytes,
        };
        endpoint.handle_datagrams(&datagrams, now, &mut out);
    }
    let mut buffer = [0; 9];
    let taken = endpoint.read(server, stream, &mut buffer).unwrap();
    assert_eq!(&buffer[..taken.bytes], b"now");
    for begun in 1..=4 {
        assert_eq!(
            (endpoint.connections(), endpoint.has_incoming()),
            (begun, begun < 4)
        );
        endpoint.accept_next(now, &mut out);
    }
    assert_eq!(endpoint.counts().accepted, 4);
}

#[test]
fn an_abandoned_handshake_times_out() {
    let mut world = World::new(14, &EndpointSettings::default());
    world.connect();
    world.send();
    let first = world.in_flight.pop_first().unwrap().1;
    world.in_flight.clear();
    world.arrive(&first);
    world.client = endpoint(EndpointSettings::default(), 0, 3, false);
    assert_eq!(world.shards[0].connections(), 1);
    world.run_for(Duration::from_secs(30));
    assert_eq!(world.shards[0].connections(), 0);
    assert_eq!(world.shards[0].counts().handshake_failures, 1);
    assert!(
        world.server_outputs.is_empty(),
        "the connection was never reported"
    );
}

#[test]
fn early_data_is_accepted_only_if_enabled() {
    for early_data in [false, true] {
        let settings = EndpointSettings {
            early_data,
            ..EndpointSettings::default()
        };
        let mut world = World::new(15, &settings);
        let client = returning_client();
        let first = world
            .client
            .connect(&client, SERVER, NAME, world.now)
            .unwrap();
        world.accepted_connection();
        // The session ticket follows the handshake.
        echoed(&mut world, first, b"hello");
        world.server_outputs.clear();
        world.client_outputs.clear();

        let key = world
            .client
            .connect(&client, SERVER, NAME, world.now)
            .unwrap();
        let stream = world.client.open_stream(key);
        assert_eq!(
            stream.is_some(),
            early_data,
            "the ticket says whether it is allowed"
        );
        if let Some(stream) = stream {
            world.client.write(key, stream, b"early").unwrap();
            let asked = world.now;
            world.run_until(|world| !world.server_outputs.is_empty());
            assert!(
                world.now.since(asked) < Duration::from_millis(15),
                "half a round trip"
            );
            let outputs: Vec<_> = world
                .server_outputs
                .drain(..)
                .map(|(_, output)| output)
                .collect();
            let [
                Output::Established {
                    early: true,
                    connection,
                    ..
                },
                Output::Opened { .. },
            ] = outputs[..]
            else {
                panic!("{outputs:?}");
            };
            let mut buffer = [0; 9];
            let taken = world.shards[0]
                .read(connection, stream, &mut buffer)
                .unwrap();
            assert_eq!(&buffer[..taken.bytes], b"early");
            world.run_until(|world| {
                let confirmed = |output: &Output| matches!(output, Output::Confirmed { .. });
                world
                    .server_outputs
                    .iter()
                    .any(|(_, output)| confirmed(output))
            });
        }
    }
}

/// This also holds after a handover to another shard.
#[test]
fn replayed_early_data_hits_the_handshake_timeout() {
    for detaches in [false, true] {
        let settings = EndpointSettings {
            early_data: true,
            ..EndpointSettings::default()
        };
        let mut world = World::new(17, &settings);
        let mut tls = TRUST.server.clone();
        tls.ticketer = rustls::crypto::ring::Ticketer::new().unwrap();
        world.shards[0].replace_tls(&tls).unwrap();
        let client = returning_client();
        let connect = |world: &mut World| {
            let now = world.now;
            world.client.connect(&client, SERVER, NAME, now).unwrap()
        };
        let first = connect(&mut world);
        world.accepted_connection();
        echoed(&mut world, first, b"hello");
        world.client.close(first, 0, b"", world.now);
        world.run_for(Duration::from_secs(9));
        let key = connect(&mut world);
        let stream = world.client.open_stream(key).unwrap();
        world.client.write(key, stream, b"early").unwrap();
        world.send();
        let recorded: Vec<_> = std::mem::take(&mut world.in_flight).into_values().collect();
        world.client = endpoint(EndpointSettings::default(), 0, 3, false);
        world.server_outputs.clear();
        for packet in &recorded {
            world.arrive(packet);
        }
        if detaches {
            let Output::Established { connection, .. } = world.server_outputs[0].1 else {
                panic!("{:?}", world.server_outputs);
            };
            let detached = world.shards[0].detach(connection, ShardId(1)).unwrap();
            let mut out = Vec::new();
            world.shards[1].attach(detached, world.now, &mut out);
            world.serve(1, out);
        }
        world.run_for(Duration::from_mins(1));
        let outputs: Vec<_> = world
            .server_outputs
            .drain(..)
            .map(|(_, output)| output)
            .collect();
        let [
            Output::Established { early: true, .. },
            Output::Opened { .. },
            Output::Lost { reason, .. },
        ] = &outputs[..]
        else {
            panic!("{outputs:?}");
        };
        assert_eq!(*reason, LossReason::TimedOut);

        for packet in &recorded {
            world.arrive(packet);
        }
        world.run_for(Duration::from_mins(1));
        assert!(world.server_outputs.is_empty(), "the ticket is single-use");
    }
}

#[test]
fn corrupt_datagrams_are_ignored() {
    let mut world = World::new(16, &EndpointSettings::default());
    let (client, _) = world.established();
    let stream = echoed(&mut world, client, b"before");
    world.client.write(client, stream, b"real").unwrap();
    world.send();
    let real = world.in_flight.pop_first().unwrap().1;
    for round in 0..5000 {
        let mut bytes = real.bytes.clone();
        match round % 3 {
            0 => bytes.truncate(world.random.below(bytes.len())),
            1 => {
                for _ in 0..=world.random.below(4) {
                    let place = world.random.below(bytes.len());
                    bytes[place] ^= 1 << world.random.below(8);
                }
            }
            _ => {
                bytes = (0..world.random.below(1500))
                    .map(|_| world.random.byte())
                    .collect();
            }
        }
        if bytes != real.bytes {
            world.arrive(&Packet { bytes, ..real });
        }
    }
    assert!(
        world.server_outputs.is_empty(),
        "{:?}",
        world.server_outputs
    );
    world.in_flight.clear();
    world.arrive(&real);
    let mut buffer = [0; 9];
    world.run_until(|world| {
        world.echo();
        world
            .client
            .read(client, stream, &mut buffer)
            .unwrap()
            .bytes
            == 4
    });
    assert!(world.now > Instant::ZERO);
}
