//! The identity behind a request.

use core::fmt;

use super::Role;
use crate::auth::scopes::Scopes;

/// An authenticated API key or dashboard user.
#[derive(Clone)]
pub(crate) struct Caller {
    /// The name of the key or user.
    pub(crate) name: Box<str>,
    pub(crate) role: Role,
    pub(crate) scopes: Scopes,
    /// The tenant that the key is confined to.
    pub(crate) tenant: Option<Box<str>>,
    /// Whether it is a dashboard user.
    pub(crate) is_user: bool,
    /// Whether its account was made through the API, so that every node of a cluster can check it.
    pub(crate) is_replicated: bool,
    /// Changes with the secret or password.
    pub(crate) hash: [u8; 32],
}

impl Caller {
    /// The hash of a caller that this node can't check: a key from another node's file, or the holder of a setup link.
    pub(crate) const PREAUTHENTICATED: [u8; 32] = [0; 32];

    pub(crate) fn is_preauthenticated(&self) -> bool {
        self.hash == Self::PREAUTHENTICATED
    }

    pub(crate) fn user(name: &str, role: Role, hash: [u8; 32]) -> Self {
        Self {
            name: name.into(),
            role,
            scopes: Scopes::default(),
            tenant: None,
            is_user: true,
            is_replicated: false,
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
