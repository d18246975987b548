//! Overridden values, likely mistakes, and the keys that need a restart.

use broker_config::{Change, Changes, Scope, keys, load_incremental, restart_reason};

use crate::load::read;

const FILE: &str = r#"mqtt { max_inflight = 7, max_receive = 8, max_topic_alias = 9 }
authorization.sources = [{ type = file, path = acl }]
rule_engine.rules.r { sql = "a", enable = false }
"#;

fn changes(pairs: &[(&str, &str)]) -> Changes {
    let change = |(key, value): &(&str, &str)| {
        let [value, by, at] = [*value, "ada", "noon"].map(str::to_owned);
        let scope = Scope::Node;
        (
            (*key).to_owned(),
            Change {
                value,
                by,
                at,
                scope,
            },
        )
    };
    Changes(pairs.iter().map(change).collect())
}

#[test]
fn only_values_of_the_file_that_are_not_in_force_are_overridden() {
    let mut loaded = read("overrides", FILE).expect("valid");
    let changes = changes(&[
        ("authorization.sources", "[]"),
        ("log.level", "debug"),
        ("mqtt", "{max_inflight = 1, max_receive = 1}"),
        ("mqtt.max_receive", "\"8\""),
        ("rule_engine.rules.r", r#"{"sql":"a"}"#),
    ]);
    // The second load reuses the rule.
    for _ in 0..2 {
        loaded = load_incremental(&loaded.written, &changes, [], &loaded.config).expect("valid");
        let found = loaded.overrides.iter();
        let found = found.map(|it| (&*it.key, &*it.changed_key, it.is_access_control()));
        let expected = [
            ("authorization.sources", "authorization.sources", true),
            ("mqtt.max_inflight", "mqtt", false),
            ("rule_engine.rules.r", "rule_engine.rules.r", false),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_change_is_undone_only_by_what_would_apply_without_it() {
    let file = read("undone", FILE).expect("valid").written;
    for (key, value, expected) in [
        ("mqtt.max_inflight", "7", true),
        ("mqtt.max_inflight", "8", false),
        ("authentication", "[]", true),
        ("authorization.sources", "[]", false),
        ("listeners.tcp.default.mqtt_versions", "[]", false),
    ] {
        let is_undone = changes(&[(key, "1")]).is_undone_by(key, value, &file);
        assert_eq!(is_undone, expected, "{key} = {value}");
    }
    let nested = changes(&[("mqtt", "{max_inflight = 2}"), ("mqtt.max_inflight", "1")]);
    assert!(!nested.is_undone_by("mqtt.max_inflight", "7", &file));
}

#[test]
fn durations_without_a_unit_are_reported_once() {
    let text = "flapping_detect { ban_time = 3600, window_time = 1m, max_count = 9 }
        mqtt { retry_interval = 5000, session_expiry_interval = 0 }
        zones.z.mqtt.idle_timeout = 2000
        actions.http.a.resource_opts { request_ttl = 45, batch_size = 9 }
        exhook.servers = [{ name = a }, { request_timeout = 5 }]";
    let warnings = read("warnings", text).expect("valid").warnings;
    let named = warnings
        .iter()
        .filter_map(|it| it.message.split('`').nth(1));
    let expected = [
        "flapping_detect.ban_time",
        "mqtt.retry_interval",
        "zones.z.mqtt.idle_timeout",
        "actions.http.a.resource_opts.request_ttl",
        "exhook.servers[1].request_timeout",
    ];
    assert_eq!(named.collect::<Vec<_>>(), expected);
    assert!(warnings[0].message.contains("3600 means 3s600ms"));
}

#[test]
fn booleans_ignore_letter_case() {
    let text = "flapping_detect.enable = TRUE\ndelayed.enable = Off";
    let config = read("booleans", text).expect("valid").config;
    assert!(config.flapping_detect.enable && !config.delayed.enable);
}

#[test]
fn every_key_that_needs_a_restart_has_a_reason_of_its_own_section() {
    for key in keys() {
        assert_ne!(
            restart_reason(&key.path),
            restart_reason("unknown"),
            "{}",
            key.path
        );
    }
}
