//! What kinds of authenticators there are among those that clients may meet.

use super::{Authenticator, Chain, UserSource};
use crate::backend::{BackendId, HttpRequest};

impl Chain {
    /// Whether users matter who come and go while the broker runs.
    #[must_use]
    pub fn has_dynamic(&self) -> bool {
        self.0.iter().any(|link| match &link.authenticator {
            Authenticator::Passwords(passwords) => matches!(passwords.source, UserSource::Dynamic),
            Authenticator::Backend(_)
            | Authenticator::Checks(_)
            | Authenticator::Scram(_)
            | Authenticator::Tokens(_) => false,
        })
    }

    /// Backends that publish keys for tokens, and what they are asked for them.
    pub fn publishers(&self) -> impl Iterator<Item = (BackendId, &HttpRequest)> {
        self.0.iter().filter_map(|link| match &link.authenticator {
            Authenticator::Tokens(tokens) => tokens.publisher(),
            Authenticator::Backend(_)
            | Authenticator::Checks(_)
            | Authenticator::Passwords(_)
            | Authenticator::Scram(_) => None,
        })
    }

    /// Whether clients can come with rules of their own.
    #[must_use]
    pub fn brings_rules(&self) -> bool {
        self.0.iter().any(|link| match &link.authenticator {
            Authenticator::Backend(_) | Authenticator::Scram(_) | Authenticator::Tokens(_) => true,
            Authenticator::Checks(_) | Authenticator::Passwords(..) => false,
        })
    }

    /// Whether clients may send a token in place of their user name.
    #[must_use]
    pub fn takes_tokens_for_names(&self) -> bool {
        self.0.iter().any(|link| match &link.authenticator {
            Authenticator::Tokens(tokens) => tokens.in_username(),
            Authenticator::Backend(_)
            | Authenticator::Checks(_)
            | Authenticator::Passwords(_)
            | Authenticator::Scram(_) => false,
        })
    }
}
