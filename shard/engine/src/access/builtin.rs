//! The built-in access policies: allow all, deny all, and defer to the control plane.

use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use super::{Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal};

/// A policy that defers to the control plane.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExternalAccess {
    /// Whether to defer authentication. If not, all clients may connect.
    pub connecting: bool,
    /// Whether to defer authorization. If not, all actions are allowed.
    pub acting: bool,
}

impl AclRules for ExternalAccess {
    fn permit(&self, _principal: &Principal<'_>, _action: &AclAction<'_>) -> Permission {
        if self.acting {
            Permission::Undecided
        } else {
            Permission::Allow
        }
    }
}

impl Access for ExternalAccess {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        if self.connecting {
            AuthDecision::Defer
        } else {
            AuthDecision::Accept
        }
    }

    fn disconnect_reason(
        &self,
        _principal: &Principal<'_>,
        _now: UnixMillis,
    ) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        !self.acting
    }

    fn authenticates_usernames(&self) -> bool {
        self.connecting
    }
}

/// A policy that denies all clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct Closed;

impl AclRules for Closed {
    fn permit(&self, _principal: &Principal<'_>, _action: &AclAction<'_>) -> Permission {
        Permission::Deny
    }
}

impl Access for Closed {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Refuse(ReasonCode::NotAuthorized)
    }

    fn disconnect_reason(
        &self,
        _principal: &Principal<'_>,
        _now: UnixMillis,
    ) -> Option<ReasonCode> {
        Some(ReasonCode::NotAuthorized)
    }

    fn permits_all(&self) -> bool {
        false
    }
}

/// A policy that allows all clients everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct Open;

impl AclRules for Open {
    fn permit(&self, _principal: &Principal<'_>, _action: &AclAction<'_>) -> Permission {
        Permission::Allow
    }
}

impl Access for Open {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Accept
    }

    fn disconnect_reason(
        &self,
        _principal: &Principal<'_>,
        _now: UnixMillis,
    ) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        true
    }
}
