//! The engine's settings that a configuration stands for.
#![allow(clippy::unwrap_used, reason = "a test that can't set up fails")]

use std::sync::Arc;
use std::time::Duration;

use broker_config::{Config, load};
use shard_engine::{Closed, DeliveryRates, Durability, Overlap, Settings, Zone};
use shard_session::{Overflow, Rate};
use shard_topics::{RetainHandling, Strategy};
use wire_message::Qos;

fn config(pairs: &[(&str, &str)]) -> Config {
    let variables = pairs.iter().map(|(key, value)| {
        (
            format!("SKEIN__{}", key.replace('.', "__").to_uppercase()),
            (*value).to_owned(),
        )
    });
    load(None, variables).unwrap().config
}

#[test]
fn defaults_are_those_of_the_engine() {
    let (ours, engine) = (config(&[]).settings(1), Settings::default());
    let engine = Settings {
        node: "skein@127.0.0.1".into(),
        // The caller must install an access policy.
        access: Arc::new(Closed),
        commit: shard_engine::CommitSettings::PACED,
        queue_pool: Some(Arc::new(shard_engine::QueuePool::new(1, true))),
        ..engine
    };
    assert_eq!(format!("{ours:?}"), format!("{engine:?}"));
}

#[test]
fn limits_on_messages_are_shared_out_over_the_shards_and_those_on_connections_are_not() {
    let settings = config(&[
        ("listeners.tcp.default.max_connections", "1000"),
        ("listeners.tcp.default.max_conn_rate", "10/s"),
        ("listeners.tcp.default.messages_rate", "300/5m"),
        ("listeners.tcp.default.bytes_rate", "10MB/10s"),
        ("listeners.tcp.default.bytes_burst", "1KB"),
        ("listeners.tcp.default.total_messages_rate", "5000/s"),
        ("listeners.tcp.default.total_messages_burst", "7"),
        ("listeners.tcp.default.total_bytes_rate", "1MB/s"),
        ("listeners.tcp.default.max_conn_rate_per_client", "6/1m"),
        ("listeners.tcp.default.max_conn_rate_per_address", "100/s"),
        ("retainer.max_retained_messages", "7"),
        ("delayed.max_delayed_messages", "0"),
    ])
    .settings(3);
    let listener = &settings.listeners[0];
    assert_eq!(listener.connections_max, 1000);
    assert_eq!(listener.connect_rate, Some(Rate::per_second(10, 10)));
    assert_eq!(
        listener.messages_rate,
        Some(Rate {
            units: 300,
            per: Duration::from_mins(5),
            burst: 300,
        })
    );
    assert_eq!(
        listener.bytes_rate,
        Some(Rate {
            units: 10 << 20,
            per: Duration::from_secs(10),
            burst: 1024,
        })
    );
    let total = Some(Rate::per_second(5000, 7));
    assert_eq!(listener.total_messages_rate, total);
    let total = Some(Rate::per_second(1 << 20, 1 << 20));
    assert_eq!(listener.total_bytes_rate, total);
    let per = Duration::from_mins(1);
    let client = Rate {
        per,
        ..Rate::per_second(6, 6)
    };
    assert_eq!(listener.client_connect_rate, Some(client));
    let address = Some(Rate::per_second(100, 100));
    assert_eq!(listener.address_connect_rate, address);
    assert_eq!(settings.retained.messages_max, 3);
    assert_eq!(settings.delayed.messages_max, u32::MAX);
}

#[test]
fn subscribe_and_delivery_rates_reach_the_engine() {
    let settings = config(&[
        ("listeners.tcp.default.subscribes_rate", "10/s"),
        ("listeners.tcp.default.total_subscribes_rate", "20/s"),
        ("listeners.tcp.default.total_subscribes_burst", "3"),
        ("listeners.tcp.default.delivery_messages_rate", "30/s"),
        ("listeners.tcp.default.delivery_messages_burst", "4"),
        ("listeners.tcp.default.delivery_bytes_rate", "1KB/s"),
        ("listeners.tcp.default.total_delivery_messages_rate", "50/s"),
        ("listeners.tcp.default.total_delivery_bytes_rate", "2KB/s"),
        ("listeners.tcp.default.total_delivery_bytes_burst", "5B"),
    ])
    .settings(3);
    let listener = &settings.listeners[0];
    let rate = |units, burst| Some(Rate::per_second(units, burst));
    assert_eq!(listener.subscribes_rate, rate(10, 10));
    assert_eq!(listener.total_subscribes_rate, rate(20, 3));
    let of = |messages, bytes| DeliveryRates { messages, bytes };
    let (own, total) = (listener.delivery_rates, listener.total_delivery_rates);
    assert_eq!(own, of(rate(30, 4), rate(1024, 1024)));
    assert_eq!(total, of(rate(50, 50), rate(2048, 5)));
    let tenants = config(&[
        ("tenants.subscribes_rate", "10/s"),
        ("tenants.delivery_messages_rate", "30/s"),
        ("tenants.delivery_bytes_rate", "1KB/s"),
        ("tenants.delivery_bytes_burst", "7B"),
    ]);
    let tenant = tenants.tenants.settings();
    assert_eq!(tenant.subscribes_rate, rate(10, 10));
    assert_eq!(tenant.delivery_rates, of(rate(30, 30), rate(1024, 7)));
}

