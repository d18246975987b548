//! What fields of records ask of clients, and records that are none.

use serde_json::json;
use shard_engine::Principal;

use super::*;
use crate::backend::claims::own_rules;

fn who<'a>(client: &'a str, username: &'a str, listener: &'a str, zone: &'a str) -> Principal<'a> {
    Principal {
        client,
        username: Some(username),
        is_user: username != "liar",
        address: [10, 0, 0, 1].into(),
        listener,
        zone,
        grant: None,
    }
}

#[test]
fn each_field_has_to_hold() {
    let client = who("dev-7", "alice", "ssl:default", "site-1");
    for (fields, holds) in [
        (json!({}), true),
        (json!({"clientid_re": "dev-[0-9]+"}), true),
        (json!({"clientid_re": "dev"}), false),
        (json!({"username_re": "al.*|bob"}), true),
        (json!({"username_re": "bob"}), false),
        (json!({"ipaddr": "10.0.0.0/8"}), true),
        (json!({"ipaddr": "192.0.2.1, 10.0.0.1"}), true),
        (json!({"ipaddress": "192.0.2.0/24"}), false),
        (json!({"zone_re": "site-."}), true),
        (json!({"zone_re": "other"}), false),
        (json!({"listener_re": "ssl:.*"}), true),
        (json!({"listener_re": "tcp:.*"}), false),
        (json!({"zone_re": "site-.", "listener_re": "tcp:.*"}), false),
    ] {
        let mut record = json!({"permission": "deny", "action": "all", "topic": "a"});
        let all = record.as_object_mut().expect("an object");
        all.extend(fields.as_object().expect("fields").clone());
        let rule = rule_of_record(&record).expect("valid");
        assert_eq!(rule.is_for(&client), holds, "{fields}");
    }
    let named = condition("username_re", &json!(".*")).expect("valid");
    assert!(!named.holds(&who("c", "liar", "tcp:default", "")));
    let zoned = condition("zone_re", &json!(".*")).expect("valid");
    assert!(
        !zoned.holds(&who("c", "a", "tcp:default", "")),
        "it has none"
    );
}

#[test]
fn texts_are_a_record_and_what_is_open_means_all() {
    let fields = [
        ("permission", "allow"),
        ("action", "publish"),
        ("topic", "a"),
        ("qos", "0, 2"),
        ("retain", "all"),
        ("clientid_re", ""),
        ("listener_re", "tcp:.*"),
    ];
    let record = record_of_texts(fields).expect("valid");
    let expected = json!({"permission": "allow", "action": "publish", "topic": "a", "qos": [0, 2], "retain": "all", "listener_re": "tcp:.*"});
    assert_eq!(Value::Object(record), expected);
    for (name, text) in [("qos", "x"), ("retain", "maybe")] {
        assert!(record_of_texts([(name, text)]).is_err(), "{name}");
    }
}

#[test]
fn an_expression_of_a_record_has_a_bound() {
    let wide = json!(".*a.{40}");
    let error = condition("clientid_re", &wide).expect_err("too large");
    assert!(
        error.contains("is not a usable regular expression"),
        "{error}"
    );
    let words =
        json!({"permission": "allow", "action": "all", "topic": "a", "clientid_re": r"\w+"});
    let rules = |count| vec![rule_of_record(&words).expect("valid"); count];
    assert!(own_rules(rules(1)).is_some());
    assert!(
        own_rules(rules(100)).is_none(),
        "all of a client together have one, too"
    );
}
