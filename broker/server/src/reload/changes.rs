//! Compares configuration values, and separates reloadable ones from those that need a restart.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use broker_config::{
    Changes, Effective, LoadError, Loaded, Origin, is_at_or_below, is_for_new_connections,
    is_reloadable,
};
use broker_control::ConfigChange;

use super::layers::DATA_DIR_KEY;

/// Keys listed in a message. More: only counted.
const NAMED_MAX: usize = 5;

/// Whether the request changes `key` or one of its ancestors.
pub(super) fn affects(request: &ConfigChange, key: &str) -> bool {
    let mut names = request.values.keys().filter_map(|name| Changes::key(name));
    names.any(|name| is_at_or_below(key, &name))
}

/// Checks that no environment variable overrides a requested value.
///
/// # Errors
///
/// Names the overriding variable.
pub(super) fn check_not_overridden(
    request: &ConfigChange,
    values: &[Effective],
) -> anyhow::Result<()> {
    for (key, value) in &request.values {
        let name = Changes::key(key).unwrap_or_default();
        let below = |value: &&Effective| {
            let rest = value.path.strip_prefix(&name);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        };
        let locked = values.iter().filter(below).find_map(|it| match &it.origin {
            Origin::Variable { name } => Some((&it.path, name)),
            Origin::Change { .. } | Origin::Default | Origin::File { .. } => None,
        });
        if value.is_some()
            && let Some((path, variable)) = locked
        {
            bail!("`{path}` is set by the environment variable {variable}, which takes precedence");
        }
    }
    Ok(())
}

/// The warnings about the values that `request` sets, or all if it applies a file, and about the access control of the file that they override.
pub(super) fn warnings(request: &ConfigChange, loaded: &Loaded) -> Vec<String> {
    let origin = Origin::Change {
        by: request.by.as_str().into(),
        at: request.at.as_str().into(),
    };
    let is_file = request.unchanged_keys.is_some();
    let own = loaded
        .warnings
        .iter()
        .filter(|it| is_file || it.origin == origin);
    let overridden = loaded.overrides.iter().filter(|it| {
        it.is_access_control() && (request.restores.is_some() || affects(request, &it.changed_key))
    });
    own.map(|it| it.message.clone())
        .chain(overridden.map(ToString::to_string))
        .collect()
}

/// Names the run-time values of listeners that are lost because `request` sets an object without them.
pub(super) fn describe_dropped(
    before: &Changes,
    after: &Changes,
    request: &ConfigChange,
) -> Option<String> {
    let objects: Vec<_> = request
        .values
        .iter()
        .filter(|(_, value)| {
            value
                .as_ref()
                .is_some_and(|it| it.trim_start().starts_with('{'))
        })
        .filter_map(|(key, _)| Changes::key(key))
        .filter(|key| is_at_or_below(key, "listeners") || is_at_or_below(key, "gateway"))
        .collect();
    if objects.is_empty() {
        return None;
    }
    let [before, after] = [before, after].map(|changes| {
        let entries = changes
            .0
            .iter()
            .map(|(key, it)| (key.as_str(), it.value.as_str()));
        let replaced = entries.filter(|(key, _)| objects.iter().any(|it| is_at_or_below(key, it)));
        let paths = Effective::set_by(replaced).into_iter().map(|it| it.path);
        paths.collect::<BTreeSet<_>>()
    });
    let dropped: Vec<_> = before.difference(&after).map(String::as_str).collect();
    (!dropped.is_empty()).then(|| {
        format!(
            "the new object replaces an earlier one, so these settings return to the file's value or the default: {}; \
             to keep them, undo this change and set single keys",
            dropped.join(", ")
        )
    })
}

/// Names the keys whose values a rollback from `before` to `after` changes.
pub(super) fn describe_rollback(before: &Changes, after: &Changes) -> Option<String> {
    let differs = |key: &&String| {
        before.0.get(*key).map(|it| &it.value) != after.0.get(*key).map(|it| &it.value)
    };
    let added = after.0.keys().filter(|key| !before.0.contains_key(*key));
    let keys: Vec<_> = before
        .0
        .keys()
        .filter(differs)
        .chain(added)
        .cloned()
        .collect();
    listed(&keys).map(|keys| format!("the rollback changes {keys}"))
}

