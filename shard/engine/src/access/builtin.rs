//! The built-in access policies: allow all, deny all, and defer to the control plane.

use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use super::{Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal};

/// A policy that defers to the control plane.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExternalAccess {
    /// Who may connect; anybody otherwise.
    pub connecting: bool,
    /// What clients may do; everything otherwise.
    pub acting: bool,
}

impl AclRules for ExternalAccess {
    fn permit(&self, _who: &Principal<'_>, _intent: &AclAction<'_>) -> Permission {
        if self.acting {
            Permission::Undecided
        } else {
            Permission::Allow
        }
    }
}

impl Access for ExternalAccess {
    fn welcome(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        if self.connecting {
            AuthDecision::Ask
        } else {
            AuthDecision::Accept
        }
    }

    fn expels(&self, _who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        !self.acting
    }

    fn proves_names(&self) -> bool {
        self.connecting
    }
}

/// A policy that denies all clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct Closed;

impl AclRules for Closed {
    fn permit(&self, _who: &Principal<'_>, _intent: &AclAction<'_>) -> Permission {
        Permission::Deny
    }
}

impl Access for Closed {
    fn welcome(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Refuse(ReasonCode::NotAuthorized)
    }

    fn expels(&self, _who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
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
    fn permit(&self, _who: &Principal<'_>, _intent: &AclAction<'_>) -> Permission {
        Permission::Allow
    }
}

impl Access for Open {
    fn welcome(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Accept
    }

    fn expels(&self, _who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        true
    }
}
