//! SUBACK when all nodes know the subscription.

use std::time::Duration;

use shard_engine::{AutoSubscription, Settings};
use shard_topics::RetainHandling;
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Packet, UserProperties, Version};

use super::nodes::Nodes;
use super::partitions::member;
use crate::engine_stored::clients::subscribe_packet;
use crate::engine_stored::harness::Client;

/// Builds a SUBSCRIBE packet.
pub(crate) fn subscribe<'a>(requests: &'a [FilterRequest<'a>]) -> Packet<'a> {
    Packet::Subscribe(subscribe_packet(5, requests))
}

/// Sets `mqtt.subscribe_wait = node`.
pub(crate) const fn quick_suback(_: usize, settings: &mut Settings) {
    settings.mqtt.subscribe_everywhere = false;
}

impl Nodes {
    /// Whether a client has received a SUBACK.
    fn is_subscribed(&mut self, node: usize, client: Client) -> bool {
        let mut is_subscribed = false;
        self.brokers[node].peek(client, |packet| {
            is_subscribed |= matches!(packet, Packet::Suback(_));
        });
        is_subscribed
    }
}

#[test]
fn suback_waits_for_remote_interest_and_retained_messages() {
    for shards in [[1, 1, 1], [2, 3, 1]] {
        let mut nodes = Nodes::new(&shards);
        // Let the initial retained synchronization finish.
        nodes.advance(Duration::from_millis(100));
        let publisher = nodes.connect(0, &Connect::new(Version::V5, "p")).0;
        let client = nodes.connect(1, &Connect::new(Version::V5, "s")).0;
        // No time passes, so this is not replicated yet.
        nodes.brokers[0].retain(publisher, "kept/x", "old");
        nodes.settle();
        let requests = ["kept/x", "live/+", "+/any"];
        let requests = requests.map(|filter| FilterRequest::new(filter, Qos::AtMostOnce));
        nodes.brokers[1].send(client, &subscribe(&requests));
        assert!(!nodes.is_subscribed(1, client), "nothing was delivered yet");
        while !nodes.is_subscribed(1, client) {
            assert!(nodes.step(0), "an answer is on its way");
        }
        for topic in ["live/x", "y/any"] {
            nodes.brokers[0].publish(publisher, topic, "new", Qos::AtMostOnce);
        }
        nodes.settle();
        let mut got = nodes.brokers[1].messages(client);
        got.sort();
        let wanted = [("kept/x", "old"), ("live/x", "new"), ("y/any", "new")];
        let wanted = wanted.map(|(topic, payload)| (topic.to_owned(), payload.to_owned()));
        assert_eq!(got, wanted);
    }
}

#[test]
fn a_hung_node_delays_a_suback_until_it_is_marked_as_failed() {
    let mut nodes = Nodes::new(&[1, 2, 1]);
    let client = nodes.connect(1, &Connect::new(Version::V5, "s")).0;
    // Nothing from the first node is delivered, and gossip does not notice.
    nodes.slow.extend([(0, 0, 1), (0, 0, 2)]);
    let wait = |nodes: &mut Nodes, millis| {
        for _ in 0..millis / 20 {
            nodes.brokers[1].advance(Duration::from_millis(20));
            nodes.settle();
        }
    };
    let request = |filter| [FilterRequest::new(filter, Qos::AtMostOnce)];
    nodes.brokers[1].send(client, &subscribe(&request("t")));
    wait(&mut nodes, 2_500);
    assert!(!nodes.is_subscribed(1, client));
    nodes.partitions.mark_failed(member(0, 1));
    wait(&mut nodes, 20);
    assert!(nodes.is_subscribed(1, client));
    nodes.brokers[1].take(client);
    nodes.brokers[1].send(client, &subscribe(&request("u")));
    wait(&mut nodes, 20);
    assert!(nodes.is_subscribed(1, client));
}

#[test]
fn a_user_property_overrides_whether_suback_waits() {
    for (by_default, value, waits) in [
        (false, "cluster", true),
        (true, "node", false),
        (true, "nonsense", true),
    ] {
        let mut nodes = if by_default {
            Nodes::new(&[1, 1])
        } else {
            Nodes::with(&[1, 1], quick_suback)
        };
        let client = nodes.connect(1, &Connect::new(Version::V5, "s")).0;
        let requests = [FilterRequest::new("t", Qos::AtMostOnce)];
        let Packet::Subscribe(mut packet) = subscribe(&requests) else {
            unreachable!("it is one");
        };
        let pairs = [("subscribe-wait", value)];
        packet.properties.user_properties = UserProperties::new(&pairs);
        nodes.brokers[1].send(client, &Packet::Subscribe(packet));
        assert_eq!(nodes.is_subscribed(1, client), !waits, "{value}");
    }
}

#[test]
fn connack_waits_until_automatic_subscriptions_are_in_force_on_all_nodes() {
    let mut nodes = Nodes::with(&[2, 2], |_, settings| {
        settings.auto_subscribe = vec![AutoSubscription {
            filter: "commands/${clientid}".into(),
            qos: Qos::AtLeastOnce,
            retain_handling: RetainHandling::Always,
            retain_as_published: false,
            no_local: false,
        }];
    });
    let publisher = nodes.publisher(1);
    let connect = Connect::new(Version::V5, "lamp");
    let lamp = nodes.brokers[0].connect(&connect);
    let mut steps = 0..;
    while nodes.brokers[0].take(lamp).is_empty() {
        let step = steps.next().expect("the range is open");
        assert!(step < 10_000, "no CONNACK");
        if !nodes.step(step) {
            nodes.advance(Duration::from_millis(1));
        }
    }
    assert!(nodes.publish(1, publisher, "commands/lamp", "on"));
    assert_eq!(nodes.receive(0, lamp), ["on"]);
}
