//! Run-time changes. They override the file, and the environment overrides them.

mod stored;

use core::iter;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use serde_json::{Map, Value};

use crate::check::segment;
use crate::document::parse_value;
use crate::documents::{collections, is_document};
use crate::environment::{merged, wrap};
use crate::node::{Content, Node};
use crate::{FileSnapshot, Finding, KEYS_MAX, Key, Origin, json_of, limits, removed};

pub(crate) static COLLECTIONS: LazyLock<Vec<Key>> = LazyLock::new(collections);

/// The file in `node.data_dir` that stores run-time changes.
pub const CHANGES_FILE: &str = "changes.json";

/// The sections and fields that decide who may use the API.
const CREDENTIALS: [(&str, &str); 3] =
    [("api", "key_file"), ("api", "keys"), ("dashboard", "users")];

/// A value that was set at run time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The value as HOCON.
    pub value: String,
    /// The user or API key that made the change.
    pub by: String,
    /// The timestamp.
    pub at: String,
    /// Which nodes it is for.
    pub scope: Scope,
}

/// Which nodes a change is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// This node, because it was made before the node shared its configuration with others.
    #[default]
    Inherited,
    /// This node, because the change was explicitly made for it alone.
    Node,
    /// All nodes that share the replicated configuration with this ID (its lineage).
    Cluster(u64),
}

/// Whether a key is about dashboard users or API keys, and nothing else.
#[must_use]
pub fn is_account_key(key: &str) -> bool {
    let mut names = names(key);
    let field = match names.next().flatten().as_deref() {
        Some("api") => "keys",
        Some("dashboard") => "users",
        Some(_) | None => return false,
    };
    names.next().flatten().as_deref() == Some(field) && names.all(|name| name.is_some())
}

/// All run-time changes, by [normalized key](Changes::key).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes(pub BTreeMap<String, Change>);

impl Changes {
    /// Reads changes that any release has stored, without removed keys and without the defaults that an upgrade has kept.
    /// Every reader of stored changes calls this, whereas a new change is validated as it is.
    #[must_use]
    pub fn from_stored(changes: impl IntoIterator<Item = (String, Change)>) -> Self {
        Self(changes.into_iter().filter_map(removed::migrated).collect())
    }

    /// Normalizes a key. `None` if it is malformed or refers to a list item.
    #[must_use]
    pub fn key(text: &str) -> Option<String> {
        let segments = segments(text)?;
        let segments: Vec<_> = segments.iter().map(|name| segment(name)).collect();
        Some(segments.join("."))
    }

    /// Sets a key. Earlier changes below it survive unless the value overrides them. A document is
    /// replaced whole.
    pub fn set(&mut self, key: String, change: Change) {
        if segments(&key).is_some_and(|path| is_document(&path, &COLLECTIONS)) {
            self.reset(&key);
        }
        let below = self.keys_below(&key);
        // A syntax error is reported later, on loading.
        if !below.is_empty()
            && let Ok(value) = parse_value(&change.value, &Origin::Default)
        {
            for other in below {
                if segments(&other[key.len() + 1..]).is_some_and(|path| overrides(&value, &path)) {
                    self.0.remove(&other);
                }
            }
        }
        self.0.insert(key, change);
    }

    /// Removes the changes to a key and its descendants. Returns whether there were any.
    pub fn reset(&mut self, key: &str) -> bool {
        let before = self.0.len();
        self.0.remove(key);
        for other in self.keys_below(key) {
            self.0.remove(&other);
        }
        self.0.len() < before
    }

    pub(crate) fn keys_below(&self, key: &str) -> Vec<String> {
        // `/` follows `.` in ASCII.
        let below = self.0.range(format!("{key}.")..format!("{key}/"));
        below.map(|(other, _)| other.clone()).collect()
    }

