//! The run identifier.

use core::fmt;

use serde::{Deserialize, Serialize};

/// Distinguishes runs against the same broker; part of client ids and payloads.
///
/// Displayed as eight hexadecimal digits.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Serialize,
)]
pub struct RunId(pub u32);

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}
