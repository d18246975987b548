//! The authenticators and ACL sources as they were written.

use core::fmt;

use serde_json::Value;

use crate::json::json;
use crate::node::{Content, Node};

/// The two ordered lists of access control, without defaults and with their secrets.
///
/// A change replaces a list whole, so editing one entry needs the others as they were written.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AccessLists {
    /// The entries of `authentication`.
    pub authenticators: Vec<Value>,
    /// The entries of `authorization.sources`.
    pub sources: Vec<Value>,
}

impl AccessLists {
    pub(crate) fn of(tree: &Node) -> Self {
        Self {
            authenticators: items(tree, &["authentication"]),
            sources: items(tree, &["authorization", "sources"]),
        }
    }
}

impl fmt::Debug for AccessLists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessLists").finish_non_exhaustive()
    }
}

fn items(node: &Node, path: &[&str]) -> Vec<Value> {
    match (&node.content, path) {
        (Content::List(items), []) => items.iter().cloned().map(json).collect(),
        (Content::Object(fields), [name, rest @ ..]) => {
            let field = fields.get(*name);
            field.map_or_default(|node| items(node, rest))
        }
        (Content::List(_) | Content::Object(_) | Content::Scalar(_), _) => Vec::new(),
    }
}
