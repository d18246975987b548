//! Extensions to MQTT: delayed publishes, topic rewrite, mount points, auto-subscribe and `$SYS` events.

use std::sync::Arc;
use std::time::Duration;

use regex::Regex;
use shard_engine::limits::BACKLOG_MAX;
use shard_engine::{
    AutoSubscription, ControlInput, DelayedSettings, EventSettings, Input, ListenerSettings,
    RewriteAction, RewriteRule, Settings,
};
use shard_topics::{RetainHandling, Strategy, TopicKey};
use wire_message::{Expiry, MessageRef, Provenance, PublisherId, Qos, TopicFilter};
use wire_mqtt::{Connect, Version};

use super::clients::{settings_with_listener, topic};
use super::harness::{Broker, SEED};

#[test]
fn a_delayed_message_is_published_when_due() {
    let mut broker = Broker::with(Settings::default(), 2);
    let subscriber = broker.subscriber("s", "t/#", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    // The harness's process began at Unix time 1,700,000,000, and 1,000 s have passed.
    for (topic, payload) in [
        ("$delayed/5/t/a", "later"),
        ("$delayed/1700001003/t/b", "absolute"),
        ("t/c", "now"),
    ] {
        broker.publish(publisher, topic, payload, Qos::AtLeastOnce);
    }
    assert_eq!(
        broker.messages(subscriber),
        [("t/c".to_owned(), "now".to_owned())]
    );
    broker.advance(Duration::from_secs(4));
    assert_eq!(
        broker.messages(subscriber),
        [("t/b".to_owned(), "absolute".to_owned())]
    );
    broker.advance(Duration::from_secs(2));
    assert_eq!(
        broker.messages(subscriber),
        [("t/a".to_owned(), "later".to_owned())]
    );
}

#[test]
fn a_malformed_or_superfluous_delayed_message_is_refused() {
    let delayed = DelayedSettings {
        messages_max: 1,
        ..DelayedSettings::default()
    };
    let mut broker = Broker::with(
        Settings {
            delayed,
            ..Settings::default()
        },
        1,
    );
    let publisher = broker.client(Version::V5, "p");
    for topic in ["$delayed/x/t", "$delayed/5", "$delayed/99999999999999/t"] {
        broker.publish(publisher, topic, "x", Qos::AtLeastOnce);
        assert!(
            broker.take(publisher)[0].contains("TopicNameInvalid"),
            "{topic}"
        );
    }
    broker.publish(publisher, "$delayed/5/t", "x", Qos::AtLeastOnce);
    assert!(broker.take(publisher)[0].contains("Success"));
    broker.publish(publisher, "$delayed/5/t", "x", Qos::AtLeastOnce);
    assert!(broker.take(publisher)[0].contains("QuotaExceeded"));
}

#[test]
fn mount_points_isolate_clients() {
    let mountpoint = "tenant/${clientid}/".into();
    let listener = ListenerSettings {
        mountpoint,
        ..ListenerSettings::default()
    };
    let settings = settings_with_listener(listener);
    for shards in [1, 2] {
        let mut broker = Broker::with(settings.clone(), shards);
        let (one, two) = (
            broker.client(Version::V5, "one"),
            broker.client(Version::V5, "two"),
        );
        for client in [one, two] {
            broker.subscribe(client, "#", Qos::AtLeastOnce);
            broker.subscribe(client, "a/+", Qos::AtLeastOnce);
        }
        broker.publish(one, "a/b", "x", Qos::AtLeastOnce);
        assert_eq!(broker.messages(one), [("a/b".to_owned(), "x".to_owned())]);
        assert!(broker.messages(two).is_empty());
    }
}

#[test]
fn topics_are_rewritten_for_publishers_and_subscribers() {
    let rule = RewriteRule {
        action: RewriteAction::All,
        source: TopicFilter::try_from("old/#").expect("valid"),
        pattern: Regex::new("^old/(.+)$").expect("valid"),
        destination: "new/$1".into(),
    };
    let mut broker = Broker::with(
        Settings {
            rewrite: vec![rule],
            ..Settings::default()
        },
        1,
    );
    let subscriber = broker.subscriber("s", "old/x", Qos::AtMostOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "old/x", "1", Qos::AtMostOnce);
    broker.publish(publisher, "new/x", "2", Qos::AtMostOnce);
    let topics: Vec<_> = broker
        .messages(subscriber)
        .into_iter()
        .map(|(topic, _)| topic)
        .collect();
    assert_eq!(topics, ["new/x", "new/x"]);
}

#[test]
fn every_client_gets_the_automatic_subscriptions() {
    let auto = AutoSubscription {
        filter: "c/${clientid}/${username}".into(),
        qos: Qos::AtLeastOnce,
        retain_handling: RetainHandling::Always,
        retain_as_published: false,
        no_local: false,
    };
    let settings = Settings {
        auto_subscribe: vec![auto],
        ..Settings::default()
    };
    let mut broker = Broker::with(settings, 2);
    let mut connect = Connect::new(Version::V311, "me");
    connect.username = Some("u");
    let client = broker.connect(&connect);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "c/me/u", "x", Qos::AtMostOnce);
    assert_eq!(broker.messages(client).len(), 1);
}

