//! Removed keys, and the session expiry that 0.6.0 stored on an upgraded broker.

use broker_config::{Change, Changes, Origin, Scope, load_changed};

use crate::load::read;

const UPGRADE: &str = "an upgrade of Skein";
const REMOVED: &str = "`node.max_batch_delay` has been removed";

fn change(key: &str, value: &str, by: &str) -> Changes {
    let [value, by, at] = [value, by, "noon"].map(str::to_owned);
    let change = Change {
        value,
        by,
        at,
        scope: Scope::Node,
    };
    Changes([(key.to_owned(), change)].into())
}

/// The change after it is written and read again.
fn stored(key: &str, value: &str, by: &str) -> Changes {
    Changes::parse(change(key, value, by).to_string()).expect("it was written so")
}

#[test]
fn the_two_hours_of_an_upgrade_are_dropped_and_those_of_an_operator_stay() {
    for section in ["mqtt", "gateway.mqttsn"] {
        let key = format!("{section}.session_expiry_interval");
        assert_eq!(stored(&key, "2h", UPGRADE), Changes::default());
        assert_eq!(stored(&key, "2h", "ada"), change(&key, "2h", "ada"));
    }
}

#[test]
fn a_stored_limit_of_a_removed_feature_level_is_dropped() {
    let key = "cluster.max_feature_level";
    for value in ["1", "2", "3", "\"3\""] {
        assert_eq!(stored(key, value, "ada"), Changes::default());
    }
    assert_eq!(stored(key, "4", "ada"), change(key, "4", "ada"));
    let section = stored("cluster", "{max_feature_level = 3, replicas = 5}", "ada");
    let cluster = load_changed(None, &section, []).unwrap().config.cluster;
    assert_eq!(
        (cluster.max_feature_level.chosen(), cluster.replicas),
        (None, 5)
    );
    let error = read("level", "cluster.max_feature_level = 3").unwrap_err();
    assert!(error.to_string().contains(key), "{error}");
}

#[test]
fn a_stored_change_loses_a_removed_key_and_keeps_the_rest_of_its_section() {
    let alone = stored("node.max_batch_delay", "10ms", "ada");
    assert_eq!(alone, Changes::default());
    for section in [
        "{max_batch_delay = 10ms, weight = 7, max_memory = 1GB}",
        r#"{"max_batch_delay":"10ms","max_memory":"1GB","weight":7}"#,
    ] {
        let loaded = load_changed(None, &stored("node", section, "ada"), []).unwrap();
        let changed = loaded.values.iter();
        let changed = changed.filter(|it| matches!(it.origin, Origin::Change { .. }));
        assert_eq!(
            changed.map(|it| (&*it.path, &*it.text)).collect::<Vec<_>>(),
            [("node.weight", "7"), ("node.max_memory", "1GB")]
        );
    }
    let other = "{weight = 7}";
    assert_eq!(stored("node", other, "ada"), change("node", other, "ada"));
}

#[test]
fn a_removed_key_is_refused_in_the_file_the_environment_and_a_new_change() {
    let variable = ("SKEIN__NODE__MAX_BATCH_DELAY".to_owned(), "4ms".to_owned());
    let new = change("node.max_batch_delay", "4ms", "ada");
    for error in [
        read("removed", "node.max_batch_delay = 4ms").unwrap_err(),
        load_changed(None, &Changes::default(), [variable]).unwrap_err(),
        load_changed(None, &new, []).unwrap_err(),
    ] {
        assert!(error.to_string().contains(REMOVED), "{error}");
    }
}

#[test]
fn a_stored_hook_server_that_refused_messages_still_does() {
    let servers = "[{failed_action = ignore, refuse_publish_on_failure = true},
        {failed_action = ignore, refuse_publish_on_failure = false}]";
    let section = format!("{{servers = {servers}}}");
    for (key, value) in [("exhook.servers", servers), ("exhook", &*section)] {
        let loaded = load_changed(None, &stored(key, value, "ada"), []).unwrap();
        let found = loaded.config.exhook.servers.0.iter();
        assert_eq!(
            found.map(|it| it.value.to_string()).collect::<Vec<_>>(),
            [
                r#"{"failed_action":"deny"}"#,
                r#"{"failed_action":"ignore"}"#
            ]
        );
    }
}