    /// These changes merged by key with those of an archive. The archive's value replaces one of the same key, unless that could
    /// remove something: a list or a section stays as it is, and so does what the archive deletes.
    #[must_use]
    pub fn merged_with(&self, archived: &Self) -> Self {
        let mut merged = archived.clone();
        for (key, present) in &self.0 {
            let is_replaced = |archived: &&Change| {
                archived.value != present.value
                    && archived.value != "null"
                    && !is_collection(key, &present.value)
            };
            let winner = archived.0.get(key).filter(is_replaced).unwrap_or(present);
            merged.set(key.clone(), winner.clone());
        }
        merged
    }

    /// Takes the dashboard users, the API keys and `api.key_file` from `present`, also where they were set with their whole
    /// section.
    pub fn keep_credentials(&mut self, present: &Self) {
        for (section, field) in CREDENTIALS {
            let key = format!("{section}.{field}");
            self.reset(&key);
            let kept = present.0.iter().filter(|it| is_at_or_below(it.0, &key));
            self.0.extend(kept.map(|it| (it.0.clone(), it.1.clone())));

            let (mut fields, kept) = (self.fields(section), present.fields(section).remove(field));
            if fields.remove(field) == kept {
                continue;
            }
            fields.extend(kept.map(|kept| (field.to_owned(), kept)));
            let change = self.0.remove(section);
            let change = change.or_else(|| present.0.get(section).cloned());
            if let Some(change) = change.filter(|_| !fields.is_empty()) {
                let value = Value::Object(fields).to_string();
                self.0
                    .insert(section.to_owned(), Change { value, ..change });
            }
        }
    }

    /// The fields of the object that is set at exactly `key`.
    fn fields(&self, key: &str) -> Map<String, Value> {
        match self.0.get(key).map(|change| json_of(&change.value)) {
            Some(Ok(Value::Object(fields))) => fields,
            Some(_) | None => Map::new(),
        }
    }

    /// The keys to which `other` gives another value, or none.
    #[must_use]
    pub fn keys_not_in(&self, other: &Self) -> Vec<&str> {
        let differs = |(key, change): &(&String, &Change)| {
            other.0.get(*key).is_none_or(|it| it.value != change.value)
        };
        self.0
            .iter()
            .filter(differs)
            .map(|(key, _)| key.as_str())
            .collect()
    }

    /// Copies of these changes and of `next`, without those that are equal in both.
    #[must_use]
    pub fn differences(&self, next: &Self) -> [Self; 2] {
        let (mut replaced, mut added) = (Vec::new(), Vec::new());
        let mut new = next.0.iter().peekable();
        for old in &self.0 {
            added.extend(iter::from_fn(|| new.next_if(|it| it.0 < old.0)));
            if new.next_if_eq(&old).is_none() {
                replaced.push(old);
            }
        }
        added.extend(new);
        [replaced, added].map(Self::from_iter)
    }

    /// Removes the tombstones (`null` values) of documents that neither the file nor the change of
    /// an enclosing section defines.
    pub fn prune(&mut self, written: &FileSnapshot) {
        let is_needless = |key: &String| {
            let path = segments(key).unwrap_or_default();
            let is_in_file = written
                .0
                .as_ref()
                .is_some_and(|file| file.at(&path).is_some());
            !is_in_file && is_document(&path, &COLLECTIONS) && !self.encloses(key)
        };
        let deleted = self.0.iter().filter(|(_, change)| change.value == "null");
        let needless = deleted.map(|(key, _)| key).filter(|key| is_needless(key));
        for key in needless.cloned().collect::<Vec<_>>() {
            self.0.remove(&key);
        }
    }

    /// Removes from `tree` the documents that these changes replace.
    pub(crate) fn remove_replaced(&self, tree: &mut Node) {
        for path in self.0.keys().filter_map(|key| segments(key)) {
            if is_document(&path, &COLLECTIONS) {
                tree.remove(&path);
            }
        }
    }

    /// Checks their total size and their number.
    pub(crate) fn check_limits(&self) -> Result<(), Vec<Finding>> {
        let sizes = self.0.iter().map(|(key, it)| key.len() + it.value.len());
        if sizes.sum::<usize>() > limits::BYTES_MAX {
            return Err(vec![Finding::new(&Origin::Default, limits::too_large())]);
        }
        limits::too_many(self.0.len(), KEYS_MAX, "changed keys")
            .map_err(|why| vec![Finding::new(&Origin::Default, why)])
    }

