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
use super::transport_info::Certificate;
use crate::admission::TenantPermit;
use crate::limits::DECISIONS_PER_CLIENT_MAX;

/// A client as ACL rules see it.
#[derive(Clone, Copy, Debug)]
pub struct Principal<'a> {
    /// Client id, without its tenant.
    pub client: &'a str,
    /// What it calls itself, if anything.
    pub username: Option<&'a str>,
    /// Whether it has proved to be that user. Anybody can call himself anything.
    pub is_user: bool,
    /// The far end.
    pub address: IpAddr,
    /// The listener it came through: `tcp:default`.
    pub listener: &'a str,
    /// The zone of that listener; empty: none.
    pub zone: &'a str,
    /// What its authentication brought, if anything.
    pub grant: Option<&'a Grant>,
}

impl<'a> Principal<'a> {
    /// What is known of the client under that name.
    #[must_use]
    pub fn attribute(&self, name: &str) -> Option<&'a str> {
        self.grant?.attributes.find(name)
    }

    /// What its certificate says, if it has shown one.
    #[must_use]
    pub fn certificate(&self) -> Option<&'a Certificate> {
        self.grant?.certificate.as_deref()
    }
}

/// What a client wants to do. Topics are those after rewriting, without mount point unless
/// [`crate::Settings::rules_see_mounts`], and without `$delayed/<seconds>/`, `$share/<group>/`, `$queue/` or `$exclusive/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclAction<'a> {
    /// Publish a message, or have it published as a will.
    Publish {
        /// To which topic.
        topic: &'a str,
        /// The message's.
        qos: Qos,
        /// Whether it is to be retained.
        retain: bool,
    },
    /// Subscribe.
    Subscribe {
        /// To which topics; not checked for form.
        filter: &'a str,
        /// The highest wanted.
        qos: Qos,
    },
}

/// An ACL decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// It may.
    Allow,
    /// It may not, and is told as far as its version can be.
    Deny,
    /// It may not, and has to go for having tried.
    Disconnect,
    /// Somebody else decides.
    Undecided,
}

/// The kind of credentials that a connecting client presents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// Its transport has proved a name of it, and there is a password besides.
    Both,
    /// No password; a user name alone proves nothing.
    Nothing,
    /// A password, or whatever stands in its place.
    Password,
    /// Its transport has proved a name of it, as by a certificate.
    Transport,
}

