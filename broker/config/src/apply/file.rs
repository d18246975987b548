//! A file on its way from `skein config apply` to a broker.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::json::json;
use crate::limits::LimitCheck;
use crate::node::{Content, Node};
use crate::snapshot::wrap_single_authenticator;
use crate::{FileSnapshot, Finding, LoadError, Origin, read};

/// A configuration file whose includes and variables are resolved. Its `+=` still appends to the lists of the broker's own
/// file, as if that file included it.
#[derive(Debug)]
pub struct ApplyFile {
    snapshot: FileSnapshot,
    appended: BTreeSet<Vec<String>>,
}

impl ApplyFile {
    /// Reads a file of this machine.
    ///
    /// # Errors
    ///
    /// It can't be read or parsed.
    pub fn read(
        path: &Path,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, LoadError> {
        // Only once, because it may be a pipe.
        let (source, _) = read::source(path).map_err(error_of)?;
        let tree = read::tree_of(&source, &environment.into_iter().collect());
        let tree = tree.map_err(|findings| LoadError { findings })?;
        let snapshot = FileSnapshot(Some(wrap_single_authenticator(tree)));
        Self::new(snapshot, &source.text, path.parent().unwrap_or(path))
    }

    /// Parses a text from another machine: see [`FileSnapshot::parse`].
    ///
    /// # Errors
    ///
    /// It is malformed, or needs another file or a variable.
    pub fn parse(text: &str) -> Result<Self, LoadError> {
        Self::new(FileSnapshot::parse(text)?, text, Path::new(""))
    }

    fn new(snapshot: FileSnapshot, text: &str, folder: &Path) -> Result<Self, LoadError> {
        let appended = LimitCheck::appended_lists(text, (&Origin::Default, folder));
        let appended = appended.map_err(error_of)?;
        Ok(Self { snapshot, appended })
    }

    /// The text for [`Self::parse`], with its secrets.
    #[must_use]
    pub fn into_text(self) -> String {
        let (Some(mut tree), mut appends) = (self.snapshot.0, Vec::new()) else {
            return String::new();
        };
        for path in &self.appended {
            if let Some(Content::List(items)) = tree.at(path).map(|it| it.content.clone()) {
                let names: Vec<_> = path.iter().map(|name| quoted(name)).collect();
                let line = |item| format!("{} += {}\n", names.join("."), json(item));
                appends.extend(items.into_iter().map(line));
                tree.remove(path);
            }
        }
        let tree = json(tree);
        let sections = tree.as_object().into_iter().flatten();
        let sections = sections.map(|(name, value)| format!("{} = {value}\n", quoted(name)));
        sections.chain(appends).collect()
    }

    /// Its values, for a node whose file is `own`.
    pub(super) fn into_tree(self, own: &FileSnapshot) -> Option<Node> {
        let mut tree = self.snapshot.0?;
        for path in &self.appended {
            if let Some(Content::List(first)) = own.at(path).map(|it| &it.content)
                && let Some(Content::List(items)) = tree.at_mut(path).map(|it| &mut it.content)
            {
                items.splice(..0, first.iter().cloned());
            }
        }
        Some(tree)
    }
}

fn quoted(name: &str) -> String {
    Value::from(name).to_string()
}

fn error_of(finding: Finding) -> LoadError {
    LoadError {
        findings: vec![finding],
    }
}
