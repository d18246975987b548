//! The identity behind a request.

use core::fmt;

use super::Role;
use crate::auth::scopes::Scopes;

/// An authenticated API key or dashboard user.
#[derive(Clone)]
pub(crate) struct Caller {
    /// The name of the key or user.
    pub(crate) name: Box<str>,
    /// What it is good for.
    pub(crate) role: Role,
    /// For which parts of the API.
    pub(crate) scopes: Scopes,
    /// Whether it is a dashboard user.
    pub(crate) is_user: bool,
    /// Changes with the secret or password.
    pub(super) hash: [u8; 32],
}

impl Caller {
    pub(crate) fn user(name: &str, role: Role, hash: [u8; 32]) -> Self {
        Self {
            name: name.into(),
            role,
            scopes: Scopes::default(),
            is_user: true,
            hash,
        }
    }

    pub(crate) fn has_secret_of(&self, other: &Self) -> bool {
        self.hash == other.hash
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Caller").field(&self.name).finish()
    }
}
