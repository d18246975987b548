//! Parked packets: what an unconsumed packet waits for, and the results kept for its retry.

use std::sync::Arc;

use shard_replication::PartitionId;
use shard_topics::{Prefetch, SubscriptionId};
use wire_message::{ClientId, Instant, Serial};
use wire_mqtt::ReasonCode;

use super::connection::Connection;
use super::retained_packets::RetainedPackets;
use super::tap::Hooked;
use crate::access::{
    AclRequest, Certificate, DeferringPolicy, Granted, LoadedRules, PeerProcess, Permission,
    TransportInfo,
};
use crate::interface::{AuthState, Cause, Violation};
use crate::key::SessionKey;
use crate::routing::PinnedRoute;

/// The state of a connection whose front packet is parked.
///
/// Results are kept until the packet is consumed, so that each wait happens once per packet.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct PendingPacket {
    /// The current wait, or `None` once the driver has been asked to retry.
    pub(crate) waiting: Option<Wait>,
    /// Whether the packet has been charged to the rate limits.
    pub(crate) charged: bool,
    /// The retained messages of this and following packets that were sent to their owners. Outlives
    /// the packet.
    pub(crate) retained: RetainedPackets,
    /// The limit that ends or refuses the connection, as `skein why` names it.
    pub(crate) limit: Option<&'static str>,
    /// The mistake that ends it.
    pub(crate) violation: Option<Violation>,
    /// The reason that EMQX gives for the end of the connection, if it differs.
    pub(super) emqx_reason: Option<&'static str>,
    /// Whether the packet has ID 0 and is not acknowledged yet.
    pub(crate) has_zero_id: bool,
    /// Whether the CONNECT is admitted without its will.
    pub(super) is_will_withheld: bool,
    /// The deadline for waiting on the store.
    pub(crate) until: Option<Instant>,
    /// Whether that deadline has passed.
    pub(crate) refused: bool,
    /// The serial number of its message, which hooks or the retained store may have already.
    pub(crate) serial: Option<Serial>,
    /// The result of the publish hooks.
    pub(super) hooked: Option<Box<Hooked>>,
    /// The route of its topic.
    pub(crate) route: Option<Box<PinnedRoute>>,
    /// The routes of the next packets.
    pub(crate) prefetch: Option<Box<Prefetching>>,
    /// The client's transport identity.
    pub(crate) transport_info: Option<Arc<TransportInfo>>,
    /// The client's process, if it came through a Unix socket.
    pub(crate) process: Option<PeerProcess>,
    /// The client certificate.
    pub(crate) certificate: Option<Arc<Certificate>>,
    /// The client id it was assigned.
    pub(crate) client: Option<ClientId>,
    /// The client ID under which a refusal is recorded.
    pub(super) named: Option<ClientId>,
    /// The result of authentication.
    pub(crate) authenticated: Option<Result<Granted, ReasonCode>>,
    /// See [`Granted::revocations`].
    pub(crate) revocations: u32,
    /// The client's stored ACL rules.
    pub(crate) loaded_rules: Option<Box<Result<LoadedRules, ReasonCode>>>,
    /// Why authentication has failed, for `skein why`.
    pub(crate) refusal_detail: Option<Box<str>>,
    /// Whether the CONNECT pauses after authentication, for a gateway.
    pub(crate) is_held: bool,
    /// The partition on whose leader the CONNECT runs. `None` for a session that stays on the accepting node.
    pub(crate) partition: Option<PartitionId>,
    /// Whether a leader has redirected the CONNECT to that partition.
    pub(crate) is_redirected: bool,
    /// The control plane's ACL decisions.
    pub(crate) authorized: Option<Authorized>,
    /// The policy that deferred the decisions.
    pub(crate) deferred_by: DeferringPolicy,
    /// Whether the client took over its own user's connection. A resulting flapping ban does not
    /// apply to it, so the last connection wins.
    pub(super) is_same_user_takeover: bool,
    /// How often the CONNECT has waited for the client's previous connection.
    pub(super) takeover_waits: u8,
    /// The session being resumed.
    pub(crate) resumed_session: Option<SessionKey>,
    /// The re-authorization of that session's subscriptions.
    pub(crate) resume_check: Option<Box<ResumeCheck>>,
    /// The enhanced authentication in progress. Outlives the packet.
    pub(crate) exchange: Option<Box<EnhancedAuth>>,
}

