//! The access policy interface: authentication and ACL requests, and their decisions.
//!
//! The engine holds one [`Access`], an immutable snapshot that all shards share and that is swapped whole. What a snapshot
//! cannot decide (a password hash to check, a rule in an external database) it defers to the control plane.

use core::fmt;
use core::net::IpAddr;
use std::sync::Arc;

use store_model::UnixMillis;
use wire_message::{ClientId, Qos};
use wire_mqtt::{Connect, ReasonCode};

use super::attributes::ClientAttributes;
use super::revoked_users::UserKey;
use super::stored_rules::{RuleChanges, StoredRules};
use super::transport_info::Certificate;
use crate::admission::TenantPermit;
use crate::limits::DECISIONS_PER_CLIENT_MAX;

/// A client as ACL rules see it.
#[derive(Clone, Copy, Debug)]
pub struct Principal<'a> {
    /// Client id, without its tenant.
    pub client: &'a str,
    /// The username that the client presented or was assigned.
    pub username: Option<&'a str>,
    /// Whether the username is authenticated. A client can claim any name.
    pub is_user: bool,
    /// The client's IP address.
    pub address: IpAddr,
    /// The listener's name, such as `tcp:default`.
    pub listener: &'a str,
    /// The name of the listener's zone, or empty.
    pub zone: &'a str,
    /// The result of authentication, if any.
    pub grant: Option<&'a Grant>,
}

impl<'a> Principal<'a> {
    /// The client certificate, if one was presented.
    #[must_use]
    pub fn certificate(&self) -> Option<&'a Certificate> {
        self.grant?.certificate.as_deref()
    }
}

/// What a client wants to do. Topics are those after rewriting, without mount point unless
/// [`crate::Settings::acl_sees_mountpoint`], and without `$delayed/<seconds>/`, `$share/<group>/`, `$queue/` or `$exclusive/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclAction<'a> {
    /// Publish a message, or have it published as a will.
    Publish {
        /// The topic name.
        topic: &'a str,
        /// The QoS of the message.
        qos: Qos,
        /// The RETAIN flag.
        retain: bool,
    },
    /// Subscribe.
    Subscribe {
        /// The topic filter, not validated.
        filter: &'a str,
        /// The requested maximum QoS.
        qos: Qos,
    },
}

/// An ACL decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Allow the action.
    Allow,
    /// Deny the action, and report that if the protocol version allows.
    Deny,
    /// Deny the action and disconnect the client.
    Disconnect,
    /// Defer to the next authorization source.
    Undecided,
}

/// The kind of credentials that a connecting client presents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// Both a transport identity and a password.
    Both,
    /// No credentials. A username alone does not count.
    Nothing,
    /// A password, or a token in the password field.
    Password,
    /// An identity authenticated by the transport, such as a client certificate.
    Transport,
}

impl CredentialKind {
    /// Classifies the credentials from CONNECT and from the transport.
    pub(crate) const fn new(has_password: bool, has_transport_identity: bool) -> Self {
        match (has_password, has_transport_identity) {
            (true, true) => Self::Both,
            (true, false) => Self::Password,
            (false, true) => Self::Transport,
            (false, false) => Self::Nothing,
        }
    }
}

/// Whether a client may connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthDecision {
    /// Accept the client.
    Accept,
    /// Defer to the control plane. The connection waits.
    Defer,
    /// Refuse the client with this reason code.
    Refuse(ReasonCode),
}

/// A set of ACL rules. Evaluation never locks, allocates or blocks.
pub trait AclRules: fmt::Debug + Send + Sync {
    /// Authorizes an action. The result is deterministic.
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission;

