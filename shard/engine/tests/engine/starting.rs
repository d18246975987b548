//! A node that has just started, and knows nothing of others yet.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::{Connect, Version};

use super::nodes::Nodes;

#[test]
fn what_is_published_before_a_node_knows_of_others_reaches_them() {
    for shards in [[1, 1], [2, 3]] {
        let mut nodes = Nodes::new(&shards);
        let (client, _) = nodes.resume(1, "s");
        nodes.subscribe(1, client, "t/+", Qos::AtLeastOnce);
        let (publisher, _) = nodes.resume(0, "p");
        assert!(nodes.publish(0, publisher, "$delayed/1/t/x", "delayed"));
        nodes.start_again(0);
        let connect = Connect::new(Version::V5, "q");
        let early = nodes.brokers[0].connect(&connect);
        nodes.brokers[0].publish(early, "t/x", "early", Qos::AtLeastOnce);
        for broker in &mut nodes.brokers {
            broker.pass(Duration::from_secs(2));
        }
        assert!(nodes.brokers[0].take(early).is_empty(), "it waits");
        nodes.meet();
        nodes.pass(Duration::from_secs(1));
        let mut got = nodes.receive(1, client);
        got.sort();
        assert_eq!(got, ["delayed", "early"]);
    }
}
