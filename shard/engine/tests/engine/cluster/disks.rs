//! Disk limits in a cluster, where a publish on one node fills the disks of others.

use std::time::Duration;

use store_model::DiskPressure;
use wire_message::Qos;

use super::nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);

/// Creates an offline session on node 0 that subscribes to `t`.
fn offline_subscriber(nodes: &mut Nodes) {
    let id = nodes.led_by(0, "s");
    let (client, _) = nodes.resume(0, &id);
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.brokers[0].drop_connection(client);
    nodes.advance(SECOND);
}

#[test]
fn two_full_disks_of_three_refuse_the_publishers_of_the_third_node() {
    let mut nodes = Nodes::with(&[2, 1, 3], |_, it| it.store_wait_max = 2 * SECOND);
    offline_subscriber(&mut nodes);
    let (publisher, _) = nodes.connect_clean(0, "p");
    for (node, pressure, answer) in [
        (1, DiskPressure::Exhausted, "Success"),
        (2, DiskPressure::Exhausted, "QuotaExceeded"),
        (1, DiskPressure::Normal, "Success"),
    ] {
        nodes.brokers[node].set_disk_pressure(pressure);
        nodes.advance(SECOND);
        nodes.brokers[0].take(publisher);
        nodes.brokers[0].publish(publisher, "t", "m", Qos::AtLeastOnce);
        nodes.advance(3 * SECOND);
        let packets = nodes.brokers[0].take(publisher);
        assert!(packets[0].contains(answer), "{packets:?}");
    }
    assert_eq!(nodes.brokers[0].queued(), 2);
}

#[test]
fn the_quota_of_stored_queues_leaves_room_for_follower_copies() {
    let mut nodes = Nodes::with(&[1, 1, 1], |_, it| it.waiting_bytes_max = 30_000);
    offline_subscriber(&mut nodes);
    let (publisher, _) = nodes.connect_clean(0, "p");
    nodes.advance(SECOND);
    for _ in 0..6 {
        nodes.brokers[0].publish(publisher, "t", &"m".repeat(4_000), Qos::AtLeastOnce);
        nodes.advance(SECOND);
    }
    assert_eq!(nodes.brokers[0].queued(), 2);
}
