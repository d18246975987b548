//! What a configuration file says, apart from the file.

use std::collections::BTreeMap;
use std::path::Path;

use crate::node::{Content, Node};
use crate::{Finding, read};

/// What a configuration file said when it was read, with all that it includes. It can be built upon whatever becomes of the
/// file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Written(pub(crate) Option<Node>);

impl Written {
    /// Reads `file`; without one nothing is written.
    pub(crate) fn read(
        file: Option<&Path>,
        environment: &BTreeMap<String, String>,
    ) -> Result<Self, Vec<Finding>> {
        let tree = file.map(|path| read::file(path, environment).map(with_chain));
        tree.transpose().map(Self)
    }
}

/// Makes a single authenticator, as EMQX allows it, a list of one.
fn with_chain(mut tree: Node) -> Node {
    if let Content::Object(fields) = &mut tree.content
        && let Some(chain) = fields.get_mut("authentication")
        && matches!(chain.content, Content::Object(_))
    {
        chain.content = Content::List(vec![chain.clone()]);
    }
    tree
}