#[test]
fn client_events_are_published_below_sys() {
    let events = EventSettings {
        subscribed: true,
        unsubscribed: true,
        ..EventSettings::default()
    };
    let mut broker = Broker::with(
        Settings {
            events,
            ..Settings::default()
        },
        2,
    );
    let watcher = broker.subscriber("w", "$SYS/brokers/+/clients/c/#", Qos::AtMostOnce);
    let client = broker.subscriber("c", "t", Qos::AtMostOnce);
    broker.drop_connection(client);
    broker.advance(Duration::from_secs(1));
    let topics: Vec<_> = broker
        .messages(watcher)
        .into_iter()
        .map(|(topic, _)| topic)
        .collect();
    let expected = ["connected", "subscribed", "disconnected"]
        .map(|event| format!("$SYS/brokers/skein/clients/c/{event}"));
    assert_eq!(topics, expected);
}

#[test]
fn a_client_cannot_publish_to_sys() {
    let rule = RewriteRule {
        action: RewriteAction::Publish,
        source: TopicFilter::try_from("in/#").expect("valid"),
        pattern: Regex::new("^in/(.+)$").expect("valid"),
        destination: "$1".into(),
    };
    let settings = Settings {
        rewrite: vec![rule],
        ..Settings::default()
    };
    let mut broker = Broker::with(settings, 1);
    let watcher = broker.subscriber("w", "$SYS/#", Qos::AtMostOnce);
    let client = broker.client(Version::V5, "c");
    broker.advance(Duration::from_secs(1));
    broker.messages(watcher);
    for topic in ["$SYS/brokers", "in/$SYS/brokers"] {
        broker.publish(client, topic, "forged", Qos::AtLeastOnce);
        assert!(broker.take(client)[0].contains("NotAuthorized"), "{topic}");
    }
    assert!(broker.messages(watcher).is_empty());
}

#[test]
fn events_without_subscribers_are_not_counted_as_drops() {
    let mut broker = Broker::new();
    let client = broker.client(Version::V5, "c");
    broker.advance(Duration::from_secs(1));
    let counters = broker.engines[0].counters();
    assert_eq!(
        (counters.messages_publish, counters.messages_dropped),
        (0, 0)
    );
    broker.publish(client, "t", "x", Qos::AtMostOnce);
    assert_eq!(broker.engines[0].counters().messages_dropped, 1);
}

#[test]
fn internal_publishes_beyond_the_queue_limit_are_dropped_and_counted() {
    let mut broker = Broker::with(Settings::default(), 2);
    let mut names = (0..).map(|number| format!("t{number}"));
    let is_remote = |name: &String| TopicKey::new(topic(name), SEED).owner(2).index() == 1;
    let name = names.find(is_remote).expect("half of them are");
    let subscriber = broker.client(Version::V5, "s");
    broker.subscribe(subscriber, &name, Qos::AtMostOnce);
    let message = MessageRef {
        topic: topic(&name),
        payload: b"x",
        properties: &[],
        qos: Qos::AtMostOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: broker.now,
        publisher: PublisherId(1),
        provenance: Provenance::NONE,
    };
    let message = Arc::new(message.to_message());
    // The route query stays unanswered during this call.
    broker.call(0, |engine, now, out| {
        for _ in 0..BACKLOG_MAX + 3 {
            let publish = ControlInput::Publish(Arc::clone(&message));
            engine.handle_input(Input::Control(Box::new(publish)), now, out);
        }
    });
    broker.settle();
    let counters = broker.engines[0].counters();
    let dropped = counters.messages_dropped - counters.messages_dropped_no_subscribers;
    assert_eq!((counters.messages_dropped_backlog_full, dropped), (3, 3));
}

#[test]
fn all_shards_publish_events_only_while_they_have_a_subscriber() {
    let mut broker = Broker::with(Settings::default(), 2);
    let watcher = broker.client(Version::V5, "w");
    let published = |broker: &Broker| -> Vec<u64> {
        let engines = broker.engines.iter();
        engines
            .map(|engine| engine.counters().messages_publish)
            .collect()
    };
    for number in 0..8 {
        broker.client(Version::V5, &format!("before{number}"));
    }
    assert_eq!(published(&broker), [0, 0]);
    broker.subscribe(
        watcher,
        "$SYS/brokers/+/clients/+/connected",
        Qos::AtMostOnce,
    );
    for number in 0..8 {
        broker.client(Version::V5, &format!("then{number}"));
    }
    assert_eq!(broker.messages(watcher).len(), 8);
    assert!(published(&broker).iter().all(|count| *count > 0));
    let before = published(&broker);
    broker.drop_connection(watcher);
    for number in 0..8 {
        broker.client(Version::V5, &format!("after{number}"));
    }
    // Only the subscriber's own disconnect is still published.
    let more: u64 = published(&broker).iter().sum::<u64>() - before.iter().sum::<u64>();
    assert_eq!(more, 1);
}

#[test]
fn a_sticky_group_stays_with_its_member_until_that_goes() {
    let mut settings = Settings::default();
    settings.shared.groups = vec![("g".into(), Strategy::Sticky)];
    let mut broker = Broker::with(settings, 1);
    let members =
        ["a", "b", "c"].map(|name| broker.subscriber(name, "$share/g/t", Qos::AtMostOnce));
    let publisher = broker.client(Version::V5, "p");
    for _ in 0..9 {
        broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    }
    let counts = members.map(|member| broker.messages(member).len());
    assert_eq!(counts.iter().max(), Some(&9));
    let stuck = members[counts
        .iter()
        .position(|count| *count == 9)
        .expect("one got all")];
    broker.drop_connection(stuck);
    for _ in 0..9 {
        broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    }
    let rest = members.iter().filter(|member| **member != stuck);
    assert_eq!(
        rest.map(|member| broker.messages(*member).len()).max(),
        Some(9)
    );
}
