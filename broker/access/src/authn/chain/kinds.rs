//! Queries about the kinds of authenticator in a chain.

use super::{Authenticator, Chain, UserSource};
use crate::backend::{BackendId, HttpRequest};
use crate::credentials::UserKey;

impl Chain {
    /// Whether an authenticator uses the built-in user database.
    #[must_use]
    pub fn has_dynamic(&self) -> bool {
        self.dynamic_user_keys().next().is_some()
    }

    /// The fields by which authenticators look up users of the built-in database.
    pub fn dynamic_user_keys(&self) -> impl Iterator<Item = UserKey> {
        self.0.iter().filter_map(|link| match &link.authenticator {
            Authenticator::Passwords(passwords) => {
                matches!(passwords.source, UserSource::Dynamic).then_some(passwords.user_key)
            }
            Authenticator::Backend(_)
            | Authenticator::Checks(_)
            | Authenticator::Disabled
            | Authenticator::Scram(_)
            | Authenticator::Tokens(_) => None,
        })
    }

    /// The JWKS backends, each with the request that fetches its keys.
    pub fn jwks_endpoints(&self) -> impl Iterator<Item = (BackendId, &HttpRequest)> {
        self.0.iter().filter_map(|link| match &link.authenticator {
            Authenticator::Tokens(tokens) => tokens.jwks_endpoint(),
            Authenticator::Backend(_)
            | Authenticator::Checks(_)
            | Authenticator::Disabled
            | Authenticator::Passwords(_)
            | Authenticator::Scram(_) => None,
        })
    }

    /// Whether an authenticator can return per-client ACL rules.
    #[must_use]
    pub fn can_return_rules(&self) -> bool {
        self.0.iter().any(|link| match &link.authenticator {
            Authenticator::Backend(_) | Authenticator::Scram(_) | Authenticator::Tokens(_) => true,
            Authenticator::Checks(_) | Authenticator::Disabled | Authenticator::Passwords(..) => {
                false
            }
        })
    }

    /// Whether clients may send a token in place of their user name.
    #[must_use]
    pub fn accepts_token_in_username(&self) -> bool {
        self.0.iter().any(|link| match &link.authenticator {
            Authenticator::Tokens(tokens) => tokens.in_username(),
            Authenticator::Backend(_)
            | Authenticator::Checks(_)
            | Authenticator::Disabled
            | Authenticator::Passwords(_)
            | Authenticator::Scram(_) => false,
        })
    }
}
