//! Overrides from environment variables.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::document::parse_value;
use crate::node::Node;
use crate::{Finding, Origin, limits};

/// The prefix of overriding variables. Its double underscore excludes unrelated variables such as
/// `SKEIN_TARGET_DIR`.
const PREFIX: &str = "SKEIN__";

/// The tree that the variables `SKEIN__A__B=value` make; names are read in lower case.
pub(crate) fn overrides(environment: &BTreeMap<String, String>) -> Result<Node, Vec<Finding>> {
    let named = environment
        .iter()
        .filter_map(|(name, text)| Some((name, name.strip_prefix(PREFIX)?, text)));
    merged(named.map(|(name, path, text)| {
        let origin = Origin::Variable {
            name: Arc::from(name.as_str()),
        };
        let segments: Vec<String> = path.split("__").map(str::to_ascii_lowercase).collect();
        if segments.iter().any(String::is_empty) {
            let text = "is not a valid key; write `SKEIN__SECTION__KEY`";
            return Err(Finding::new(&origin, text));
        }
        parse_value(text, &origin).and_then(|value| wrap(segments, value))
    }))
}

/// Merges the trees in order, or returns all errors.
pub(crate) fn merged(
    values: impl Iterator<Item = Result<Node, Finding>>,
) -> Result<Node, Vec<Finding>> {
    let mut tree = Node::object(BTreeMap::new(), Origin::Default);
    let mut findings = Vec::new();
    for value in values {
        match value {
            Ok(value) => tree.merge(value),
            Err(finding) => findings.push(finding),
        }
    }
    if findings.is_empty() {
        Ok(tree)
    } else {
        Err(findings)
    }
}

/// `value` below the objects that `segments` name.
pub(crate) fn wrap(segments: Vec<String>, value: Node) -> Result<Node, Finding> {
    let origin = value.origin.clone();
    if segments.len() > limits::DEPTH_MAX {
        return Err(Finding::new(&origin, limits::too_deep()));
    }
    Ok(segments.into_iter().rev().fold(value, |below, name| {
        Node::object(BTreeMap::from([(name, below)]), origin.clone())
    }))
}
