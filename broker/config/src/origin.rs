//! Where a value came from.

use core::fmt;
use std::path::PathBuf;
use std::sync::Arc;

/// Where an effective value was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A run-time change.
    Change {
        /// The user or API key that made it.
        by: Arc<str>,
        /// The timestamp.
        at: Arc<str>,
    },
    /// The built-in default.
    Default,
    /// A configuration file.
    File {
        /// The file, as it was named on the command line or in an `include`.
        path: Arc<PathBuf>,
        /// The line, from 1, if it is known.
        line: Option<usize>,
    },
    /// An environment variable.
    Variable {
        /// The variable's name.
        name: Arc<str>,
    },
}

impl Origin {
    /// The same origin with a line, if it is a file and `line` is not zero.
    pub(crate) fn at_line(&self, line: usize) -> Self {
        match self {
            Self::File { path, .. } => Self::File {
                path: Arc::clone(path),
                line: (line > 0).then_some(line),
            },
            Self::Change { .. } | Self::Default | Self::Variable { .. } => self.clone(),
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Change { by, at } => write!(f, "changed by {by} at {at}"),
            Self::Default => f.write_str("default"),
            Self::File {
                path,
                line: Some(line),
            } => write!(f, "{}:{line}", path.display()),
            Self::File { path, line: None } => write!(f, "{}", path.display()),
            Self::Variable { name } => write!(f, "environment variable {name}"),
        }
    }
}