impl CredentialKind {
    /// What comes with CONNECT and what came before it.
    pub(crate) const fn new(has_password: bool, is_introduced: bool) -> Self {
        match (has_password, is_introduced) {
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
    /// It may.
    Accept,
    /// The control side decides; the connection waits.
    Ask,
    /// It may not, for this reason.
    Refuse(ReasonCode),
}

/// Rules for what clients may do. A decision takes no lock, allocates nothing and does not wait.
pub trait AclRules: fmt::Debug + Send + Sync {
    /// Whether the client may do what it wants. The same question has the same answer each time.
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission;

    /// The same, and whether any rule was about it: if not, what holds for all the rest has decided.
    fn judge(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> (Permission, bool) {
        (self.permit(who, intent), true)
    }
}

/// An immutable snapshot of the access policy, by which a shard decides without the control plane.
pub trait Access: AclRules {
    /// Whether the client may connect.
    fn welcome(&self, who: &Principal<'_>, proof: CredentialKind, now: UnixMillis) -> AuthDecision;

    /// Why a client that is connected has to go, if it has to.
    fn expels(&self, who: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode>;

    /// Whether [`AclRules::permit`] allows everything to everybody, so that nobody need ask.
    fn permits_all(&self) -> bool;

    /// Whether clients can prove user names. Then one that nobody has proved has no place in a topic: it may be another's.
    fn proves_names(&self) -> bool {
        false
    }

    /// Whether a listener has its gateway's own authenticator chain. Then its clients can prove user names too.
    fn has_own_chain(&self, _listener: &str) -> bool {
        false
    }

    /// The number of its rights, which grows with each change of them; 0: nobody counts, and any change may concern
    /// everybody.
    fn edition(&self) -> u64 {
        0
    }

    /// How many answers of the control side about the rights of one client are remembered at the most.
    fn decisions_max(&self) -> u32 {
        DECISIONS_PER_CLIENT_MAX
    }

    /// Whether what others said about this under an earlier edition holds still, because no change since then is about it.
    fn keeps(&self, _edition: u64, _who: &Principal<'_>, _intent: &AclAction<'_>) -> bool {
        false
    }

    /// Whether the rule of this name has decided about an intent. For whoever watches the rule: it takes longer than
    /// [`AclRules::permit`], and may allocate.
    fn rests_on(&self, _rule: &str, _who: &Principal<'_>, _intent: &AclAction<'_>) -> bool {
        false
    }
}

/// The result of a successful authentication. The default is a client that may connect.
#[derive(Clone, Debug, Default)]
pub struct Grant {
    /// The client is the user that it calls itself.
    pub is_user: bool,
    /// What the client is called from here on, in place of what it calls itself; empty: nothing.
    pub username: Option<Box<str>>,
    /// Stands in place of the client id in CONNECT. For a client of an isolated tenant, the shard puts its own ID here.
    pub client_id: Option<Box<str>>,
    /// The client may do everything.
    pub superuser: bool,
    /// Rules of its own, asked before all others.
    pub rules: Option<Arc<dyn AclRules>>,
    /// When the client has to go.
    pub expires_at: Option<UnixMillis>,
    /// The method by which it may prove itself anew, if it has done so in several steps.
    pub method: Option<Box<str>>,
    /// What the client is told with it, in the words of that method.
    pub answer: Option<Box<[u8]>>,
    /// What its certificate says, for rules, and to be judged again. The shard adds it.
    pub certificate: Option<Arc<Certificate>>,
    /// What is known of the client beside its names.
    pub attributes: ClientAttributes,
    /// Its place among the clients of its tenant, if it has one.
    pub tenant: Option<Arc<TenantPermit>>,
}

impl Grant {
    /// The ID that a client with this grant knows itself by, given that of its session.
    #[inline]
    pub(crate) fn own_id<'a>(grant: Option<&'a Self>, session: &'a str) -> &'a str {
        let own = grant.and_then(|grant| grant.client_id.as_deref());
        own.unwrap_or(session)
    }

    /// `connect` with the user name that counts.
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
    /// All of it, if there is more.
    pub(crate) more: Option<Arc<Grant>>,
}

impl Granted {
    /// What is known of a client that nobody was asked about.
    pub(crate) fn of(certificate: Option<Arc<Certificate>>) -> Self {
        Self::from(Grant {
            certificate,
            ..Grant::default()
        })
    }

    /// `connect` with the user name that counts.
    pub(crate) fn apply<'a>(&'a self, connect: &Connect<'a>) -> Connect<'a> {
        let more = self.more.as_deref();
        more.map_or(*connect, |grant| grant.apply(connect))
    }

    /// The id that the client has been given.
    pub(crate) fn client_id(&self) -> Option<&str> {
        self.more.as_ref()?.client_id.as_deref()
    }

    /// The ID that the client knows itself by, given that of its session.
    pub(crate) fn own_id<'a>(&'a self, session: &'a ClientId) -> &'a str {
        Grant::own_id(self.more.as_deref(), session.as_str())
    }

    /// Remembers the client's own ID, because its session gets another.
    pub(crate) fn set_own_id(&mut self, client: &ClientId) {
        Arc::make_mut(self.more.get_or_insert_default()).client_id = Some(client.as_str().into());
    }

    /// What is known of the client under that name.
    pub(crate) fn attribute(&self, name: &str) -> Option<&str> {
        self.more.as_ref()?.attributes.find(name)
    }

    /// Keeps what the client came with and does not prove anew: it has its place in the topics by that.
    pub(crate) fn keep(&mut self, before: &Grant) {
        let grant = Arc::make_mut(self.more.get_or_insert_default());
        grant.attributes.clone_from(&before.attributes);
        grant.client_id.clone_from(&before.client_id);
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
            || grant.tenant.is_some();
        Self {
            is_user: grant.is_user,
            more: has_more.then(|| Arc::new(grant)),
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

    /// The same, to be kept.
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
    /// The same, as rules see it.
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
        /// To which topic.
        topic: Box<str>,
        /// The message's.
        qos: Qos,
        /// Whether it is to be retained.
        retain: bool,
    },
    /// Subscribe.
    Subscribe {
        /// To which topics.
        filter: Box<str>,
        /// The highest wanted.
        qos: Qos,
    },
}
