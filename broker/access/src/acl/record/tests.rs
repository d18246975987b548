//! Tests of record conditions and limits.

use serde_json::json;
use shard_engine::Principal;

use super::*;
use crate::backend::claims::client_rule_set;

fn test_client<'a>(
    client: &'a str,
    username: &'a str,
    listener: &'a str,
    zone: &'a str,
) -> Principal<'a> {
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
fn all_condition_fields_must_match() {
    let client = test_client("dev-7", "alice", "ssl:default", "site-1");
    for (fields, expected) in [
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
        let rule = rule_from_record(&record).expect("valid");
        assert_eq!(rule.applies_to(&client), expected, "{fields}");
    }
    let named = condition("username_re", &json!(".*")).expect("valid");
    assert!(!named.matches(&test_client("c", "liar", "tcp:default", "")));
    let zoned = condition("zone_re", &json!(".*")).expect("valid");
    assert!(
        !zoned.matches(&test_client("c", "a", "tcp:default", "")),
        "the listener has no zone"
    );
}

#[test]
fn strings_are_converted_and_empty_fields_dropped() {
    let fields = [
        ("permission", "allow"),
        ("action", "publish"),
        ("topic", "a"),
        ("qos", "0, 2"),
        ("retain", "all"),
        ("clientid_re", ""),
        ("listener_re", "tcp:.*"),
    ];
    let record = record_from_strings(fields).expect("valid");
    let expected = json!({"permission": "allow", "action": "publish", "topic": "a", "qos": [0, 2], "retain": "all", "listener_re": "tcp:.*"});
    assert_eq!(Value::Object(record), expected);
    for (name, text) in [("qos", "x"), ("retain", "maybe")] {
        assert!(record_from_strings([(name, text)]).is_err(), "{name}");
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
    let rules = |count| vec![rule_from_record(&words).expect("valid"); count];
    assert!(client_rule_set(rules(1)).is_some());
    assert!(
        client_rule_set(rules(100)).is_none(),
        "the per-client total is limited too"
    );
}
