//! Masks that were copied from the broker's output into its configuration.

use super::{REDACTED, is_masked};
use crate::Finding;
use crate::check::segment;
use crate::field::join;
use crate::node::{Content, Node};

/// A finding for each masked value in `node`, which is at `path`.
pub(crate) fn pasted_masks(node: &Node, path: &str) -> Vec<Finding> {
    match &node.content {
        Content::Object(fields) => fields
            .iter()
            .flat_map(|(name, it)| pasted_masks(it, &join(path, &segment(name))))
            .collect(),
        Content::List(items) => items
            .iter()
            .enumerate()
            .flat_map(|(index, it)| pasted_masks(it, &format!("{path}[{index}]")))
            .collect(),
        Content::Scalar(scalar) if is_masked(&scalar.raw) => {
            let why = format!(
                "`{path}`: `{REDACTED}` stands for a hidden secret; give the secret itself"
            );
            vec![Finding::new(&node.origin, why)]
        }
        Content::Scalar(_) => Vec::new(),
    }
}