/// The effective values: reloadable ones from `read`, and the others from startup.
pub(super) fn effective_values(started: &[Effective], read: Vec<Effective>) -> Vec<Effective> {
    let waits = |value: &&Effective| !is_reloadable(&value.path);
    let mut values: Vec<_> = started.iter().filter(waits).cloned().collect();
    values.extend(read.into_iter().filter(|value| is_reloadable(&value.path)));
    values
}

/// The changed keys that need a restart.
pub(super) fn needs_restart(before: &[Effective], after: &[Effective]) -> Vec<String> {
    differing(before, after, |key| !is_reloadable(key))
}

/// Names the changed keys that do not reach connected clients. A list counts as one key. A listener, gateway or zone
/// that is added or removed has no clients to tell of.
pub(super) fn for_new_connections(before: &[Effective], after: &[Effective]) -> Option<String> {
    let [before, after] = [before, after].map(|values| {
        let mut texts = BTreeMap::<_, Vec<_>>::new();
        for value in values.iter().filter(|it| is_for_new_connections(&it.path)) {
            let key = value.path.split('[').next().unwrap_or_default();
            texts.entry(key).or_default().push(&value.text);
        }
        texts
    });
    let changed = after
        .iter()
        .filter(|(key, texts)| before.get(*key).is_some_and(|it| it != *texts));
    listed(
        &changed
            .map(|(key, _)| (*key).to_owned())
            .collect::<Vec<_>>(),
    )
}

/// Names the keys that decide where the node keeps its data and whether it is a member, if the file has had them and now leaves
/// them to their defaults.
pub(super) fn omitted_node_keys(started: &[Effective], read: &[Effective]) -> Option<String> {
    let omitted = [DATA_DIR_KEY, "cluster.key_file"]
        .into_iter()
        .filter(|key| {
            let [before, after] = [started, read].map(|all| all.iter().find(|it| it.path == *key));
            before.zip(after).is_some_and(|(before, after)| {
                matches!(
                    (&before.origin, &after.origin),
                    (Origin::File { .. }, Origin::Default)
                ) && after.text != before.text
            })
        });
    listed(&omitted.map(|key| format!("`{key}`")).collect::<Vec<_>>())
}

/// Describes the edits to the file that have not been reloaded.
pub(super) fn pending_edits(applied: &[Effective], on_disk: &[Effective]) -> Option<String> {
    let keys = listed(&differing(applied, on_disk, |_| true))?;
    Some(format!("the file has changes that need a reload: {keys}"))
}

/// The first keys and the number of the others, if there are any keys.
fn listed(keys: &[String]) -> Option<String> {
    let more = match keys.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let named = keys.get(..NAMED_MAX).unwrap_or(keys).join(", ");
    (!keys.is_empty()).then(|| format!("{named}{more}"))
}

/// Describes the first error in the file.
pub(super) fn describe_file_error(error: &LoadError) -> String {
    let first = error.findings.first().map(ToString::to_string);
    let first = first.unwrap_or_default();
    format!("the file has errors that would prevent a restart: {first}")
}

