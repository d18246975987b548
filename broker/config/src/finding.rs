//! Configuration errors.

use core::fmt;

use crate::Origin;

/// One error in a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Where the offending value was set.
    pub origin: Origin,
    /// The message, which names the key and has no final period.
    pub message: String,
}

impl Finding {
    pub(crate) fn new(origin: &Origin, message: impl Into<String>) -> Self {
        Self {
            origin: origin.clone(),
            message: crate::scrubbed(&message.into()),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.origin {
            // A mistake in our own declarations, or a limit on all changes together.
            Origin::Default => f.write_str(&self.message),
            Origin::Change { .. } | Origin::File { .. } | Origin::Variable { .. } => {
                write!(f, "{}: {}", self.origin, self.message)
            }
        }
    }
}

/// All errors of a rejected configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct LoadError {
    /// The errors in key order; never empty.
    pub findings: Vec<Finding>,
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, finding) in self.findings.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            finding.fmt(f)?;
        }
        Ok(())
    }
}
