//! Whether a connecting client is accepted, refused or authenticated.

use shard_engine::{Access, AuthDecision, CredentialKind, Principal};
use wire_mqtt::ReasonCode;

use super::Policy;

/// From where clients may connect that prove nothing about themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Anonymous {
    /// From everywhere.
    Anywhere,
    /// From the same machine.
    #[default]
    Loopback,
    /// From nowhere.
    Nowhere,
}

impl Policy {
    /// What becomes of a client with this proof, unless it is banned.
    pub(super) fn word_without_bans(
        &self,
        who: &Principal<'_>,
        proof: CredentialKind,
    ) -> AuthDecision {
        if self.is_open(who.listener) {
            return AuthDecision::Accept;
        }
        if self.has_own_chain(who.listener) {
            return match proof {
                CredentialKind::Transport => AuthDecision::Accept,
                CredentialKind::Both | CredentialKind::Nothing | CredentialKind::Password => {
                    AuthDecision::Ask
                }
            };
        }
        // A certificate stands for a password that is not there, and for none that is.
        let is_claim = match proof {
            CredentialKind::Both | CredentialKind::Password => true,
            CredentialKind::Nothing => who.username.is_some(),
            CredentialKind::Transport => false,
        };
        let is_known = matches!(proof, CredentialKind::Both | CredentialKind::Transport);
        if self.settings.authenticated && is_claim {
            AuthDecision::Ask
        } else if is_known || self.lets_in_unknown(who) {
            AuthDecision::Accept
        } else if self.settings.authenticated && self.settings.asks_unproved {
            AuthDecision::Ask
        } else {
            AuthDecision::Refuse(ReasonCode::NotAuthorized)
        }
    }
}
