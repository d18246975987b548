//! The values that each revision of the configuration replaced.
//!
//! A revision stores only its own keys. The value of a key can also come from a change of a key above or below it. Otherwise it is
//! inherited from the file or a default. Their past is not stored, so their present value is never reported as a former one.

use std::collections::{BTreeMap, BTreeSet};

use broker_config::{Effective, Origin, is_account_key};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

/// The keys of one revision whose values are shown. Further keys are only named.
const KEYS_WITH_VALUES_MAX: usize = 50;

/// Run-time changes as HOCON, by key.
type Texts<'a> = BTreeMap<&'a str, &'a str>;

/// A value before and after a change. `null` means that it is not set at run time
#[derive(Serialize, ToSchema)]
pub(super) struct ChangedValue {
    key: String,
    before: Option<Value>,
    after: Option<Value>,
    /// What a `null` in `before` would inherit now from the file, a default or the cluster. It may have been another value then
    #[serde(skip_serializing_if = "Option::is_none")]
    before_inherits: Option<Value>,
    /// The same for `after`
    #[serde(skip_serializing_if = "Option::is_none")]
    after_inherits: Option<Value>,
}

/// Undoes the revisions, the newest first.
pub(super) struct Replay<'a> {
    texts: Texts<'a>,
    /// The values without run-time changes, by key.
    base: BTreeMap<&'a str, &'a Effective>,
}

impl<'a> Replay<'a> {
    pub(super) fn new(texts: Texts<'a>, base: &'a [Effective]) -> Self {
        let base = base.iter().map(|it| (it.path.as_str(), it)).collect();
        Self { texts, base }
    }

    /// Undoes a revision, given as its keys with their texts before and after it, and returns the values that differ.
    /// They are compared as `show` masks them, so that the result tells nothing about a secret.
    pub(super) fn undo(
        &mut self,
        revision: &[(&'a str, [Option<&'a str>; 2])],
        show: &dyn Fn(&Effective) -> Value,
    ) -> Vec<ChangedValue> {
        let keys = revision.iter().map(|(key, _)| *key);
        let keys = keys.filter(|key| !is_account_key(key));
        let keys: Vec<&str> = keys.take(KEYS_WITH_VALUES_MAX).collect();
        let after = self.overlapping(&keys);
        for &(key, [before, _]) in revision {
            self.texts.remove(key);
            self.texts.extend(before.map(|text| (key, text)));
        }
        let sides = [self.overlapping(&keys), after].map(Side::new);
        let written = self.base.iter().filter(|(path, value)| {
            value.origin != Origin::Default
                && keys.iter().any(|key| is_within(path, key))
                && !is_account_key(path)
        });
        let mut paths: BTreeSet<&str> = written.map(|(path, _)| *path).collect();
        for side in &sides {
            paths.extend(side.values.keys().map(String::as_str));
        }
        let changed = paths.into_iter().filter_map(|path| {
            let [before, after] = sides.each_ref().map(|side| {
                let own = side.values.get(path);
                let base = self.base.get(path).copied();
                let inherited = base.filter(|_| own.is_none() && !side.hides(path));
                (own.map(show), inherited.map(show))
            });
            (before != after).then(|| ChangedValue {
                key: path.to_owned(),
                before: before.0,
                after: after.0,
                before_inherits: before.1,
                after_inherits: after.1,
            })
        });
        changed.collect()
    }

    /// The changes at, above and below `keys`, other than accounts.
    fn overlapping(&self, keys: &[&str]) -> Texts<'a> {
        let mut found = Texts::new();
        for &key in keys {
            let ends = key.match_indices('.').map(|(end, _)| end);
            let above = ends.chain([key.len()]);
            let above = above.filter_map(|end| self.texts.get_key_value(&key[..end]));
            found.extend(above.map(|(other, text)| (*other, *text)));
            let from = self.texts.iter().skip_while(|(other, _)| **other <= key);
            let below = from.take_while(|(other, _)| other.starts_with(key));
            let below = below.filter(|(other, _)| is_within(other, key) && !is_account_key(other));
            found.extend(below.map(|(other, text)| (*other, *text)));
        }
        found
    }
}

/// The run-time changes on one side of a revision, and the values that they set.
struct Side<'a> {
    texts: Texts<'a>,
    values: BTreeMap<String, Effective>,
}

impl<'a> Side<'a> {
    fn new(texts: Texts<'a>) -> Self {
        let values = Effective::set_by(texts.iter().map(|(key, text)| (*key, *text)));
        let values = values.into_iter().map(|it| (it.path.clone(), it)).collect();
        Self { texts, values }
    }

    /// Whether a change deletes the file's value at `path`, or replaces the list that it is in.
    fn hides(&self, path: &str) -> bool {
        let mut above = self.texts.iter().filter(|(key, _)| is_within(path, key));
        above.any(|(key, text)| *text == "null" || path[key.len()..].starts_with('['))
    }
}

/// Whether `path` is `key`, or a field or an item below it.
fn is_within(path: &str, key: &str) -> bool {
    path.strip_prefix(key)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const KEY: &str = "mqtt.max_inflight";

    /// The changed values of a revision that leads to `now`, where the present file sets [`KEY`] to 9.
    fn undone(now: &[(&str, &str)], revision: (&str, [Option<&str>; 2])) -> Value {
        let base = Effective::set_by([(KEY, "9")].into_iter());
        let mut replay = Replay::new(now.iter().copied().collect(), &base);
        json!(replay.undo(&[revision], &|it: &Effective| it.text.as_str().into()))
    }

    #[test]
    fn a_change_replaces_the_value_of_an_earlier_change_above_it() {
        let pair = |before, after| json!([{"key": KEY, "before": before, "after": after}]);
        let (own, parent) = ((KEY, "5"), ("mqtt", "{max_inflight = 7}"));
        let (set, reset) = ((KEY, [None, Some("5")]), (KEY, [Some("5"), None]));
        assert_eq!(undone(&[own, parent], set), pair("7", "5"));
        assert_eq!(undone(&[parent], reset), pair("5", "7"));
        let hidden = undone(&[own, parent], ("mqtt", [None, Some(parent.1)]));
        assert_eq!(hidden, json!([]));
    }

    #[test]
    fn the_value_of_the_present_file_is_not_reported_as_a_former_one() {
        // With 9, the file has been edited to agree with the change.
        for value in ["5", "9"] {
            let set = json!([{"key": KEY, "before": null, "after": value, "before_inherits": "9"}]);
            assert_eq!(undone(&[(KEY, value)], (KEY, [None, Some(value)])), set);
        }
        let reset = json!([{"key": KEY, "before": "5", "after": null, "after_inherits": "9"}]);
        assert_eq!(undone(&[], (KEY, [Some("5"), None])), reset);
    }
}
