//! Parked packets: what an unconsumed packet waits for, and the results kept for its retry.

use std::sync::Arc;

use cluster_link::link::Witness;
use shard_topics::{Prefetch, SubscriptionId};
use wire_message::{ClientId, Instant};
use wire_mqtt::ReasonCode;

use super::connection::Connection;
use super::retained_runs::RetainedRuns;
use super::tap::Hooked;
use crate::access::{
    AclRequest, Certificate, DeferringPolicy, Granted, PeerProcess, Permission, TransportInfo,
};
use crate::interface::{AuthState, Cause};
use crate::key::SessionKey;
use crate::routing::PinnedRoute;

/// The state of a connection whose front packet is parked.
///
/// Grants stay until the packet is consumed, so that each wait happens once for each packet.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Pending {
    /// What it waits for now; `None`: the driver was told to feed it again.
    pub(crate) waiting: Option<Wait>,
    /// Its rates are paid.
    pub(crate) charged: bool,
    /// Its retained message, and perhaps those of the next packets, are with their owners. Outlasts the packet.
    pub(crate) retained: RetainedRuns,
    /// The limit that ends or refuses the connection, as `skein why` names it.
    pub(crate) limit: Option<&'static str>,
    /// Until when it waits for the store.
    pub(crate) until: Option<Instant>,
    /// It waited for the store as long as it may.
    pub(crate) refused: bool,
    /// What publish hooks have made of it.
    pub(super) hooked: Option<Box<Hooked>>,
    /// The route of its topic.
    pub(crate) route: Option<Box<PinnedRoute>>,
    /// The routes of the next packets.
    pub(crate) prefetch: Option<Box<Prefetching>>,
    /// Who has its message from earlier attempts, if all were asked.
    pub(crate) witnesses: Option<Vec<Witness>>,
    /// Who the client is by its transport.
    pub(crate) transport_info: Option<Arc<TransportInfo>>,
    /// The client's process, if it came through a Unix socket.
    pub(crate) process: Option<PeerProcess>,
    /// What its certificate says.
    pub(crate) certificate: Option<Arc<Certificate>>,
    /// The client id it was assigned.
    pub(crate) client: Option<ClientId>,
    /// Whether the client may connect, and what comes with it.
    pub(crate) authenticated: Option<Result<Granted, ReasonCode>>,
    /// Its CONNECT stops after authentication.
    pub(crate) is_held: bool,
    /// The right to its client id, in a cluster.
    pub(crate) claimed: Option<Claimed>,
    /// What the client may do, in the order the control side was asked.
    pub(crate) authorized: Option<Authorized>,
    /// Which snapshot left that to the control side.
    pub(crate) asked_by: DeferringPolicy,
    /// It has taken a connection of its own user's, and is not to stay outside for that: the last one stays.
    pub(super) succeeds: bool,
    /// The session that it comes back to.
    pub(crate) returns_to: Option<SessionKey>,
    /// What it may keep of that.
    pub(crate) inherited: Option<Box<ResumeCheck>>,
    /// How far it has come that proves who it is in several steps. Outlasts the packet.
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
    /// In the order it was asked.
    pub(crate) verdicts: Vec<Permission>,
    /// Until when the same holds for the next packets.
    pub(crate) until: Instant,
}

/// What a packet waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The control side's word on the client.
    Authenticated,
    /// The control side's word on rights.
    Authorized,
    /// The same, on what a session has.
    Inherited,
    /// The verdict of a publish hook.
    Hook,
    /// The right to its client id, and its session if another node has that.
    Claimed,
    /// Its rate allows the packet at this time.
    Rate(Instant),
    /// Room in a ring.
    Room,
    /// The messages that rules republish for a PUBLISH that is consumed already.
    Rules,
    /// What the session has on the disk.
    Loaded,
    /// The owners of a topic's keys.
    Route,
    /// Its client to take what it was sent, or the disk: there are more answers than may wait.
    Sent,
    /// The store to catch up.
    Store,
    /// The owner of a topic's retained message.
    Stored,
    /// A subscriber to catch up.
    Subscriber,
    /// The owners of filters, for a SUBSCRIBE that is consumed already.
    Subscribed,
    /// The will of the client's previous connection to be routed, until this time at the latest.
    Will(Instant),
    /// The word of all shards on who has a message that is repeated.
    Witnesses,
}

impl Pending {
    /// Whether somebody else has answered something about the packet, which would be asked again for the next one.
    pub(crate) const fn has_answers(&self) -> bool {
        self.authenticated.is_some()
            || self.authorized.is_some()
            || self.claimed.is_some()
            || self.inherited.is_some()
            || self.exchange.is_some()
    }