/// The wanted keys that were added, removed or changed.
pub(super) fn differing(
    before: &[Effective],
    after: &[Effective],
    is_wanted: fn(&str) -> bool,
) -> Vec<String> {
    let [before, after] = [before, after].map(|values| {
        values
            .iter()
            .filter(|value| is_wanted(&value.path))
            .map(|value| (&value.path, &value.text))
            .collect::<BTreeSet<_>>()
    });
    let mut keys: Vec<_> = before
        .symmetric_difference(&after)
        .map(|(path, _)| (*path).clone())
        .collect();
    keys.dedup();
    keys
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use broker_config::load_changed;

    use super::*;
    use crate::reload::layers::{Layers, STANDALONE};

    fn changed(own: Changes, request: &ConfigChange) -> anyhow::Result<Changes> {
        let mut layers = Layers {
            own: Arc::new(own),
            ..Layers::default()
        };
        layers.change_own(request, STANDALONE, &broker_config::FileSnapshot::default())?;
        Ok(Changes::clone(&layers.merged()))
    }

    fn change_of(key: &str, value: Option<&str>) -> ConfigChange {
        ConfigChange {
            values: BTreeMap::from([(key.to_owned(), value.map(str::to_owned))]),
            by: "ada".to_owned(),
            at: "now".to_owned(),
            ..ConfigChange::default()
        }
    }

    #[test]
    fn a_change_applies_until_it_is_reset() {
        let key = "mqtt.max_inflight";
        let none = Changes::default;
        let changes = changed(none(), &change_of(key, Some("7"))).expect("it can be changed");
        let values = load_changed(None, &changes, [])
            .expect("it is valid")
            .values;
        let value = values.iter().find(|value| value.path == key);
        let value = value.expect("it is there");
        assert_eq!(
            (&*value.text, value.origin.to_string()),
            ("7", "changed by ada at now".to_owned())
        );
        assert!(check_not_overridden(&change_of(key, Some("7")), &values).is_ok());
        let text = changes.to_string();
        // Resetting a key also resets its children.
        for key in [key, "mqtt"] {
            let written = Changes::parse(&text).expect("it was written so");
            let changes = changed(written, &change_of(key, None)).expect("it can be taken back");
            assert_eq!(changes, none());
        }
        for (key, value) in [
            (key, None),
            ("node.data_dir", Some("x")),
            ("a[0]", Some("x")),
            ("", Some("x")),
        ] {
            assert!(changed(none(), &change_of(key, value)).is_err(), "{key}");
        }
    }

    #[test]
    fn the_environment_overrides_changes() {
        let variable = ("SKEIN__MQTT__MAX_INFLIGHT".to_owned(), "9".to_owned());
        let request = change_of("mqtt", Some("{max_inflight = 7}"));
        let changes = changed(Changes::default(), &request).expect("it can be changed");
        let loaded = load_changed(None, &changes, [variable]).expect("it is valid");
        let why = check_not_overridden(&request, &loaded.values).expect_err("it does not hold");
        assert!(
            why.to_string().contains("SKEIN__MQTT__MAX_INFLIGHT"),
            "{why}"
        );
    }

    #[test]
    fn a_request_affects_its_key_and_descendants() {
        for (key, expected) in [
            ("log.level", true),
            ("log", true),
            ("lo", false),
            ("log.level.x", false),
        ] {
            assert_eq!(
                affects(&change_of(key, None), "log.level"),
                expected,
                "{key}"
            );
        }
    }

    #[test]
    fn keys_that_do_not_reach_connected_clients_are_named() {
        let values =
            |changes: &Changes| load_changed(None, changes, []).expect("it is valid").values;
        let before = values(&Changes::default());
        for (key, value, is_named) in [
            ("mqtt.max_packet_size", "2MB", true),
            ("mqtt.max_mqueue_len", "7", false),
            ("store.durability", "relaxed", true),
            ("authentication", "[{backend = built_in_database}]", true),
            ("auto_subscribe.topics", "[{topic = a}]", true),
            ("listeners.tcp.default.mountpoint", "a/", true),
            ("listeners.tcp.default.max_conn_rate", "1/s", true),
            ("listeners.tcp.default.messages_rate", "1/s", false),
            ("listeners.tcp.new.bind", "\"127.0.0.1:0\"", false),
        ] {
            let changes = changed(Changes::default(), &change_of(key, Some(value)));
            let named = for_new_connections(&before, &values(&changes.expect("it can be changed")));
            assert_eq!(named.as_deref(), is_named.then_some(key));
        }
    }

    #[test]
    fn values_that_need_a_restart_stay_unchanged() {
        let value = |path: &str, text: &str| Effective {
            path: path.to_owned(),
            text: text.to_owned(),
            origin: Origin::Default,
        };
        let started = [value("node.shards", "1"), value("log.level", "info")];
        let read = vec![value("node.shards", "2"), value("log.level", "debug")];
        let expected = [value("node.shards", "1"), value("log.level", "debug")];
        assert_eq!(effective_values(&started, read), expected);
    }
}