#[test]
fn a_zone_can_override_flapping_detection() {
    let settings = config(&[
        ("flapping_detect.enable", "true"),
        ("flapping_detect.max_count", "7"),
        ("zones.a.flapping_detect.max_count", "9"),
        ("zones.b.flapping_detect.enable", "false"),
        ("zones.c.mqtt.max_inflight", "9"),
    ])
    .settings(1);
    let thresholds = [0, 1, 2, 3].map(|zone| {
        let flapping = settings.zone(Zone(zone)).flapping;
        flapping.map(|it| it.disconnects_max)
    });
    assert_eq!(thresholds, [Some(7), Some(9), None, Some(7)]);
}

#[test]
fn disabled_listeners_are_left_out() {
    let config = config(&[
        ("listeners.tcp.default.enable", "false"),
        ("listeners.tcp.b.bind", "127.0.0.1:2"),
        ("listeners.tcp.a.bind", "127.0.0.1:3"),
    ]);
    let names: Vec<String> = config
        .settings(1)
        .listeners
        .iter()
        .map(|listener| listener.name.to_string())
        .collect();
    assert_eq!(names, ["tcp:a", "tcp:b"]);
    assert_eq!(
        config
            .listening()
            .map(|listener| listener.name.as_str())
            .collect::<Vec<_>>(),
        ["a", "b"]
    );
}

#[test]
fn a_listener_has_a_durability_of_its_own_or_that_of_its_zone_or_of_the_store() {
    let settings = config(&[
        ("store.durability", "relaxed"),
        ("store.wait_max", "3s"),
        ("zones.x.durability", "memory"),
        ("zones.y.mqtt.max_inflight", "9"),
        ("listeners.tcp.a.bind", "127.0.0.1:2"),
        ("listeners.tcp.a.durability", "strict"),
        ("listeners.tcp.a.zone", "x"),
        ("listeners.tcp.b.bind", "127.0.0.1:3"),
        ("listeners.tcp.b.zone", "x"),
        ("listeners.tcp.c.bind", "127.0.0.1:4"),
        ("listeners.tcp.c.zone", "y"),
    ])
    .settings(1);
    let durability: Vec<_> = settings
        .listeners
        .iter()
        .map(|listener| listener.durability)
        .collect();
    let (strict, memory, relaxed) = (Durability::Strict, Durability::Memory, Durability::Relaxed);
    assert_eq!(durability, [strict, memory, relaxed, relaxed]);
    assert_eq!(settings.store_wait_max, Duration::from_secs(3));
}

