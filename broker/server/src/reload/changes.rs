//! What operators change while the broker runs, and what of it holds at once.

use std::collections::BTreeSet;

use anyhow::{anyhow, bail};
use broker_config::{Changes, Effective, LoadError, Origin, is_part, is_reloadable};
use broker_control::ConfigChange;

/// Keys that are named in a sentence. More: their number is.
const NAMED_MAX: usize = 5;

/// The former changes, from what was written of them.
///
/// # Errors
///
/// If it is something else.
pub(super) fn former(written: Option<&str>) -> anyhow::Result<Changes> {
    let changes = written.map_or_else(|| Some(Changes::default()), Changes::parse);
    changes.ok_or_else(|| anyhow!("earlier run-time changes can't be read"))
}

/// Whether the value of this key is among what is wanted.
pub(super) fn names(wanted: &ConfigChange, key: &str) -> bool {
    let mut names = wanted.values.keys().filter_map(|name| Changes::key(name));
    names.any(|name| is_part(key, &name))
}

/// Whether all that is wanted would hold.
///
/// # Errors
///
/// In one sentence what holds instead of a value.
pub(super) fn hold(wanted: &ConfigChange, values: &[Effective]) -> anyhow::Result<()> {
    for (key, value) in &wanted.values {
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

/// What holds of values that were just read: those that wait for the next start are as they were at the last.
pub(super) fn in_force(started: &[Effective], read: Vec<Effective>) -> Vec<Effective> {
    let waits = |value: &&Effective| !is_reloadable(&value.path);
    let mut values: Vec<_> = started.iter().filter(waits).cloned().collect();
    values.extend(read.into_iter().filter(|value| is_reloadable(&value.path)));
    values
}

/// Keys that have other values now than at the start, and wait for the next one.
pub(super) fn waiting(before: &[Effective], after: &[Effective]) -> Vec<String> {
    let mut keys = differing(before, after);
    keys.retain(|key| !is_reloadable(key));
    keys
}

/// What a file says by now that does not hold, in words.
pub(super) fn unread(holds: &[Effective], says: &[Effective]) -> Option<String> {
    let keys = differing(holds, says);
    let more = match keys.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let named = keys.get(..NAMED_MAX).unwrap_or(&keys).join(", ");
    (!keys.is_empty()).then(|| format!("the file has changes that need a reload: {named}{more}"))
}

/// What keeps a file from being read, in words.
pub(super) fn mistaken(error: &LoadError) -> String {
    let first = error.findings.first().map(ToString::to_string);
    let first = first.unwrap_or_default();
    format!("the file has errors that would prevent a restart: {first}")
}

/// Keys that have other values in one than in the other, or none.
fn differing(before: &[Effective], after: &[Effective]) -> Vec<String> {
    let [before, after] = [before, after].map(|values| {
        values
            .iter()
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
    use std::collections::BTreeMap;

    use broker_config::load_changed;

    use super::*;
    use crate::reload::layers::{Layers, STANDALONE};

    fn changed(own: Changes, wanted: &ConfigChange) -> anyhow::Result<Changes> {
        let mut layers = Layers {
            own,
            ..Layers::default()
        };
        layers.change_own(wanted, STANDALONE, &broker_config::Written::default())?;
        Ok(layers.merged())
    }

    fn wish(key: &str, value: Option<&str>) -> ConfigChange {
        ConfigChange {
            values: BTreeMap::from([(key.to_owned(), value.map(str::to_owned))]),
            by: "ada".to_owned(),
            at: "now".to_owned(),
            ..ConfigChange::default()
        }
    }

    #[test]
    fn a_change_holds_until_it_is_taken_back() {
        let key = "mqtt.max_inflight";
        let none = Changes::default;
        let changes = changed(none(), &wish(key, Some("7"))).expect("it can be changed");
        let values = load_changed(None, &changes, [])
            .expect("it is valid")
            .values;
        let value = values.iter().find(|value| value.path == key);
        let value = value.expect("it is there");
        assert_eq!(
            (&*value.text, value.origin.to_string()),
            ("7", "changed by ada at now".to_owned())
        );
        assert!(hold(&wish(key, Some("7")), &values).is_ok());
        let text = changes.to_string();
        // What stands below a key goes with it.
        for key in [key, "mqtt"] {
            let written = former(Some(&text)).expect("it was written so");
            let changes = changed(written, &wish(key, None)).expect("it can be taken back");
            assert_eq!(changes, none());
        }
        for (key, value) in [
            (key, None),
            ("node.data_dir", Some("x")),
            ("a[0]", Some("x")),
            ("", Some("x")),
        ] {
            assert!(changed(none(), &wish(key, value)).is_err(), "{key}");
        }
    }

    #[test]
    fn nothing_holds_over_the_environment() {
        let variable = ("SKEIN__MQTT__MAX_INFLIGHT".to_owned(), "9".to_owned());
        let wanted = wish("mqtt", Some("{max_inflight = 7}"));
        let changes = changed(Changes::default(), &wanted).expect("it can be changed");
        let loaded = load_changed(None, &changes, [variable]).expect("it is valid");
        let why = hold(&wanted, &loaded.values).expect_err("it does not hold");
        assert!(
            why.to_string().contains("SKEIN__MQTT__MAX_INFLIGHT"),
            "{why}"
        );
    }

    #[test]
    fn a_key_is_named_by_itself_and_by_what_it_belongs_to() {
        for (key, expected) in [
            ("log.level", true),
            ("log", true),
            ("lo", false),
            ("log.level.x", false),
        ] {
            assert_eq!(names(&wish(key, None), "log.level"), expected, "{key}");
        }
    }

    #[test]
    fn what_waits_for_the_next_start_is_as_it_was() {
        let value = |path: &str, text: &str| Effective {
            path: path.to_owned(),
            text: text.to_owned(),
            origin: Origin::Default,
        };
        let started = [value("mqtt.max_inflight", "1"), value("log.level", "info")];
        let read = vec![value("mqtt.max_inflight", "2"), value("log.level", "debug")];
        let expected = [value("mqtt.max_inflight", "1"), value("log.level", "debug")];
        assert_eq!(in_force(&started, read), expected);
    }
}
