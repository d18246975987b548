//! Editing the lists, and the translation of EMQX's shapes.

use serde_json::json;

use super::*;

fn body(value: Value) -> BTreeMap<String, Value> {
    serde_json::from_value(value).unwrap()
}

fn ids(entries: &Entries) -> Vec<&str> {
    entries.all.iter().map(|(id, _)| id.as_str()).collect()
}

fn emqx_authenticators() -> [(Value, Value); 7] {
    let ssl = json!({"enable": true, "verify": "verify_peer", "cacertfile": "ca.pem", "depth": 10});
    [
        (
            json!({"backend": "http", "url": "http://a/b", "method": "get", "body": {"u": "${username}"},
                "request_timeout": "5s", "pool_size": 4, "connect_timeout": "15s", "ssl": {"enable": false}}),
            json!({"backend": "http", "http": {"url": "http://a/b", "method": "get", "body": {"u": "${username}"}},
                "questions": {"timeout": "5s", "pool_size": 4}}),
        ),
        (
            json!({"backend": "mysql", "server": "db", "database": "mqtt", "password": "p", "ssl": ssl,
                "password_hash_algorithm": {"name": "pbkdf2", "mac_fun": "sha", "dk_length": 32}}),
            json!({"backend": "mysql", "password_hash_algorithm": {"name": "pbkdf2", "mac_fun": "sha1"},
                "database": {"server": "db", "name": "mqtt", "password": "p", "ssl": true, "cacertfile": "ca.pem"}}),
        ),
        (
            json!({"backend": "redis", "redis_type": "cluster", "servers": "a,b", "database": 0, "cmd": "HMGET a b"}),
            json!({"backend": "redis", "database": {"redis_type": "cluster", "server": "a,b", "name": 0, "query": "HMGET a b"}}),
        ),
        (
            json!({"backend": "mongodb", "mongo_type": "single", "srv_record": false, "salt_field": "salt", "filter": {"a": 1}}),
            json!({"backend": "mongodb", "database": {"filter": {"a": 1}}}),
        ),
        (
            json!({"backend": "ldap", "server": "dir:636", "base_dn": "dc=a", "ssl": ssl,
                "method": {"type": "bind", "bind_password": "${password}"}}),
            json!({"backend": "ldap", "ldap": {"url": "ldaps://dir:636", "base_dn": "dc=a", "method": "bind", "cacertfile": "ca.pem"}}),
        ),
        (
            json!({"mechanism": "jwt", "use_jwks": true, "endpoint": "http://a/k", "secret": "unused", "refresh_interval": 300,
                "verify_claims": [{"name": "aud", "value": "mqtt"}]}),
            json!({"mechanism": "jwt", "endpoint": "http://a/k", "refresh_interval": "300s", "verify_claims": {"aud": "mqtt"}}),
        ),
        (
            json!({"mechanism": "jwt", "algorithm": "public-key", "public_key": "key.pem"}),
            json!({"mechanism": "jwt", "public_key_file": "key.pem"}),
        ),
    ]
}

#[test]
fn flat_keys_become_a_valid_entry_and_read_back() {
    let list = List::Authenticators;
    for (flat, expected) in emqx_authenticators() {
        let entry = shape::nested(list, flat).unwrap();
        assert_eq!(entry, expected);
        let variable = (
            "SKEIN__AUTHENTICATION".to_owned(),
            json!([entry]).to_string(),
        );
        broker_config::load(None, [variable]).unwrap();
        assert_eq!(
            shape::nested(list, shape::flat(list, &entry).into()),
            Ok(entry)
        );
    }
}

#[test]
fn settings_that_would_mean_something_else_are_refused() {
    for (flat, cause) in [
        (
            json!({"backend": "mongodb", "salt_field": "s"}),
            "`salt_field`",
        ),
        (
            json!({"backend": "mongodb", "srv_record": true}),
            "`srv_record`",
        ),
        (
            json!({"mechanism": "scram", "backend": "built_in_database", "algorithm": "sha512"}),
            "`algorithm`",
        ),
    ] {
        let problem = shape::nested(List::Authenticators, flat).unwrap_err();
        assert!(problem.message.contains(cause), "{problem:?}");
    }
}

#[test]
fn a_masked_secret_that_is_sent_back_stays() {
    let key = "-----BEGIN PRIVATE KEY-----";
    let written = [
        json!({"backend": "mysql", "database": {"password": "hush", "keyfile": key}}),
        json!({"backend": "http", "http": {"headers": {"Authorization": "hush"}}, "ldap": {"password": "hush"}}),
        json!({"mechanism": "jwt", "secret": "hush"}),
    ];
    let live = LiveConfig::default();
    live.set_access_lists(broker_config::AccessLists {
        authenticators: written.to_vec(),
        sources: Vec::new(),
    });
    let list = List::Authenticators;
    let mut entries = list.entries(&live);
    for (id, entry) in entries.all.clone() {
        let shown = list.settings(&live, Role::Administrator, &id);
        let text = json!(shown).to_string();
        assert!(!text.contains("hush") && !text.contains(key), "{text}");
        entries.replace(&id, shown).unwrap();
        assert_eq!(entries.all[entries.position(&id).unwrap()].1, entry);
    }
}

#[test]
fn entries_are_added_once_moved_and_removed() {
    let written = [json!({"path": "a"}), json!({"type": "file", "path": "b"})];
    let mut entries = Entries::new(List::Sources, &written);
    let http = || body(json!({"type": "http", "url": "http://a"}));
    assert_eq!(entries.add(http()).as_deref(), Ok("http"));
    assert_eq!(
        entries.add(http()).unwrap_err().code,
        ErrorCode::AlreadyExists
    );
    assert!(entries.replace("file", http()).is_err());
    for (place, expected) in [
        ("front", ["http", "file", "file:2"]),
        ("before:file:2", ["file", "http", "file:2"]),
        ("rear", ["file", "file:2", "http"]),
        ("after:file", ["file", "http", "file:2"]),
    ] {
        entries.move_to("http", place).unwrap();
        assert_eq!(ids(&entries), expected);
    }
    assert!(
        entries
            .reorder(&["file", "http", "http"].map(str::to_owned))
            .is_err()
    );
    entries
        .reorder(&["file:2", "file", "http"].map(str::to_owned))
        .unwrap();
    entries.remove("file").unwrap();
    assert_eq!(ids(&entries), ["file:2", "http"]);
}

#[test]
fn a_masked_secret_is_refused_if_the_stored_entry_loses_tls() {
    for (entry, edited) in [
        (
            json!({"backend": "mysql", "database": {"password": "hush", "ssl": true}}),
            json!({"password": REDACTED, "ssl": {"enable": [true]}}),
        ),
        (
            json!({"backend": "ldap", "ldap": {"password": "hush", "starttls": true}}),
            json!({"password": REDACTED, "starttls": true, "method": {"starttls": false}}),
        ),
    ] {
        let id = List::Authenticators.kind(&entry);
        let mut entries = Entries::new(List::Authenticators, &[entry]);
        let problem = entries.replace(&id, body(edited)).unwrap_err();
        assert!(problem.message.contains("send it again"), "{problem:?}");
    }
}
