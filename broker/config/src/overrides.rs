//! Values of the configuration file that run-time changes override.

mod history;

use core::{fmt, slice};
use std::collections::BTreeMap;

use self::history::AccessHistory;
use crate::changes::{COLLECTIONS, names, segments};
use crate::check::segment;
use crate::document::parse_value;
use crate::documents::is_document;
use crate::node::{Content, Node};
use crate::{Change, Changes, FileSnapshot, Origin, keys};

/// The lists to which the API and the dashboard add entries by storing the whole list.
const ACCESS_LISTS: [&str; 2] = ["authentication", "authorization.sources"];

/// A value of the file that is not in force, because a run-time change gives its key another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    /// The key in the file.
    pub key: String,
    /// Where the file sets it.
    pub file: Origin,
    /// The key of the change: `key` or an enclosing section. Resetting it drops the override.
    pub changed_key: String,
    /// The author of the change.
    pub by: String,
    /// The time of the change.
    pub at: String,
    /// Whether the change only appends authenticators or ACL sources, so that those of the file are
    /// still in force, and none that was deleted from it. It is listed all the same,
    /// because an edit of the file would have no effect.
    pub is_addition: bool,
}

impl Override {
    /// Whether a value that decides who may connect, publish or subscribe is not in force.
    #[must_use]
    pub fn is_access_control(&self) -> bool {
        let name = self.key.rsplit('.').next().unwrap_or_default();
        let keys = [
            "authorization.no_match",
            "authorization.sources",
            "banned.file",
        ];
        let decides_access = ["allow_anonymous", "authentication", "enable_authn"].contains(&name)
            || keys.contains(&&*self.key);
        decides_access && !self.is_addition
    }
}

/// Names no value, because it may be a secret.
impl fmt::Display for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            key,
            file,
            changed_key,
            by,
            at,
            is_addition,
        } = self;
        if *is_addition {
            return write!(
                f,
                "`{key}` has more entries than in {file}, because of a run-time change ({by}, {at}); \
                 an entry that you remove from the file stays in force, so edit this list in the dashboard or through the API"
            );
        }
        write!(
            f,
            "`{key}` in {file} is overridden by a run-time change ({by}, {at}); \
             to use the file's value, run `skein config reset {changed_key}`"
        )?;
        if key != changed_key {
            f.write_str(", which also resets the other settings in that section")?;
        }
        if ACCESS_LISTS.contains(&key.as_str()) {
            f.write_str(", after copying to the file any added entries that clients need; entries that are only added can instead be moved behind those of the file; an entry that was deleted from the file stays in force until it is also deleted in the dashboard or through the API")?;
        }
        Ok(())
    }
}

impl Changes {
    /// The values of `file` that these changes override, ordered by key.
    pub(crate) fn overrides(&self, file: &FileSnapshot, data_dir: &str) -> Vec<Override> {
        let mut found = BTreeMap::new();
        // A section comes before its keys, whose changes take precedence.
        for (changed_key, Change { value, by, at, .. }) in &self.0 {
            let Some((path, written)) = written_at(file, changed_key) else {
                continue;
            };
            let Ok(value) = parse_value(value, &Origin::Default) else {
                continue;
            };
            let mut compare = |key: &str, written: &Node, value: &Node| {
                let overridden = (!written.has_value_of(value)).then(|| Override {
                    key: key.to_owned(),
                    file: written.origin.clone(),
                    changed_key: changed_key.clone(),
                    by: by.clone(),
                    at: at.clone(),
                    is_addition: ACCESS_LISTS.contains(&key)
                        && keeps_entries(written, value)
                        && AccessHistory::read(data_dir).are_new(key, written, value),
                });
                found.insert(key.to_owned(), overridden);
            };
            if is_document(&path, &COLLECTIONS) {
                compare(changed_key, written, &value);
            } else {
                visit_replaced(changed_key, written, &value, &mut compare);
            }
        }
        found.into_values().flatten().collect()
    }

    /// Whether `value` takes the change of `key` back to what applies without it: the value in `file`, or else an empty list of
    /// sections.
    #[must_use]
    pub fn is_undone_by(&self, key: &str, value: &str, file: &FileSnapshot) -> bool {
        if self.0.get(key).is_none_or(|it| it.value == value) || self.encloses(key) {
            return false;
        }
        if let Some((_, written)) = written_at(file, key) {
            return parse_value(value, &Origin::Default).is_ok_and(|it| written.has_value_of(&it));
        }
        let items = format!("{key}[]");
        value == "[]" && keys().iter().any(|it| it.path.starts_with(&items))
    }

    /// Whether a section that encloses `key` is changed.
    #[must_use]
    pub fn encloses(&self, key: &str) -> bool {
        key.match_indices('.')
            .any(|(at, _)| self.0.contains_key(&key[..at]))
    }
}

/// Whether the list `value` starts with the entries of `written`, apart from disabled ones. An entry
/// in front of them could allow what they deny.
fn keeps_entries(written: &Node, value: &Node) -> bool {
    let mut rest = enabled_entries(value);
    enabled_entries(written).all(|entry| rest.next().is_some_and(|it| it.has_value_of(entry)))
}

/// The enabled entries of a list. Any other value counts as one entry.
fn enabled_entries(list: &Node) -> impl Iterator<Item = &Node> {
    let entries = match &list.content {
        Content::List(entries) => &entries[..],
        Content::Object(_) | Content::Scalar(_) => slice::from_ref(list),
    };
    entries
        .iter()
        .filter(|it| field(it, "enable") != Some("false"))
}

/// The text of a scalar field.
fn field<'n>(entry: &'n Node, name: &str) -> Option<&'n str> {
    match &entry.field(name)?.content {
        Content::Scalar(it) => Some(&it.raw),
        Content::List(_) | Content::Object(_) => None,
    }
}

/// The segments of `key`, and its value in the file.
fn written_at<'f>(file: &'f FileSnapshot, key: &str) -> Option<(Vec<String>, &'f Node)> {
    let node = names(key).try_fold(file.0.as_ref()?, |node, name| node.field(&name?))?;
    Some((segments(key)?, node))
}

/// Visits each part of `written` that merging `value` replaces, with its key and its replacement.
fn visit_replaced(
    key: &str,
    written: &Node,
    value: &Node,
    visit: &mut dyn FnMut(&str, &Node, &Node),
) {
    let (Content::Object(below), Content::Object(above)) = (&written.content, &value.content)
    else {
        return visit(key, written, value);
    };
    for (name, value) in above {
        if let Some(written) = below.get(name) {
            visit_replaced(&format!("{key}.{}", segment(name)), written, value, visit);
        }
    }
}