    /// Like [`Self::permit`], and also returns whether a rule matched. If none did, the decision is
    /// the default.
    fn evaluate(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> (Permission, bool) {
        (self.permit(principal, action), true)
    }

    /// Authorizes a subscription to `$queue/<name>` or `$stream/<name>`, in addition to that to its topics. Only a
    /// rule that names it can deny it, and an undecided one is allowed.
    fn permit_source(&self, _principal: &Principal<'_>, _action: &AclAction<'_>) -> Permission {
        Permission::Undecided
    }

    /// Like [`Self::permit`], but skips the rules that deny only some of a subscription's topics.
    fn permit_ignoring_exceptions(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Permission {
        self.permit(principal, action)
    }
}

/// An immutable snapshot of the access policy, by which a shard decides without the control plane.
pub trait Access: AclRules {
    /// Whether the client may connect.
    fn authenticate(
        &self,
        principal: &Principal<'_>,
        credentials: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision;

    /// The reason code with which to disconnect a connected client, or `None` if it may stay.
    fn disconnect_reason(&self, principal: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode>;

    /// Whether [`AclRules::permit`] allows everything but subscriptions below `$SYS/`, so that other checks can be skipped.
    fn permits_all(&self) -> bool;

    /// Whether a subscription that [`AclRules::permit`] denies is granted nevertheless. The client then receives only the
    /// topics that it may subscribe to.
    fn may_filter(&self, _principal: &Principal<'_>, _action: &AclAction<'_>) -> bool {
        false
    }

    /// Whether usernames can be authenticated. If so, an unauthenticated username is never
    /// substituted into a topic, because it may belong to another user.
    fn authenticates_usernames(&self) -> bool {
        false
    }

    /// Whether a listener has its gateway's own authenticator chain, which authenticates usernames
    /// too.
    fn has_own_chain(&self, _listener: &str) -> bool {
        false
    }

    /// The ACL version, which increases with every change. 0 means unversioned: any change may
    /// affect any client.
    fn acl_version(&self) -> u64 {
        0
    }

    /// The recent changes of the rules that are stored per client ID and user name, if the policy has such a table.
    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        None
    }

    /// The maximum number of control plane decisions cached per client.
    fn decisions_max(&self) -> u32 {
        DECISIONS_PER_CLIENT_MAX
    }

    /// Whether an external decision made under an earlier version is still valid, because no later
    /// change affects this action.
    fn is_still_valid(
        &self,
        _version: u64,
        _principal: &Principal<'_>,
        _action: &AclAction<'_>,
    ) -> bool {
        false
    }

    /// Whether the named rule decides this action. For tracing only: it is slower than
    /// [`AclRules::permit`], and may allocate.
    fn is_decided_by(
        &self,
        _rule: &str,
        _principal: &Principal<'_>,
        _action: &AclAction<'_>,
    ) -> bool {
        false
    }
}

/// The result of a successful authentication. The default is a client that may connect.
#[derive(Clone, Debug, Default)]
pub struct Grant {
    /// Whether the username is authenticated.
    pub is_user: bool,
    /// Overrides the username in CONNECT. An empty string removes it.
    pub username: Option<Box<str>>,
    /// Overrides the client ID in CONNECT. For a client of an isolated tenant, the shard stores the
    /// ID without the tenant here.
    pub client_id: Option<Box<str>>,
    /// Whether the client bypasses the ACL.
    pub superuser: bool,
    /// Whether the attribute [`Self::OWN_MOUNTPOINT`] replaces the listener's mount point, even if it is unset.
    pub has_own_mountpoint: bool,
    /// The field that names its user, if that is in the built-in database or a user file, and so can be revoked.
    pub user_key: Option<UserKey>,
    /// The field by which an external database or directory has looked up its user.
    pub backend_key: Option<UserKey>,
    /// Per-client ACL rules, evaluated before all others.
    pub rules: Option<Arc<dyn AclRules>>,
    /// The rules of its client ID and user name in the built-in database. Set by the shard.
    pub stored_rules: Option<StoredRules>,
    /// When the credentials expire and the client is disconnected.
    pub expires_at: Option<UnixMillis>,
    /// The enhanced authentication method, if one was used. Re-authentication must use it too.
    pub method: Option<Box<str>>,
    /// The final Authentication Data to send to the client.
    pub answer: Option<Box<[u8]>>,
    /// The client certificate, for ACL rules and rechecks. Set by the shard.
    pub certificate: Option<Arc<Certificate>>,
    /// The client attributes.
    pub attributes: ClientAttributes,
    /// The names in `client_attrs` of a backend's answer or a token, including those with an empty
    /// value. The client did not choose these attributes, so one can be its whole mount point.
    pub trusted_attributes: Box<[Box<str>]>,
    /// The client's connection slot in its tenant, if any.
    pub tenant: Option<Arc<TenantPermit>>,
}

impl Grant {
    /// The attribute with the mount point of a client inside the process.
    pub const OWN_MOUNTPOINT: &str = "own_mountpoint";

    /// Whether `name` is among [`Self::trusted_attributes`].
    #[must_use]
    pub fn trusts_attribute(&self, name: &str) -> bool {
        self.trusted_attributes.iter().any(|it| **it == *name)
    }

    /// The client ID without its tenant, given the session's ID.
    pub(crate) fn own_id<'a>(grant: Option<&'a Self>, session: &'a str) -> &'a str {
        let own = grant.and_then(|grant| grant.client_id.as_deref());
        own.unwrap_or(session)
    }

    /// Returns `connect` with the effective username.
    pub(crate) fn apply<'a>(&'a self, connect: &Connect<'a>) -> Connect<'a> {
        let username = match self.username.as_deref() {
            None => connect.username,
            Some(username) => Some(username).filter(|username| !username.is_empty()),
        };
        Connect {
            username,
            ..*connect
        }
    }
}

/// A compact [`Grant`]: most need no allocation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Granted {
    pub(crate) is_user: bool,
    /// See [`Grant::user_key`].
    pub(crate) user_key: Option<UserKey>,
    /// See [`Grant::backend_key`].
    pub(crate) backend_key: Option<UserKey>,
    /// The version of the [`super::RevokedUsers`] when authentication began.
    pub(crate) revocations: u32,
    /// The full grant, if it holds more than these fields.
    pub(crate) full: Option<Arc<Grant>>,
}

impl Granted {
    /// The grant of a client that was accepted without the control plane.
    pub(crate) fn of(certificate: Option<Arc<Certificate>>) -> Self {
        let grant = |certificate| Grant {
            certificate: Some(certificate),
            ..Grant::default()
        };
        Self {
            full: certificate.map(|certificate| Arc::new(grant(certificate))),
            ..Self::default()
        }
    }

    /// Returns `connect` with the effective username.
    pub(crate) fn apply<'a>(&'a self, connect: &Connect<'a>) -> Connect<'a> {
        let full = self.full.as_deref();
        full.map_or(*connect, |grant| grant.apply(connect))
    }

    /// The field by which an authenticator has looked up an account. Its value is the same at each login.
    pub(crate) fn account(&self) -> Option<UserKey> {
        self.user_key.or(self.backend_key)
    }

    /// The client ID override, if any.
    pub(crate) fn client_id(&self) -> Option<&str> {
        self.full.as_ref()?.client_id.as_deref()
    }

    /// The client ID without its tenant, given the session's ID.
    pub(crate) fn own_id<'a>(&'a self, session: &'a ClientId) -> &'a str {
        Grant::own_id(self.full.as_deref(), session.as_str())
    }

    /// The client's mount point, given its listener's.
    pub(crate) fn mountpoint<'a>(&'a self, of_listener: &'a str) -> &'a str {
        match &self.full {
            Some(grant) if grant.has_own_mountpoint => {
                grant.attributes.find(Grant::OWN_MOUNTPOINT).unwrap_or("")
            }
            Some(_) | None => of_listener,
        }
    }

    /// Remembers the client's own ID, because its session gets another.
    pub(crate) fn set_own_id(&mut self, client: &ClientId) {
        Arc::make_mut(self.full.get_or_insert_default()).client_id = Some(client.as_str().into());
    }

    /// The value of a client attribute.
    pub(crate) fn attribute(&self, name: &str) -> Option<&str> {
        self.full.as_ref()?.attributes.find(name)
    }

    /// Carries over the fields that re-authentication must not change, because the client's topics
    /// depend on them.
    pub(crate) fn keep(&mut self, before: &Grant) {
        let grant = Arc::make_mut(self.full.get_or_insert_default());
        grant.attributes.clone_from(&before.attributes);
        grant
            .trusted_attributes
            .clone_from(&before.trusted_attributes);
        grant.client_id.clone_from(&before.client_id);
        grant.stored_rules.clone_from(&before.stored_rules);
        grant.tenant.clone_from(&before.tenant);
    }
}

impl From<Grant> for Granted {
    fn from(grant: Grant) -> Self {
        let has_more = grant.superuser
            || grant.username.is_some()
            || grant.client_id.is_some()
            || grant.rules.is_some()
            || grant.expires_at.is_some()
            || grant.method.is_some()
            || grant.certificate.is_some()
            || !grant.attributes.is_empty()
            || !grant.trusted_attributes.is_empty()
            || grant.tenant.is_some();
        Self {
            is_user: grant.is_user,
            user_key: grant.user_key,
            backend_key: grant.backend_key,
            revocations: 0,
            full: has_more.then(|| Arc::new(grant)),
        }
    }
}

impl<'a> AclAction<'a> {
    /// The topic or the filter.
    #[must_use]
    pub const fn topic(&self) -> &'a str {
        match *self {
            Self::Publish { topic, .. } | Self::Subscribe { filter: topic, .. } => topic,
        }
    }

    /// Converts to an owned request.
    pub(crate) fn to_request(self) -> AclRequest {
        match self {
            Self::Publish { topic, qos, retain } => AclRequest::Publish {
                topic: topic.into(),
                qos,
                retain,
            },
            Self::Subscribe { filter, qos } => AclRequest::Subscribe {
                filter: filter.into(),
                qos,
            },
        }
    }
}

impl AclRequest {
    /// Borrows the request as an action.
    #[must_use]
    pub fn intent(&self) -> AclAction<'_> {
        match self {
            Self::Publish { topic, qos, retain } => AclAction::Publish {
                topic,
                qos: *qos,
                retain: *retain,
            },
            Self::Subscribe { filter, qos } => AclAction::Subscribe { filter, qos: *qos },
        }
    }
}

/// An owned [`crate::AclAction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AclRequest {
    /// Publish a message, or have it published as a will.
    Publish {
        /// The topic name.
        topic: Box<str>,
        /// The QoS of the message.
        qos: Qos,
        /// The RETAIN flag.
        retain: bool,
    },
    /// Subscribe.
    Subscribe {
        /// The topic filter.
        filter: Box<str>,
        /// The requested maximum QoS.
        qos: Qos,
    },
}