    /// Builds the configuration layer of these changes.
    pub(crate) fn tree(&self) -> Result<Node, Vec<Finding>> {
        self.check_limits()?;
        merged(self.0.iter().map(|(key, change)| node_of(key, change)))
    }
}

/// Copies the entries.
impl<'a> FromIterator<(&'a String, &'a Change)> for Changes {
    fn from_iter<I: IntoIterator<Item = (&'a String, &'a Change)>>(entries: I) -> Self {
        let copies = entries.into_iter().map(|it| (it.0.clone(), it.1.clone()));
        Self(copies.collect())
    }
}

/// A tree that has only this change.
fn node_of(key: &str, Change { value, by, at, .. }: &Change) -> Result<Node, Finding> {
    let origin = Origin::Change {
        by: Arc::from(by.as_str()),
        at: Arc::from(at.as_str()),
    };
    let segments = segments(key);
    let segments =
        segments.ok_or_else(|| Finding::new(&origin, format!("`{key}` is not a valid key")))?;
    parse_value(value, &origin).and_then(|value| wrap(segments, value))
}

/// Whether `key` equals `of` or is a descendant of it.
#[must_use]
pub fn is_at_or_below(key: &str, of: &str) -> bool {
    let rest = key.strip_prefix(of);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Whether a value is a list, or an object other than a document.
fn is_collection(key: &str, value: &str) -> bool {
    parse_value(value, &Origin::Default).is_ok_and(|value| match value.content {
        Content::List(_) => true,
        Content::Object(_) => !segments(key).is_some_and(|path| is_document(&path, &COLLECTIONS)),
        Content::Scalar(_) => false,
    })
}

/// Whether `value` determines what is at the relative `path`.
fn overrides(value: &Node, path: &[String]) -> bool {
    match (&value.content, path) {
        (Content::Object(fields), [name, rest @ ..]) => {
            fields.get(name).is_some_and(|value| overrides(value, rest))
        }
        (Content::List(_) | Content::Object(_) | Content::Scalar(_), _) => true,
    }
}

/// Splits a key into segments. A segment that contains a dot is quoted.
pub(crate) fn segments(path: &str) -> Option<Vec<String>> {
    let owned = names(path).map(|name| name.map(Cow::into_owned));
    owned.collect()
}

/// Like [`segments`], on demand. A malformed key ends with `None`.
pub(crate) fn names(path: &str) -> impl Iterator<Item = Option<Cow<'_, str>>> {
    let mut rest = Some(path.trim());
    iter::from_fn(move || {
        let first = first_name(rest.take()?);
        rest = first
            .as_ref()
            .and_then(|(_, after)| after.strip_prefix('.'));
        Some(first.map(|(name, _)| name))
    })
}