/// Routes that are being requested ahead.
#[derive(Debug)]
pub(crate) struct Prefetching {
    pub(crate) routes: Prefetch,
    /// Owners that have not answered.
    pub(crate) awaited: usize,
}

/// The control plane's ACL decisions for a packet.
#[derive(Clone, Debug)]
pub(crate) struct Authorized {
    /// In request order.
    pub(crate) verdicts: Vec<Permission>,
    /// When the cached decisions expire.
    pub(crate) until: Instant,
}

/// What a packet waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Authentication by the control plane.
    Authenticated,
    /// Authorization by the control plane.
    Authorized,
    /// Re-authorization of a resumed session.
    ResumeCheck,
    /// The verdict of a publish hook.
    Hook,
    /// The claim to the client ID, or a leader for its partition.
    Claimed,
    /// A rate limit, until this time.
    Rate(Instant),
    /// The partition's leader, to accept a proxied CONNECT or more packets.
    Proxy,
    /// Room in a ring.
    Room,
    /// The messages that rules republish for a PUBLISH that is consumed already.
    Rules,
    /// The session to load from the store.
    Loaded,
    /// The owners of a topic's keys.
    Route,
    /// A backlog of acknowledgements to drain, which waits for the client or the disk.
    Sent,
    /// The store to catch up.
    Store,
    /// The owner of a topic's retained message.
    Stored,
    /// The client's ACL rules to be read from disk.
    StoredRules,
    /// The node to recover from a pause, until this time.
    Recovery(Instant),
    /// A subscriber to catch up.
    Subscriber,
    /// The owners of filters, for a SUBSCRIBE that is consumed already.
    Subscribed,
    /// The client's previous connection to get a reply from another shard, until this time.
    Takeover(Instant),
    /// The will of the client's previous connection to be routed, until this time at the latest.
    Will(Instant),
}

impl PendingPacket {
    /// Whether the packet holds replies that the next packet would have to request again.
    pub(crate) const fn has_replies(&self) -> bool {
        self.authenticated.is_some()
            || self.loaded_rules.is_some()
            || self.authorized.is_some()
            || self.resume_check.is_some()
            || self.exchange.is_some()
            || self.takeover_waits > 0
    }

    /// Takes the state that outlives the consumed packet, if any.
    fn carry_over(&mut self) -> Option<Self> {
        let rest = Self {
            retained: core::mem::take(&mut self.retained),
            // A consumed SUBSCRIBE still waits, but its results must not carry over to the next
            // packet.
            waiting: self.waiting,
            has_zero_id: self.has_zero_id && self.waiting.is_some(),
            exchange: self.exchange.take(),
            ..Self::default()
        };
        if rest.exchange.is_none() {
            return (rest.waiting.is_some() || !rest.retained.is_empty()).then_some(rest);
        }
        Some(Self {
            transport_info: self.transport_info.take(),
            process: self.process,
            partition: self.partition,
            certificate: self.certificate.take(),
            client: self.client.take(),
            ..rest
        })
    }
}

impl Connection {
    /// Discards the per-packet state after `bytes` of packets were applied.
    pub(crate) fn consume(&mut self, bytes: u32) {
        if self.pending.is_some() {
            self.consume_pending(bytes);
        }
    }

