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
use store_model::Release;
use wire_message::{ClientId, Message};
use wire_mqtt::{ReasonCode, Version};

use super::admin::{AdminQuery, AdminReply};
use super::diagnostics::Denial;
use super::trace::{TraceEvent, TraceTarget};
use crate::access::{
    Access, AclRequest, Certificate, ClientAttributes, CredentialKind, Grant, PeerProcess,
    Permission, Principal,
};
use crate::key::ConnectionKey;
use crate::metrics::{Counters, Gauges, Latencies};
use crate::rules::{RuleEffects, RuleReport, RuleSet};

/// The control plane's id for a request, returned in the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuestionId(pub u64);

/// A message from the control plane.
#[derive(Debug)]
pub enum ControlInput {
    /// From now on this decides about clients, those included that are connected.
    Access(Arc<dyn Access>),
    /// The answer to [`ControlOutput::Authenticate`].
    Authenticated {
        /// Whose.
        connection: ConnectionKey,
        /// What comes with it, or why not: goes into CONNACK.
        verdict: Result<Grant, ReasonCode>,
    },
    /// The answer to [`ControlOutput::Authorize`].
    Authorized {
        /// Whose.
        connection: ConnectionKey,
        /// That of the question.
        occasion: AclTrigger,
        /// One for each wish, in order. What is undecided even there is denied, unless the client has it already.
        /// An MQTT 3 publisher gets no acknowledgement for such a message.
        verdicts: Vec<Permission>,
        /// For how long the connection need not ask the same again.
        lasts: Duration,
    },
    /// The answer to [`ControlOutput::Authenticate`] for a client that has to say more, \[v5 4.12.0-2\].
    Challenge {
        /// Whose.
        connection: ConnectionKey,
        /// What it is told, in the words of its method.
        data: Box<[u8]>,
        /// What comes back with its next step.
        memory: AuthState,
    },
    /// The answer to [`ControlOutput::Hook`].
    Hooked {
        /// Whose.
        connection: ConnectionKey,
        /// What becomes of its message.
        verdict: Verdict,
    },
    /// An operator wants something. Answered with [`ControlOutput::Found`].
    Inquire {
        /// The question's number.
        question: QuestionId,
        /// What is wanted.
        inquiry: AdminQuery,
    },
    /// How near the process is to its memory limit from now on.
    MemoryPressure(MemoryPressure),
    /// Disconnect a client, if it lives here.
    Kick {
        /// Who.
        client: ClientId,
        /// What a 5.0 client is told.
        reason: ReasonCode,
    },
    /// Publish in the broker's name, retained if the message says so. Never refused; if the
    /// queue of internal publishes is full the message is dropped and counted.
    Publish(Arc<Message>),
    /// Apply what rules have produced on another thread. Answered with [`ControlOutput::Found`] when it is durable.
    RuleEffects(QuestionId, RuleEffects),
    /// Remove finished entries from an action's buffer.
    Release(Box<Release>),
    /// From now on these rules run.
    Rules(Arc<RuleSet>),
    /// From now on the packets of these are told, and of no others. Answered, again and again, with
    /// [`ControlOutput::Seen`].
    Watch(Arc<[TraceTarget]>),
    /// Report counters and gauges. Answered with [`ControlOutput::Report`].
    Report(QuestionId),
}

/// A request or report to the control plane.
#[derive(Debug)]
pub enum ControlOutput {
    /// May this client connect? The connection waits, in its table entry only.
    Authenticate {
        /// The connection.
        connection: ConnectionKey,
        /// Who it says it is.
        credentials: Credentials,
    },
    /// May this client do these things?
    Authorize {
        /// The connection.
        connection: ConnectionKey,
        /// Who.
        asker: OwnedPrincipal,
        /// What the shard could not decide, in the order of the packet.
        wishes: Vec<AclRequest>,
        /// Why that is asked.
        occasion: AclTrigger,
    },
    /// A client wanted something that it may not.
    Denied(Box<Denial>),
    /// So many more denials were not told one by one.
    DeniedMore(u64),
    /// The answer to [`ControlInput::Inquire`].
    Found {
        /// To which question.
        question: QuestionId,
        /// What was found, or done.
        finding: AdminReply,
    },
    /// A publish hook needs I/O. The connection waits for [`ControlInput::Hooked`].
    Hook {
        /// The connection.
        connection: ConnectionKey,
        /// To be polled.
        verdict: PendingVerdict,
    },
    /// What decided about clients until [`ControlInput::Access`] brought something else. It may be large, and whoever has it
    /// last takes it apart: not a shard.
    Replaced(Arc<dyn Access>),
    /// The answer to [`ControlInput::Report`].
    Report {
        /// Whose.
        question: QuestionId,
        /// All counters since start.
        counters: Box<Counters>,
        /// All gauges now.
        gauges: Gauges,
        /// How long clients and messages waited since start.
        delays: Box<Latencies>,
    },
    /// Something about rules.
    Rule(RuleReport),
    /// What a client that is watched has sent, or is being sent.
    Seen(Box<TraceEvent>),
    /// Every client was told to go and all outputs are out: the answer to [`crate::Input::Stop`].
    Stopped,
}

