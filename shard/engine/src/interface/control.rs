//! The messages between an engine and the control plane.
//!
//! Rare by nature: each is boxed, and none is on the path of a message unless the shard's
//! [`crate::Access`] leaves decisions to the control plane.

use core::any::Any;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;
use std::sync::Arc;

use shard_rules::{PendingVerdict, Verdict};
use store_model::{Number, Release};
use wire_message::{ClientId, Message, TopicName};
use wire_mqtt::{ReasonCode, Version};

use super::admin::{AdminQuery, AdminReply};
use super::diagnostics::Denial;
use super::trace::{TraceEvent, TraceTarget};
use crate::access::{
    Access, AclRequest, Certificate, ClientAttributes, CredentialKind, Grant, LoadedRules,
    PeerProcess, Permission, Principal,
};
use crate::key::ConnectionKey;
use crate::metrics::{Counters, Gauges, Latencies};
use crate::rules::{RuleEffects, RuleReport, RuleSet};
use crate::settings::{Settings, StreamDefinition};

/// The control plane's id for a request, returned in the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ControlRequestId(pub u64);

/// A message from the control plane.
#[derive(Debug)]
pub enum ControlInput {
    /// Replace the access policy. It also applies to connected clients.
    Access(Arc<dyn Access>),
    /// Replace the access policy by one that treats only the clients with these IDs differently.
    ClientAccess(Arc<dyn Access>, Arc<[ClientId]>),
    /// The answer to [`ControlOutput::Authenticate`].
    Authenticated {
        /// The connection.
        connection: ConnectionKey,
        /// The grant, or the reason code for CONNACK.
        verdict: Result<Grant, ReasonCode>,
        /// Why the client is refused. Only operators see it.
        detail: Option<Box<str>>,
    },
    /// The answer to [`ControlOutput::Authorize`].
    Authorized {
        /// The connection.
        connection: ConnectionKey,
        /// Copied from the request.
        trigger: AclTrigger,
        /// One decision per request, in order. An undecided action could not be checked: it is not
        /// acknowledged, the client is told to try again, and nothing that it has is revoked.
        verdicts: Vec<Permission>,
        /// How long the decisions may be cached.
        ttl: Duration,
    },
    /// The answer to [`ControlOutput::Authenticate`] if enhanced authentication needs another step,
    /// \[v5 4.12.0-2\].
    Challenge {
        /// The connection.
        connection: ConnectionKey,
        /// The Authentication Data to send.
        data: Box<[u8]>,
        /// State to return with the client's next step.
        auth_state: AuthState,
    },
    /// The answer to [`ControlOutput::Hook`].
    Hooked {
        /// The connection.
        connection: ConnectionKey,
        /// The hook's verdict on the message.
        verdict: Verdict,
    },
    /// Run an admin query. Answered with [`ControlOutput::Reply`].
    Query {
        /// The request ID.
        id: ControlRequestId,
        /// The query.
        query: AdminQuery,
    },
    /// Set the memory pressure level.
    MemoryPressure(MemoryPressure),
    /// Disconnect a client if it is on this shard.
    Kick {
        /// The client ID.
        client: ClientId,
        /// The reason code for an MQTT 5 client.
        reason: ReasonCode,
    },
    /// Publish in the broker's name, retained if the message says so. Never refused; if the
    /// queue of internal publishes is full the message is dropped and counted.
    Publish(Arc<Message>),
    /// Delete the retained messages of one [`crate::RetainedPage`]. Answered with [`AdminReply::Deleted`].
    DeleteRetained(ControlRequestId, Vec<TopicName>),
    /// Apply what rules have produced on another thread. Answered with [`crate::AdminReply::Done`] when it is durable:
    /// true if a republished message had a subscriber, a stream or a queue.
    RuleEffects(ControlRequestId, RuleEffects),
    /// Remove finished entries from action buffers. Those of a partition come with their [term](crate::BufferEvent),
    /// and stay if that has ended.
    Release(Vec<(Number, Release)>),
    /// Apply the access policy to these client IDs now, ahead of the other sessions.
    Recheck(Arc<[ClientId]>),
    /// The answer to [`ControlOutput::LoadRules`]. `None` if they are unreadable, which refuses the client.
    LoadedRules(ConnectionKey, Option<LoadedRules>),
    /// Replace the rule set.
    Rules(Arc<RuleSet>),
    /// Replace the settings. A connection keeps its protocol limits, rewrite rules and automatic subscriptions. Zones must keep
    /// their numbers, and the queue priorities and the tenant attribute must not change.
    Settings(Arc<Settings>),
    /// Replace the streams and queues. One that is no longer listed keeps its messages for a grace period.
    Streams(Arc<[StreamDefinition]>),
    /// Replace the trace targets. Matching packets are reported with [`ControlOutput::Traced`].
    Trace(Arc<[TraceTarget]>),
    /// Report counters and gauges. Answered with [`ControlOutput::Report`].
    Report(ControlRequestId),
}