/// The first segment of a key, and the rest, which is empty or starts with a dot.
fn first_name(path: &str) -> Option<(Cow<'_, str>, &str)> {
    let (name, after) = if path.starts_with('"') {
        let mut quoted = serde_json::Deserializer::from_str(path).into_iter::<String>();
        let name = quoted.next()?.ok()?;
        (Cow::Owned(name), &path[quoted.byte_offset()..])
    } else {
        let (name, after) = path.split_at(path.find('.').unwrap_or(path.len()));
        (Cow::Borrowed(name), after)
    };
    let is_valid = !name.is_empty() && !name.contains(['[', ']', '"']);
    (is_valid && (after.is_empty() || after.starts_with('.'))).then_some((name, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_normalized_and_list_items_are_rejected() {
        let key = |text| Changes::key(text);
        assert_eq!(key(" mqtt.max_qos ").as_deref(), Some("mqtt.max_qos"));
        let quoted = "listeners.tcp.\"a.b\".bind";
        assert_eq!(key(quoted).as_deref(), Some(quoted));
        assert_eq!(key("a.\"b\".c").as_deref(), Some("a.b.c"));
        for text in ["", ".", "a.", ".a", "a..b", "a[0].b", "a.\"b", "a.\"b\"c"] {
            assert_eq!(key(text), None, "{text}");
        }
    }

    #[test]
    fn an_account_key_is_recognized_in_any_spelling() {
        for key in [
            "api.keys",
            " \"api\".keys.\"a.b\"",
            "dashboard.users.a.role",
        ] {
            assert!(is_account_key(key), "{key}");
        }
        for key in [
            "",
            "api",
            "api.users",
            "api.keys.",
            "api.keys[0]",
            "a.api.keys",
        ] {
            assert!(!is_account_key(key), "{key}");
        }
    }

    #[test]
    fn a_value_takes_the_place_of_older_ones_below_it() {
        let mut changes = Changes::default();
        let mut set = |key: &str, value: &str| {
            let change = Change {
                value: value.to_owned(),
                by: "ada".to_owned(),
                at: "now".to_owned(),
                scope: Scope::Node,
            };
            changes.set(key.to_owned(), change);
            changes.0.keys().cloned().collect::<Vec<_>>()
        };
        set("a.b.c", "1");
        set("a.b.d", "2");
        set("a.bc", "3");
        assert_eq!(set("a.b", "{\"c\": 4}"), ["a.b", "a.b.d", "a.bc"]);
        assert_eq!(set("a.b", "[4]"), ["a.b", "a.bc"]);
    }

    #[test]
    fn a_merge_with_an_archive_removes_nothing() {
        // The key, its present value, the archived one, and the result.
        let rows = [
            ("authorization", "{sources = [2]}", "", "{sources = [2]}"),
            ("authorization.sources", "", "[1]", ""),
            ("authentication", "[1, 2]", "[1]", "[1, 2]"),
            ("log.level", "error", "debug", "debug"),
            ("mqtt.max_inflight", "", "7", "7"),
            ("rule_engine.rules.changed", "{a = 2}", "{a = 1}", "{a = 1}"),
            ("rule_engine.rules.new", "{a = 2}", "", "{a = 2}"),
            ("rule_engine.rules.redefined", "{a = 2}", "null", "{a = 2}"),
        ];
        let [present, archived, expected] = [0, 1, 2].map(|column| {
            let changes = rows.iter().map(|(key, present, archived, expected)| {
                let change = Change {
                    value: (*[present, archived, expected][column]).to_owned(),
                    by: String::new(),
                    at: String::new(),
                    scope: Scope::Node,
                };
                ((*key).to_owned(), change)
            });
            Changes(changes.filter(|(_, it)| !it.value.is_empty()).collect())
        });
        assert_eq!(present.merged_with(&archived), expected);
        assert_eq!(
            present.keys_not_in(&expected),
            ["log.level", "rule_engine.rules.changed"]
        );
    }

    #[test]
    fn changes_round_trip_through_json() {
        let change = Change {
            value: "\"10/s\"".to_owned(),
            by: "ada".to_owned(),
            at: "now".to_owned(),
            scope: Scope::Node,
        };
        let changes = Changes(BTreeMap::from([("a.b".to_owned(), change)]));
        let stored = serde_json::json!({"a.b": {"value": "\"10/s\"", "by": "ada", "at": "now", "scope": "node"}});
        assert_eq!(changes.to_string(), format!("{stored:#}\n"));
        assert_eq!(Changes::parse(changes.to_string()), Some(changes));
        assert_eq!(Changes::default().to_string(), "{}\n");
        let stored = serde_json::json!({
            "a.\"b.c\"": {"at": "now", "by": "a\nda", "scope": "cluster:1f", "value": "1"},
            "d": {"at": "", "by": "", "value": "{}"},
        });
        let text = format!("{stored:#}\n");
        assert_eq!(Changes::parse(&text).map(|it| it.to_string()), Some(text));
        for text in ["", "[]", "{\"a\": 1}", "{\"a\": {\"value\": \"1\"}}"] {
            assert_eq!(Changes::parse(text), None, "{text}");
        }
    }
}