/// Why the control plane is asked what a client may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclTrigger {
    /// The client wants to do it. The connection waits, in its table entry only.
    Packet,
    /// It comes back to a session that has it, and waits as well. What nobody can tell has to stay undecided, and not to be
    /// denied.
    Return,
    /// It has that, and rules have changed. The same, and nobody waits.
    Review,
}

/// An owned [`Principal`](crate::Principal), for requests to the control plane.
#[derive(Clone, Debug)]
pub struct OwnedPrincipal {
    /// The ID of the client's session, with its tenant. [`Self::who`] has the one that rules see.
    pub client: ClientId,
    /// What it is called, if anything.
    pub username: Option<Box<str>>,
    /// Whether it has proved to be that user.
    pub is_user: bool,
    /// The far end.
    pub peer: SocketAddr,
    /// The listener it came through: `tcp:default`.
    pub listener: Box<str>,
    /// The zone of that listener; empty: none.
    pub zone: Box<str>,
    /// What its authentication brought, if anything. What that decides is decided before anybody asks.
    pub grant: Option<Arc<Grant>>,
}

impl OwnedPrincipal {
    pub(crate) fn new(
        client: &ClientId,
        who: &Principal<'_>,
        peer: SocketAddr,
        grant: Option<&Arc<Grant>>,
    ) -> Self {
        Self {
            client: client.clone(),
            username: who.username.map(Into::into),
            is_user: who.is_user,
            peer,
            listener: who.listener.into(),
            zone: who.zone.into(),
            grant: grant.cloned(),
        }
    }

    /// The client as rules see it.
    #[must_use]
    pub fn who(&self) -> Principal<'_> {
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
    /// The client id, assigned if it brought none.
    pub client: ClientId,
    /// User name, if any.
    pub username: Option<Box<str>>,
    /// Password, if any.
    pub password: Option<Box<[u8]>>,
    /// Protocol version.
    pub version: Version,
    /// The listener it came through: `tcp:default`.
    pub listener: Box<str>,
    /// The zone of that listener; empty: none.
    pub zone: Box<str>,
    /// The far end.
    pub peer: SocketAddr,
    /// The client's process, if it came through a Unix socket.
    pub process: Option<PeerProcess>,
    /// What its certificate says, if it has shown one.
    pub certificate: Option<Arc<Certificate>>,
    /// What it says, if it proves who it is in several steps; then nothing else counts.
    pub step: Option<AuthenticationStep>,
    /// What it brings to prove who it is.
    pub proof: CredentialKind,
    /// Whether its transport has proved the user name.
    pub is_named: bool,
    /// What else is known of it, if it is connected and proves itself anew: that stays then.
    pub known: Option<ClientAttributes>,
    /// The user properties of its CONNECT, in order, up to [`crate::USER_PROPERTY_BYTES_MAX`].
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
    /// How it wants to prove who it is.
    pub method: Box<str>,
    /// What it says, in the words of the method.
    pub data: Box<[u8]>,
    /// What came with the last [`crate::ControlInput::Challenge`]; `None`: this is the first step.
    pub memory: Option<AuthState>,
}

/// Never shows what proves the client.
impl fmt::Debug for AuthenticationStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticationStep")
            .field("method", &self.method)
            .finish_non_exhaustive()
    }
}

/// The control plane's state between the steps of an enhanced authentication. The shard keeps it and does not look at it.
#[derive(Clone)]
pub struct AuthState(pub Arc<dyn Any + Send + Sync>);

impl PartialEq for AuthState {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for AuthState {}

/// Says nothing of what it holds.
impl fmt::Debug for AuthState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Memory")
    }
}

/// How near the process is to its memory limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemoryPressure {
    /// Far enough.
    #[default]
    Normal,
    /// Nothing that lasts may be added: sessions, subscriptions, retained and delayed messages. Queues are short.
    High,
    /// All connections and publishes are refused.
    Critical,
}

impl MemoryPressure {
    /// Bytes that a session may always hold, and the time between sweeps, in which freed memory shows.
    pub(crate) const fn sweeping(self) -> (u64, Duration) {
        match self {
            Self::Normal | Self::High => (4 << 20, Duration::from_secs(1)),
            Self::Critical => (64 << 10, Duration::from_millis(250)),
        }
    }
}
