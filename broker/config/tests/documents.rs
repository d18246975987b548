//! Named objects: read whole, replaced whole, and shown without their secrets.
#![allow(clippy::unwrap_used, reason = "a test that can't set up fails")]

use broker_config::{Change, Changes, Loaded, load_written};
use serde_json::{Value, json};

use crate::load::{mistakes, read};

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
    let loaded = load_written(&loaded.written, &changes, []).unwrap();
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
        let found = mistakes(read("documents-bad", text));
        assert!(found[0].contains(expected), "{found:?}");
    }
}