/// A request or report to the control plane.
#[derive(Debug)]
pub enum ControlOutput {
    /// Authenticate a client. The connection waits, holding only its table entry.
    Authenticate {
        /// The connection.
        connection: ConnectionKey,
        /// The client's credentials.
        credentials: Credentials,
    },
    /// Authorize a client's actions.
    Authorize {
        /// The connection.
        connection: ConnectionKey,
        /// The client.
        principal: OwnedPrincipal,
        /// The actions that the shard could not decide, in packet order.
        requests: Vec<AclRequest>,
        /// What triggered the check.
        trigger: AclTrigger,
    },
    /// Read a client's stored ACL rules. The connection waits for [`ControlInput::LoadedRules`].
    LoadRules {
        /// The connection.
        connection: ConnectionKey,
        /// The client ID, without its tenant.
        client: ClientId,
        /// The user name, even if it is not authenticated: re-authentication can change that.
        username: Option<Box<str>>,
    },
    /// All sessions have the stored ACL rules of this [version](crate::RuleChanges::version), or of a later one.
    RulesApplied(u32),
    /// An action was denied.
    Denied(Box<Denial>),
    /// The number of further denials that were not reported individually.
    DeniedMore(u64),
    /// A new shared subscription has a member. [`AdminQuery::Gaps`] tells which.
    GroupSeen,
    /// The answer to [`ControlInput::Query`].
    Reply {
        /// The request ID.
        id: ControlRequestId,
        /// The result.
        reply: AdminReply,
    },
    /// A publish hook needs I/O. The connection waits for [`ControlInput::Hooked`].
    Hook {
        /// The connection.
        connection: ConnectionKey,
        /// To be polled.
        verdict: PendingVerdict,
    },
    /// The policy that [`ControlInput::Access`] replaced. It may be large, so it must not be
    /// dropped on a shard.
    Replaced(Arc<dyn Access>),
    /// The answer to [`ControlInput::Report`].
    Report {
        /// The request ID.
        id: ControlRequestId,
        /// All counters since start.
        counters: Box<Counters>,
        /// All gauges now.
        gauges: Gauges,
        /// The latency histograms since start.
        latencies: Box<Latencies>,
    },
    /// A report from the rule engine.
    Rule(RuleReport),
    /// Traced packets.
    Traced(Box<TraceEvent>),
    /// The answer to [`crate::Input::Stop`]: all clients are disconnected and all outputs are
    /// emitted.
    Stopped,
}

/// What triggered an authorization request to the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclTrigger {
    /// A packet from the client. The connection waits, holding only its table entry.
    Packet,
    /// The client resumes a session, and waits.
    Resume,
    /// The ACL has changed. Like [`Self::Resume`], but the connection does not wait.
    Recheck,
}

/// An owned [`Principal`](crate::Principal), for requests to the control plane.
#[derive(Clone, Debug)]
pub struct OwnedPrincipal {
    /// The ID of the client's session, with its tenant. [`Self::principal`] has the one that rules see.
    pub client: ClientId,
    /// The username that the client presented or was assigned.
    pub username: Option<Box<str>>,
    /// Whether the username is authenticated.
    pub is_user: bool,
    /// The peer address.
    pub peer: SocketAddr,
    /// The listener's name, such as `tcp:default`.
    pub listener: Box<str>,
    /// The name of the listener's zone, or empty.
    pub zone: Box<str>,
    /// The result of authentication, if any. The shard has already applied its rules.
    pub grant: Option<Arc<Grant>>,
}

