//! A shard removes the sessions of a lost partition over several turns.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::Engine;
use wire_message::Qos;
use wire_mqtt::{FilterRequest, Version};

use super::barriers::subscribe;
use super::nodes::Nodes;
use crate::engine_stored::clients::persistent;

const SESSIONS: usize = 1200;

#[test]
fn unloading_takes_several_turns_and_acknowledges_no_abandoned_write() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let (last, map) = (nodes.led_by(0, "last"), Arc::clone(&nodes.partitions.map));
    let names = (0..u32::MAX).map(|it| format!("s{it}"));
    for name in names
        .filter(|it| map.partition_of(it) == map.partition_of(&last))
        .take(SESSIONS - 1)
    {
        nodes.resume(0, &name);
    }
    let (client, _) = nodes.connect(0, &persistent(Version::V311, &last));
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    // This SUBACK waits only for its commit.
    nodes.brokers[0].send(
        client,
        &subscribe(&[FilterRequest::new("t", Qos::ExactlyOnce)]),
    );

    // The partition comes back while it is being unloaded.
    for leader in [1, 0] {
        nodes.partitions.move_leader(&last, leader);
        let map = Arc::clone(&nodes.partitions.map);
        nodes.brokers[0].call(0, |engine, now, out| {
            engine.set_partition_map(map, now, out);
        });
    }
    for remaining in [SESSIONS - 512, SESSIONS - 1024, 0] {
        assert_eq!(
            nodes.brokers[0].engines[0].hosted_session_count(),
            remaining
        );
        nodes.brokers[0].call(0, Engine::end_turn);
    }
    assert!(nodes.brokers[0].is_closed(client));
    assert!(nodes.brokers[0].take(client).is_empty());

    nodes.advance(Duration::from_secs(1));
    assert_eq!(nodes.brokers[0].engines[0].hosted_session_count(), SESSIONS);
    let publisher = nodes.publisher(2);
    assert!(nodes.publish(2, publisher, "t", "x"));
    let (client, _) = nodes.resume(1, &last);
    assert_eq!(nodes.receive(1, client), ["x"]);
}
