//! A snapshot of a configuration file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::document::{self, Source};
use crate::limits::LimitCheck;
use crate::node::{Content, Node};
use crate::{Finding, LoadError, Origin, read};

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

    /// Parses the text of a file from another machine, without access to this one's files and environment.
    ///
    /// # Errors
    ///
    /// It is malformed, or needs another file or a variable.
    pub fn parse(text: &str) -> Result<Self, LoadError> {
        let source = Source {
            path: PathBuf::from("configuration"),
            text: text.to_owned(),
        };
        let origin = Origin::File {
            path: Arc::new(source.path.clone()),
            line: None,
        };
        let tree = LimitCheck::refuse_includes(text, &origin)
            .map_err(|finding| vec![finding])
            .and_then(|()| document::parse(&source, &BTreeMap::new(), &|_| None))
            .map_err(|findings| LoadError { findings })?;
        Ok(Self(Some(wrap_single_authenticator(tree))))
    }

    /// The value at `path`.
    pub(crate) fn at(&self, path: &[String]) -> Option<&Node> {
        self.0.as_ref()?.at(path)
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
pub(crate) fn wrap_single_authenticator(mut tree: Node) -> Node {
    if let Content::Object(fields) = &mut tree.content
        && let Some(chain) = fields.get_mut("authentication")
        && matches!(chain.content, Content::Object(_))
    {
        chain.content = Content::List(vec![chain.clone()]);
    }
    tree
}