impl OwnedPrincipal {
    pub(crate) fn new(
        client: &ClientId,
        principal: &Principal<'_>,
        peer: SocketAddr,
        grant: Option<&Arc<Grant>>,
    ) -> Self {
        Self {
            client: client.clone(),
            username: principal.username.map(Into::into),
            is_user: principal.is_user,
            peer,
            listener: principal.listener.into(),
            zone: principal.zone.into(),
            grant: grant.cloned(),
        }
    }

    /// The client as rules see it.
    #[must_use]
    pub fn principal(&self) -> Principal<'_> {
        Principal {
            client: Grant::own_id(self.grant.as_deref(), self.client.as_str()),
            username: self.username.as_deref(),
            is_user: self.is_user,
            address: self.peer.ip(),
            listener: &self.listener,
            zone: &self.zone,
            grant: self.grant.as_deref(),
        }
    }
}

/// The credentials of a connecting client.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The client ID, assigned by the broker if CONNECT had none.
    pub client: ClientId,
    /// User name, if any.
    pub username: Option<Box<str>>,
    /// Password, if any.
    pub password: Option<Box<[u8]>>,
    /// Protocol version.
    pub version: Version,
    /// The listener's name, such as `tcp:default`.
    pub listener: Box<str>,
    /// The name of the listener's zone, or empty.
    pub zone: Box<str>,
    /// The peer address.
    pub peer: SocketAddr,
    /// The peer credentials of a Unix socket.
    pub process: Option<PeerProcess>,
    /// The client certificate, if one was presented.
    pub certificate: Option<Arc<Certificate>>,
    /// The enhanced authentication step. If present, other credentials are ignored.
    pub step: Option<AuthenticationStep>,
    /// The kind of credentials presented.
    pub kind: CredentialKind,
    /// Whether the transport has authenticated the username.
    pub is_name_verified: bool,
    /// On re-authentication, the client's current attributes, which stay unchanged.
    pub reauth_attributes: Option<ClientAttributes>,
    /// The user properties of its CONNECT, in order, up to [`crate::limits::USER_PROPERTY_BYTES_MAX`].
    pub user_properties: Box<[(Box<str>, Box<str>)]>,
}

/// Never shows the password.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("client", &self.client)
            .field("username", &self.username)
            .field("peer", &self.peer)
            .finish_non_exhaustive()
    }
}

/// The client's part of one step of an enhanced authentication.
#[derive(Clone, PartialEq, Eq)]
pub struct AuthenticationStep {
    /// The Authentication Method.
    pub method: Box<str>,
    /// The Authentication Data.
    pub data: Box<[u8]>,
    /// The state from the last [`crate::ControlInput::Challenge`], or `None` in the first step.
    pub auth_state: Option<AuthState>,
}

/// Omits the authentication data.
impl fmt::Debug for AuthenticationStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticationStep")
            .field("method", &self.method)
            .finish_non_exhaustive()
    }
}

/// The control plane's state between the steps of an enhanced authentication. Opaque to the shard.
#[derive(Clone)]
pub struct AuthState(pub Arc<dyn Any + Send + Sync>);

impl PartialEq for AuthState {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for AuthState {}

/// Omits the contents.
impl fmt::Debug for AuthState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuthState")
    }
}

/// How near the process is to its memory limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemoryPressure {
    /// No restrictions apply.
    #[default]
    Normal,
    /// New sessions, subscriptions, delayed messages, and new or larger retained messages are refused.
    /// Queue limits are reduced.
    High,
    /// All connections and publishes are refused.
    Critical,
    /// As `Critical`, but there is no room for sockets either: new ones are closed without a CONNACK.
    Exhausted,
}

impl MemoryPressure {
    /// The value of the gauge.
    pub(crate) const fn level(self) -> u64 {
        match self {
            Self::Normal => 0,
            Self::High => 1,
            Self::Critical | Self::Exhausted => 2,
        }
    }

    /// The bytes that a session may always hold, and the sweep interval, which lets freed memory
    /// show in measurements.
    pub(crate) const fn sweep_limits(self) -> (u64, Duration) {
        match self {
            Self::Normal | Self::High => (4 << 20, Duration::from_secs(1)),
            Self::Critical | Self::Exhausted => (64 << 10, Duration::from_millis(250)),
        }
    }
}
