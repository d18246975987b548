//! Reads a file whose substitutions need environment variables that are not set.

use std::collections::BTreeMap;
use std::path::Path;

use crate::check::segment;
use crate::field::join;
use crate::limits::LimitCheck;
use crate::node::{Content, Node};
use crate::{FileSnapshot, Origin, read};

/// The value of each variable that is not set.
const PLACEHOLDER: &str = "<unset variable>";

/// The values of a file that depend on an unset variable.
#[derive(Default)]
pub(crate) struct Unset {
    pub(crate) keys: Vec<String>,
    /// Where those values and their sections are written.
    pub(crate) origins: Vec<Origin>,
}

impl Unset {
    /// Reads `file` with a placeholder for each unset variable. `None` if it can't be parsed.
    pub(crate) fn read(
        file: Option<&Path>,
        environment: &BTreeMap<String, String>,
    ) -> Option<(FileSnapshot, Self)> {
        let mut completed = environment.clone();
        if let Some(file) = file {
            let (source, _) = read::source(file).ok()?;
            let place = (&Origin::Default, file.parent()?);
            // A key of the configuration takes precedence over a variable of its name.
            for name in LimitCheck::required_names(&source.text, place).ok()? {
                completed
                    .entry(name)
                    .or_insert_with(|| PLACEHOLDER.to_owned());
            }
        }
        let written = FileSnapshot::read(file, &completed).ok()?;
        let mut unset = Self::default();
        if let Some(tree) = &written.0 {
            unset.collect(tree, "");
        }
        Some((written, unset))
    }

    /// Whether `value` depends on an unset variable.
    pub(crate) fn is_in(value: &str) -> bool {
        value.contains(PLACEHOLDER)
    }

    fn collect(&mut self, node: &Node, key: &str) {
        let known = self.keys.len();
        match &node.content {
            Content::Scalar(scalar) if Self::is_in(&scalar.raw) => self.keys.push(key.to_owned()),
            Content::Scalar(_) => {}
            Content::Object(fields) => {
                for (name, field) in fields {
                    self.collect(field, &join(key, &segment(name)));
                }
            }
            Content::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    self.collect(item, &format!("{key}[{index}]"));
                }
            }
        }
        if self.keys.len() > known {
            self.origins.push(node.origin.clone());
        }
    }
}