    fn consume_pending(&mut self, bytes: u32) {
        if let Some(pending) = self.pending.as_deref_mut() {
            pending.retained.consume(bytes);
            match pending.carry_over() {
                Some(rest) => *pending = rest,
                None => self.pending = None,
            }
        }
    }

    /// The parked state, created on demand.
    pub(crate) fn pending_mut(&mut self) -> &mut PendingPacket {
        self.pending.get_or_insert_default()
    }
}

impl Cause {
    /// The diagnostic cause of a wait, or `None` if the wait is routine.
    pub(super) const fn of_wait(wait: Wait) -> Option<Self> {
        match wait {
            Wait::Rate(_) => Some(Self::Throttled),
            Wait::Room => Some(Self::RingFull),
            Wait::Sent => Some(Self::AcksNotRead),
            Wait::Subscriber => Some(Self::SubscriberSlow),
            Wait::Store => Some(Self::StoreBehind),
            Wait::Authenticated
            | Wait::Authorized
            | Wait::Claimed
            | Wait::Hook
            | Wait::ResumeCheck
            | Wait::Loaded
            | Wait::Proxy
            | Wait::Recovery(_)
            | Wait::Route
            | Wait::Rules
            | Wait::Stored
            | Wait::StoredRules
            | Wait::Subscribed
            | Wait::Takeover(_)
            | Wait::Will(_) => None,
        }
    }
}

/// The request to re-authorize a resumed session's subscriptions, and its answer.
#[derive(Debug)]
pub(crate) struct ResumeCheck {
    /// The subscriptions, in request order. An ID alone may have been reused since.
    pub(crate) requests: Vec<(SubscriptionId, AclRequest)>,
    /// The policy that deferred the decisions.
    pub(crate) deferred_by: DeferringPolicy,
    /// The control plane's decisions.
    pub(crate) verdicts: Option<Vec<Permission>>,
}

/// The state of an enhanced authentication in progress.
#[derive(Debug, Default)]
pub(crate) struct EnhancedAuth {
    /// The consumed CONNECT. `None` while it is still the front packet, and on re-authentication.
    pub(crate) connect: Option<Box<[u8]>>,
    /// Authentication Data from the client, not yet verified.
    pub(crate) client_data: Option<Box<[u8]>>,
    /// Authentication Data to send to the client.
    pub(crate) answer: Option<Box<[u8]>>,
    /// The state to return to the control plane.
    pub(crate) auth_state: Option<AuthState>,
}

/// The outcome of authorizing a packet's actions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Authorization {
    /// Deferred to the control plane.
    Deferred,
    /// Denied, and the client must be disconnected.
    Disconnect,
    /// One result per action, in order. Empty if all are allowed.
    Known(Vec<Result<(), ReasonCode>>),
}

impl Authorization {
    pub(crate) const ALL: Self = Self::Known(Vec::new());

    /// The result of an action that an ACL source or a hook could not check. Unlike a denial it is not final. An MQTT 3
    /// client cannot be told so, and is disconnected without an acknowledgement.
    pub(crate) const UNAVAILABLE: ReasonCode = ReasonCode::ImplementationSpecificError;

    /// Whether everything is known to be allowed.
    pub(crate) fn allows_all(&self) -> bool {
        matches!(self, Self::Known(verdicts) if verdicts.iter().all(Result::is_ok))
    }

    /// Whether an action could not be checked.
    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(self, Self::Known(verdicts) if verdicts.contains(&Err(Self::UNAVAILABLE)))
    }

    pub(crate) fn of(permissions: &[Permission]) -> Self {
        if permissions.contains(&Permission::Disconnect) {
            return Self::Disconnect;
        }
        let verdict = |permission: &Permission| match permission {
            Permission::Allow => Ok(()),
            Permission::Deny | Permission::Disconnect => Err(ReasonCode::NotAuthorized),
            Permission::Undecided => Err(Self::UNAVAILABLE),
        };
        Self::Known(permissions.iter().map(verdict).collect())
    }
}
