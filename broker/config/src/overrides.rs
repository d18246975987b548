//! Values of the configuration file that run-time changes override.

use core::fmt;
use std::collections::BTreeMap;

use crate::changes::{COLLECTIONS, segments};
use crate::check::segment;
use crate::document::parse_value;
use crate::documents::is_document;
use crate::node::{Content, Node};
use crate::{Change, Changes, FileSnapshot, Origin, keys};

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
}

impl Override {
    /// Whether the value decides who may connect, publish or subscribe.
    #[must_use]
    pub fn is_access_control(&self) -> bool {
        let name = self.key.rsplit('.').next().unwrap_or_default();
        ["allow_anonymous", "authentication", "enable_authn"].contains(&name)
            || [
                "authorization.no_match",
                "authorization.sources",
                "banned.file",
            ]
            .contains(&&*self.key)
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
        } = self;
        write!(
            f,
            "`{key}` in {file} is overridden by a run-time change ({by}, {at}); \
             to use the file's value, run `skein config reset {changed_key}`"
        )
    }
}

impl Changes {
    /// The values of `file` that these changes override, ordered by key.
    pub(crate) fn overrides(&self, file: &FileSnapshot) -> Vec<Override> {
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

/// The segments of `key`, and its value in the file.
fn written_at<'f>(file: &'f FileSnapshot, key: &str) -> Option<(Vec<String>, &'f Node)> {
    let (tree, path) = (file.0.as_ref()?, segments(key)?);
    let node = tree.at(&path)?;
    Some((path, node))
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
