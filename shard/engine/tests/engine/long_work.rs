//! Long operations yield between turns.

use std::time::Duration;

use shard_engine::Settings;
use shard_engine::limits::{FILTERS_PER_TURN_MAX, RETAINED_SKIPS_PER_TURN_MAX};
use wire_message::Qos;
use wire_mqtt::Version;

use super::harness::Broker;

#[test]
fn a_search_over_many_retained_topics_takes_several_turns() {
    for shards in [1, 2] {
        let mut broker = Broker::with(Settings::default(), shards);
        let publisher = broker.client(Version::V5, "p");
        for number in 0..3 * shards * RETAINED_SKIPS_PER_TURN_MAX {
            broker.retain(publisher, &format!("devices/{number}/state"), "x");
            broker.set_room(4096);
        }
        for name in ["devices/!/alarm", "devices/z/alarm"] {
            broker.retain(publisher, name, name);
        }
        let dashboard = broker.client(Version::V5, "dashboard");
        broker.send_subscribe(dashboard, &["devices/+/alarm"]);
        let mut found = broker.payloads(dashboard);
        assert!(!found.iter().any(|it| it == "devices/z/alarm"));
        assert_eq!(broker.retained_on("devices/1/state"), ["x"]);
        broker.advance(Duration::from_secs(1));
        found.extend(broker.payloads(dashboard));
        found.sort();
        assert_eq!(found, ["devices/!/alarm", "devices/z/alarm"]);
    }
}

#[test]
fn a_subscribe_with_many_groups_takes_several_turns() {
    let mut broker = Broker::with(Settings::default(), 2);
    // The harness does not give ring slots back.
    broker.set_room(1 << 20);
    let count = FILTERS_PER_TURN_MAX + 1;
    let filters: Vec<_> = (0..count).map(|it| format!("$share/g{it}/t")).collect();
    let filters: Vec<_> = filters.iter().map(String::as_str).collect();
    let subscriptions = |broker: &Broker| {
        let all = broker.engines.iter().map(|it| it.gauges().subscriptions);
        usize::try_from(all.sum::<u64>()).expect("few")
    };
    let client = broker.client(Version::V5, "c");
    broker.send_subscribe(client, &filters);
    assert_eq!(subscriptions(&broker), FILTERS_PER_TURN_MAX);
    assert!(broker.take(client).is_empty());
    broker.advance(Duration::from_secs(1));
    assert!(broker.take(client)[0].starts_with("Suback"));
    broker.publish(client, "t", "x", Qos::AtMostOnce);
    assert_eq!(broker.messages(client).len(), count);

    let leaver = broker.client(Version::V5, "c");
    broker.send_subscribe(leaver, &filters);
    broker.client(Version::V5, "c");
    broker.advance(Duration::from_secs(1));
    assert_eq!(subscriptions(&broker), 0);
}

#[test]
fn a_filter_repeated_among_many_gets_its_retained_message_once() {
    let mut broker = Broker::new();
    let client = broker.client(Version::V5, "c");
    let names: Vec<_> = (0..40).map(|it| format!("t/{it}")).collect();
    for name in &names {
        broker.retain(client, name, name);
    }
    let twice: Vec<_> = names.iter().chain(&names).map(String::as_str).collect();
    broker.send_subscribe(client, &twice);
    assert_eq!(broker.payloads(client), names);
}
