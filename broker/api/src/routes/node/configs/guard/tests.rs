//! What counts as naming a file, and as another server.

use serde_json::json;

use super::*;

const CONNECTOR: &str = "connectors.http.c";

#[test]
fn a_file_is_found_in_every_form() {
    for (key, value, is_file) in [
        (CONNECTOR, json!({"headers": {"token": "file://a"}}), true),
        (CONNECTOR, json!({"ssl": {"keyfile": "a"}}), true),
        (CONNECTOR, json!({"ssl": {"keyfile": 7}}), true),
        (CONNECTOR, json!({"ssl": [true, "verify_peer", "a"]}), true),
        (CONNECTOR, json!({"transport_options": [["a"]]}), true),
        (CONNECTOR, json!({"ssl": {"keyfile": "-----BEGIN "}}), false),
        (
            "actions.http.a",
            json!({"parameters": {"path": "/a"}}),
            false,
        ),
        ("authorization.sources", json!([{"path": "a"}]), true),
        (
            "authentication",
            json!([{"secret_file": "-----BEGIN "}]),
            true,
        ),
        ("authentication", json!([{"file": ""}]), false),
        (
            "rule_engine.rules.r",
            json!({"description": "file://a"}),
            false,
        ),
    ] {
        assert_eq!(
            new_file_refusal(key, &[], &value).is_some(),
            is_file,
            "{value}"
        );
    }
}

#[test]
fn an_entry_keeps_a_file_only_in_the_same_field_and_for_the_same_server() {
    let entry = |server: &str, field: &str| json!({"database": {"server": server, field: "f"}});
    let former = [entry("a", "password_file"), entry("b", "cacertfile")];
    for (value, is_allowed) in [
        (json!([former[1], former[0]]), true),
        (json!([entry("b", "password_file")]), false),
        (json!([entry("a", "sentinel_password_file")]), false),
    ] {
        let refusal = new_file_refusal("authentication", &former, &value);
        assert_eq!(refusal.is_none(), is_allowed, "{value}");
    }
}

#[test]
fn a_masked_secret_is_kept_only_for_the_same_server() {
    let former = json!({"url": "https://a/x", "password": "hush"});
    for (name, value, is_kept) in [
        ("url", json!("https://a/y?z"), true),
        (
            "ssl",
            json!({"enable": false, "verify": "verify_peer"}),
            true,
        ),
        ("pool_size", json!(2), true),
        ("url", json!("https://a.b/x"), false),
        ("url", json!("http://a/x"), false),
        ("ssl", json!({"verify": "verify_none"}), false),
        ("ssl", json!({"verify": {"verify_none": null}}), false),
        ("parameters", json!({"servers": "b"}), false),
        ("bootstrap_hosts", json!("b"), false),
        ("connector", json!("b"), false),
    ] {
        let mut edited = json!({"url": "https://a/x", "password": REDACTED});
        edited[name] = value;
        let kept = keep_secrets(&mut edited, &former);
        assert_eq!(kept.is_ok(), is_kept, "{edited}");
    }
}
