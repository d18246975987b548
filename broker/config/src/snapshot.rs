//! A snapshot of a configuration file.

use std::collections::BTreeMap;
use std::path::Path;

use crate::node::{Content, Node};
use crate::{Finding, LoadError, read};

/// A parsed configuration file with its includes, unaffected by later edits.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FileSnapshot(pub(crate) Option<Node>);

impl FileSnapshot {
    /// Reads and parses `file`.
    ///
    /// # Errors
    ///
    /// It can't be read or parsed.
    pub fn of(
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, LoadError> {
        let environment = environment.into_iter().collect();
        Self::read(file, &environment).map_err(|findings| LoadError { findings })
    }

    /// Reads `file`; without one, the snapshot is empty.
    pub(crate) fn read(
        file: Option<&Path>,
        environment: &BTreeMap<String, String>,
    ) -> Result<Self, Vec<Finding>> {
        let tree = file.map(|path| read::file(path, environment).map(wrap_single_authenticator));
        tree.transpose().map(Self)
    }
}

/// Makes a single authenticator, as EMQX allows it, a list of one.
fn wrap_single_authenticator(mut tree: Node) -> Node {
    if let Content::Object(fields) = &mut tree.content
        && let Some(chain) = fields.get_mut("authentication")
        && matches!(chain.content, Content::Object(_))
    {
        chain.content = Content::List(vec![chain.clone()]);
    }
    tree
}
