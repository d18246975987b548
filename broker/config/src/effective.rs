//! Effective values.

use crate::Origin;

/// A key with its effective value and origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effective {
    /// The key as an operator writes it: `listeners.tcp.default.bind`.
    pub path: String,
    /// The value as HOCON.
    pub text: String,
    /// Where the value was set.
    pub origin: Origin,
}