    /// What is left of the note when its packet is consumed; `None`: nothing.
    fn outlast(&mut self) -> Option<Self> {
        let rest = Self {
            retained: core::mem::take(&mut self.retained),
            // A SUBSCRIBE is consumed and still waits; what it was granted is not for the next packet.
            waiting: self.waiting,
            exchange: self.exchange.take(),
            ..Self::default()
        };
        if rest.exchange.is_none() {
            return (rest.waiting.is_some() || !rest.retained.is_empty()).then_some(rest);
        }
        Some(Self {
            transport_info: self.transport_info.take(),
            process: self.process,
            certificate: self.certificate.take(),
            client: self.client.take(),
            ..rest
        })
    }
}

impl Connection {
    /// So many bytes of packets were applied: what they had been granted is used up.
    #[inline]
    pub(crate) fn consume(&mut self, bytes: u32) {
        if let Some(pending) = self.pending.as_deref_mut() {
            pending.retained.consume(bytes);
            match pending.outlast() {
                Some(rest) => *pending = rest,
                None => self.pending = None,
            }
        }
    }

    /// The note, made if there is none.
    pub(crate) fn pending_mut(&mut self) -> &mut Pending {
        self.pending.get_or_insert_default()
    }
}

impl Cause {
    /// The cause of a packet's wait; none if that is nobody's fault.
    pub(super) const fn of_wait(wait: Wait) -> Option<Self> {
        match wait {
            Wait::Rate(_) => Some(Self::Throttled),
            Wait::Room => Some(Self::RingFull),
            Wait::Sent => Some(Self::AnswersNotTaken),
            Wait::Subscriber => Some(Self::SubscriberSlow),
            Wait::Store => Some(Self::StoreBehind),
            Wait::Authenticated
            | Wait::Authorized
            | Wait::Claimed
            | Wait::Hook
            | Wait::Inherited
            | Wait::Loaded
            | Wait::Route
            | Wait::Rules
            | Wait::Stored
            | Wait::Subscribed
            | Wait::Will(_)
            | Wait::Witnesses => None,
        }
    }
}

/// A granted claim to a client id in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claimed {
    /// Its place among all claims to the id.
    pub(crate) epoch: u64,
    /// The nodes that were up when it was given, as one number.
    pub(crate) voters: u64,
    /// Whether somebody who may have the client's session has not answered.
    pub(crate) is_unsure: bool,
}

impl Claimed {
    pub(crate) const fn sure(epoch: u64, voters: u64) -> Self {
        Self {
            epoch,
            voters,
            is_unsure: false,
        }
    }
}

/// The request to re-authorize a resumed session's subscriptions, and its answer.
#[derive(Debug)]
pub(crate) struct ResumeCheck {
    /// Which subscriptions, in order. An id alone may be that of another one by now.
    pub(crate) asked: Vec<(SubscriptionId, AclRequest)>,
    /// Which snapshot left them to the control side.
    pub(crate) asked_by: DeferringPolicy,
    /// What it has said.
    pub(crate) verdicts: Option<Vec<Permission>>,
}

/// The state of an enhanced authentication in progress.
#[derive(Debug, Default)]
pub(crate) struct EnhancedAuth {
    /// Its CONNECT, once that is consumed; `None`: it is at the front, or the client is connected.
    pub(crate) connect: Option<Box<[u8]>>,
    /// What the client has said and nobody has judged.
    pub(crate) said: Option<Box<[u8]>>,
    /// What the client is to be told.
    pub(crate) answer: Option<Box<[u8]>>,
    /// What the control side wants back.
    pub(crate) memory: Option<AuthState>,
}

/// The outcome of authorizing a packet's actions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Authorization {
    /// The control side is being asked.
    Asked,
    /// The client has to go for having tried.
    Forfeited,
    /// One for each wish, in order; empty: everything is allowed.
    Known(Vec<Result<(), ReasonCode>>),
}

impl Authorization {
    pub(crate) const ALL: Self = Self::Known(Vec::new());

    /// Whether everything is known to be allowed.
    pub(crate) fn allows_all(&self) -> bool {
        matches!(self, Self::Known(verdicts) if verdicts.iter().all(Result::is_ok))
    }

    pub(crate) fn of(permissions: &[Permission]) -> Self {
        if permissions.contains(&Permission::Disconnect) {
            return Self::Forfeited;
        }
        let verdict = |permission: &Permission| match permission {
            Permission::Allow => Ok(()),
            Permission::Deny | Permission::Disconnect | Permission::Undecided => {
                Err(ReasonCode::NotAuthorized)
            }
        };
        Self::Known(permissions.iter().map(verdict).collect())
    }
}