#[test]
fn protocol_keys_reach_the_engine() {
    let mqtt = config(&[
        ("mqtt.max_packet_size", "16MB"),
        ("mqtt.max_qos_allowed", "1"),
        ("mqtt.keepalive_multiplier", "2.25"),
        ("mqtt.server_keepalive", "60s"),
        ("mqtt.session_expiry_interval", "0s"),
        ("mqtt.max_session_expiry_interval", "1500ms"),
        ("mqtt.message_expiry_interval", "1h"),
        ("mqtt.retry_interval", "20s"),
        ("mqtt.max_mqueue_len", "infinity"),
        ("mqtt.mqueue_overflow", "refuse"),
        ("mqtt.mqueue_priorities", "{\"a/b\" = 9}"),
        ("mqtt.mqueue_default_priority", "highest"),
        ("mqtt.overlapping_subscriptions", "each"),
        ("mqtt.subscribe_wait", "node"),
        ("mqtt.response_information", "\"reply/\""),
        ("retainer.enable", "false"),
    ])
    .settings(1)
    .mqtt;
    let connect = &mqtt.connect;
    assert_eq!(
        (connect.packet_bytes_max, connect.qos_max),
        (16 << 20, Qos::AtLeastOnce)
    );
    assert_eq!(
        (mqtt.keep_alive_percent, connect.server_keep_alive_s),
        (225, Some(60))
    );
    assert_eq!(
        (
            connect.session_expiry_default_s,
            connect.session_expiry_max_s
        ),
        (0, 2)
    );
    assert_eq!(mqtt.message_expiry_max_s, Some(3600));
    assert_eq!(mqtt.retry_interval, Some(Duration::from_secs(20)));
    assert_eq!(
        (mqtt.queue.messages_max, mqtt.queue.overflow),
        (u32::MAX, Overflow::Refuse)
    );
    let priorities = format!("{:?}", mqtt.queue.priorities);
    assert!(
        priorities.contains("a/b") && priorities.contains('9') && priorities.contains("255"),
        "{priorities}"
    );
    assert_eq!(mqtt.overlap, Overlap::Each);
    assert!(!mqtt.subscribe_everywhere);
    assert_eq!(connect.response_information.as_deref(), Some("reply/"));
    assert!(!connect.retain_available);
}

#[test]
fn only_a_queue_that_is_not_on_a_disk_has_a_default_limit_of_its_own() {
    let limits = ["true", "false"].map(|it| {
        let settings = config(&[("store.enabled", it)]).settings(1);
        settings.mqtt.queue.bytes_max
    });
    assert_eq!(limits, [u64::MAX, 1 << 30]);
}

#[test]
fn rules_and_groups_reach_the_engine() {
    let settings = config(&[
        ("broker.shared_subscription_strategy", "least_inflight"),
        ("broker.shared_subscription_group.g.strategy", "hash_topic"),
        ("auto_subscribe.topics", "[{topic = \"a/#\", qos = 2, rh = 1, rap = 1, nl = 1}]"),
        ("rewrite", "[{action = publish, source_topic = \"x/#\", re = \"^x/(.+)$\", dest_topic = \"y/$1\"}]"),
        ("sys_topics.sys_event_messages.client_subscribed", "true"),
    ])
    .settings(1);
    assert_eq!(settings.shared.strategy, Strategy::LeastInflight);
    assert_eq!(settings.shared.groups, [("g".into(), Strategy::HashTopic)]);
    let auto = &settings.auto_subscribe[0];
    assert_eq!(
        (&*auto.filter, auto.qos, auto.retain_handling),
        ("a/#", Qos::ExactlyOnce, RetainHandling::IfNew)
    );
    assert!(auto.retain_as_published && auto.no_local);
    let rule = &settings.rewrite[0];
    assert!(
        rule.pattern.is_match("x/1")
            && rule.source.as_str() == "x/#"
            && &*rule.destination == "y/$1"
    );
    assert!(
        settings.events.subscribed && settings.events.connected && !settings.events.unsubscribed
    );
}

#[test]
fn a_zone_inherits_unset_mqtt_keys() {
    let settings = config(&[
        ("mqtt.max_inflight", "7"),
        ("mqtt.max_qos_allowed", "1"),
        ("zones.b.mqtt.max_inflight", "9"),
        ("zones.a.mqtt.max_mqueue_len", "3"),
        ("zones.a.limits.max_connections", "5"),
        ("listeners.tcp.default.zone", "b"),
        ("listeners.tcp.more.zone", "a"),
        ("listeners.tcp.more.bind", "127.0.0.1:2"),
    ])
    .settings(1);
    let inflight = |zone| settings.zone(zone).connect.inflight_max;
    let zones: Vec<_> = settings
        .listeners
        .iter()
        .map(|listener| listener.zone)
        .collect();
    assert_eq!(zones, [Zone(2), Zone(1)]);
    assert_eq!((inflight(Zone(2)), inflight(Zone(1))), (9, 7));
    assert_eq!(settings.zone(Zone(1)).queue.messages_max, 3);
    let is_limited = [1, 2].map(|zone| settings.zone(Zone(zone)).shared_limits.is_some());
    assert_eq!(is_limited, [true, false]);
    assert_eq!(settings.zone(Zone(2)).connect.qos_max, Qos::AtLeastOnce);
}
