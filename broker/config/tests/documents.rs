//! Named objects: read whole, replaced whole, and shown without their secrets.
#![allow(clippy::unwrap_used, reason = "a test that can't set up fails")]

use std::sync::Arc;

use broker_config::{Change, Changes, Loaded, load_incremental, load_snapshot};
use serde_json::{Value, json};

use crate::load::{errors, read};

const FILE: &str = r#"
rule_engine.rules.hot { sql = "SELECT * FROM \"t\"", description = "from the file" }
connectors.pgsql.db { server = "db:5432", password = "hunter2" }
"#;

fn changed(loaded: &Loaded, values: &[(&str, Value)]) -> (Changes, Loaded) {
    let mut changes = Changes::default();
    for (key, value) in values {
        let change = Change {
            scope: broker_config::Scope::Inherited,
            value: value.to_string(),
            by: "ada".to_owned(),
            at: "now".to_owned(),
        };
        changes.set((*key).to_owned(), change);
    }
    changes.prune(&loaded.written);
    let loaded = load_snapshot(&loaded.written, &changes, []).unwrap();
    (changes, loaded)
}

#[test]
fn a_change_replaces_a_document_whole() {
    let loaded = read("documents-replace", FILE).unwrap();
    let rule = json!({"sql": "SELECT '${x}' FROM \"a\" -- ü\n", "actions": [{"args": {"qos": 1}}]});
    let values = [
        ("rule_engine.rules.hot.enable", json!(false)),
        ("rule_engine.rules.hot", rule.clone()),
    ];
    let (_, loaded) = changed(&loaded, &values);
    assert_eq!(loaded.config.rule_engine.rules.0["hot"].value, rule);
}

#[test]
fn null_deletes_a_document_and_is_kept_only_where_the_file_has_one() {
    let loaded = read("documents-delete", FILE).unwrap();
    let values = ["rule_engine.rules.hot", "rule_engine.rules.cold"].map(|key| (key, Value::Null));
    let (changes, loaded) = changed(&loaded, &values);
    assert!(loaded.config.rule_engine.rules.0.is_empty());
    assert_eq!(
        changes.0.keys().collect::<Vec<_>>(),
        ["rule_engine.rules.hot"]
    );
}

#[test]
fn an_incremental_load_shares_unchanged_rules_and_agrees_with_a_full_load() {
    let file = read("documents-incremental", FILE).unwrap();
    let hot = ("rule_engine.rules.hot", json!({"sql": "1", "token": "t"}));
    let (base, full) = changed(&file, core::slice::from_ref(&hot));
    let load = |changes: &Changes, former: &Loaded| {
        load_incremental(&file.written, changes, [], &former.config).unwrap()
    };
    let first = load(&base, &file);
    for (key, value, is_shared) in [
        ("rule_engine.rules.a", json!({"sql": "2"}), true),
        ("rule_engine.rules", json!({"z": {"sql": "2"}}), true),
        ("rule_engine.rules.hot", json!({"sql": "2"}), false),
        ("rule_engine.rules.hot", Value::Null, false),
        ("rule_engine.rules.hot.enable", json!(false), false),
    ] {
        let (changes, expected) = changed(&file, &[hot.clone(), (key, value)]);
        let next = load(&changes, &first);
        assert_eq!(next.values, expected.values, "{key}");
        let before = &first.config.rule_engine.rules.0["hot"];
        let after = next.config.rule_engine.rules.0.get("hot");
        assert_eq!(after.is_some_and(|it| Arc::ptr_eq(it, before)), is_shared);
        assert_eq!(load(&base, &next).values, full.values, "{key}");
    }
    let name = "SKEIN__RULE_ENGINE__RULES__HOT__SQL";
    let variables = [(name.to_owned(), "x".to_owned())];
    let next = load_incremental(&file.written, &base, variables, &first.config).unwrap();
    assert_eq!(next.config.rule_engine.rules.0["hot"].value["sql"], "x");
}

#[test]
fn the_values_in_force_show_no_secret() {
    let loaded = read("documents-secret", FILE).unwrap();
    let connector = &loaded.config.connectors.0["pgsql:db"];
    assert_eq!(connector.value["password"], "hunter2");
    let shown = loaded
        .values
        .iter()
        .find(|value| value.path == connector.path);
    assert_eq!(
        shown.unwrap().text,
        r#"{"password":"******","server":"db:5432"}"#
    );
}

#[test]
fn bad_names_and_hidden_secrets_are_refused() {
    for (text, expected) in [
        ("rule_engine.rules.\"a b\" {}", "a name consists of"),
        ("rule_engine.rules.a = 1", "must be an object"),
        (
            "connectors.http.a.password = \"******\"",
            "give the secret itself",
        ),
    ] {
        let found = errors(read("documents-bad", text));
        assert!(found[0].contains(expected), "{found:?}");
    }
}
