//! Admission: whether a connecting client is accepted, refused or sent to the authenticator chain.

use shard_engine::{Access, AuthDecision, CredentialKind, Principal};
use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use super::Policy;

/// Where clients may connect from without credentials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Anonymous {
    /// Any address.
    Anywhere,
    /// Loopback addresses only.
    #[default]
    Loopback,
    /// Anonymous access is disabled.
    Nowhere,
}

impl Policy {
    /// Whether the client needs no authentication, and goes to the control plane only for its
    /// attributes and the client info checks.
    #[must_use]
    pub fn is_exempt_from_authentication(
        &self,
        principal: &Principal<'_>,
        credentials: CredentialKind,
        now: UnixMillis,
    ) -> bool {
        self.always_needs_control_plane(principal)
            && self.admission(principal, credentials, now) == AuthDecision::Accept
    }

    /// Whether attributes or client info checks must be evaluated even for an accepted client.
    pub(super) fn always_needs_control_plane(&self, principal: &Principal<'_>) -> bool {
        let settings = &self.settings;
        settings.has_attributes || settings.has_client_checks && !self.is_open(principal.listener)
    }

    /// Whether authentication is disabled on `listener`.
    #[must_use]
    pub fn is_open(&self, listener: &str) -> bool {
        let mut open = self.settings.open_listeners.iter();
        open.any(|name| **name == *listener)
    }

    /// Refuses a banned client, and otherwise decides by listener, credentials and address.
    pub(super) fn admission(
        &self,
        principal: &Principal<'_>,
        credentials: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        let decision = self.admission_ignoring_bans(principal, credentials);
        let bans = &self.settings.bans;
        let is_banned = if decision == AuthDecision::Defer {
            // Only authentication shows whether the client is anonymous. Bans are checked again
            // after it.
            bans.is_banned_before_authentication(principal, now)
        } else {
            bans.is_banned(principal, now)
        };
        if is_banned {
            AuthDecision::Refuse(ReasonCode::Banned)
        } else {
            decision
        }
    }

    /// Decides by listener, credentials and address, ignoring bans.
    fn admission_ignoring_bans(
        &self,
        principal: &Principal<'_>,
        credentials: CredentialKind,
    ) -> AuthDecision {
        if self.is_open(principal.listener) {
            return AuthDecision::Accept;
        }
        if self.has_own_chain(principal.listener) {
            return match credentials {
                CredentialKind::Transport => AuthDecision::Accept,
                CredentialKind::Both | CredentialKind::Nothing | CredentialKind::Password => {
                    AuthDecision::Defer
                }
            };
        }
        // If there is a chain, it must verify any password, even if the transport has identified
        // the client, and any user name that comes without credentials.
        let has_unverified_credentials = match credentials {
            CredentialKind::Both | CredentialKind::Password => true,
            CredentialKind::Nothing => principal.username.is_some(),
            CredentialKind::Transport => false,
        };
        let is_verified_by_transport = matches!(
            credentials,
            CredentialKind::Both | CredentialKind::Transport
        );
        if self.settings.authenticated && has_unverified_credentials {
            AuthDecision::Defer
        } else if is_verified_by_transport || self.allows_anonymous(principal) {
            AuthDecision::Accept
        } else if self.settings.authenticated
            && (self.settings.has_client_checks || self.settings.asks_without_password)
        {
            AuthDecision::Defer
        } else {
            AuthDecision::Refuse(ReasonCode::NotAuthorized)
        }
    }

    fn allows_anonymous(&self, principal: &Principal<'_>) -> bool {
        match self.settings.anonymous {
            Anonymous::Anywhere => true,
            Anonymous::Loopback => principal.address.is_loopback(),
            Anonymous::Nowhere => false,
        }
    }
}
