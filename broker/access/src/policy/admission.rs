//! Whether a connecting client is accepted, refused or authenticated.

use shard_engine::{Proof, Welcome, Who};
use wire_mqtt::ReasonCode;

use super::Policy;

impl Policy {
    /// What becomes of a client with this proof, unless it is banned.
    pub(super) fn word_without_bans(&self, who: &Who<'_>, proof: Proof) -> Welcome {
        if self.is_open(who.listener) {
            return Welcome::Accept;
        }
        let mut own_chains = self.settings.own_chain_listeners.iter();
        if own_chains.any(|name| **name == *who.listener) {
            return match proof {
                Proof::Transport => Welcome::Accept,
                Proof::Both | Proof::Nothing | Proof::Password => Welcome::Ask,
            };
        }
        // A certificate stands for a password that is not there, and for none that is.
        let is_claim = match proof {
            Proof::Both | Proof::Password => true,
            Proof::Nothing => who.username.is_some(),
            Proof::Transport => false,
        };
        let is_known = matches!(proof, Proof::Both | Proof::Transport);
        if self.settings.authenticated && is_claim {
            Welcome::Ask
        } else if is_known || self.lets_in_unknown(who) {
            Welcome::Accept
        } else if self.settings.authenticated && self.settings.asks_unproved {
            Welcome::Ask
        } else {
            Welcome::Refuse(ReasonCode::NotAuthorized)
        }
    }
}
