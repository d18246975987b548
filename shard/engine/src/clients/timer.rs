//! Timers, and their IDs in the timer wheel.

use shard_table::{Key, Wheel};
use wire_message::Instant;

use super::{Clients, Sessions};
use crate::key::{ConnectionKey, InternalKey, OfConnection, OfSession, SessionKey, SubscribeKey};

/// Bits that a key leaves free at the top.
const TAG_SHIFT: u32 = 60;

/// Identifies a timer. Timers are never cancelled, so the handler checks what is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerId {
    /// Session RPCs to other nodes.
    Cluster,
    /// Keep-alive, connect timeout, rate limits and send timeout.
    Connection(ConnectionKey),
    /// Reporting suppressed denials.
    Denials,
    /// Delayed publishes.
    Delayed,
    /// Evicting from the longest queues.
    Eviction,
    /// Disconnecting the clients of stopped listeners.
    ListenerDrain,
    /// Messages that wait for absent members of shared subscriptions.
    GroupBacklog,
    /// An internal publish whose dedup records could not be read.
    Internal(InternalKey),
    /// An internal publish that could not be retained yet.
    InternalRetry(InternalKey),
    /// The sweep for large sessions under memory pressure.
    Memory,
    /// Expired retained messages.
    Retained,
    /// Rechecking sessions after an ACL change.
    Recheck,
    /// Failed measurements of recovered queues.
    Recount,
    /// Will delay, session expiry, PUBREL timeouts and retransmissions.
    Session(Key<OfSession>),
    /// A shutdown that waits.
    Stop,
    /// The next slice of a large SUBSCRIBE.
    Subscribe(SubscribeKey),
    /// Retention and timeouts of streams and queues.
    Streams,
    /// The part of an ACL recheck that is deferred to external backends.
    ExternalRecheck,
}

impl TimerId {
    pub(crate) const fn to_bits(self) -> u64 {
        let (tag, bits): (u64, u64) = match self {
            Self::Connection(key) => (0, key.to_bits()),
            Self::Session(key) => (1, key.to_bits()),
            Self::Internal(key) => (3, key.to_bits()),
            Self::InternalRetry(key) => (6, key.to_bits()),
            Self::Subscribe(key) => (7, key.to_bits()),
            Self::GroupBacklog => (2, 16),
            Self::Eviction => (2, 17),
            Self::Recount => (2, 18),
            Self::Delayed => (2, 0),
            Self::Retained => (2, 1),
            Self::Stop => (2, 2),
            Self::ListenerDrain => (2, 3),
            Self::Recheck => (2, 4),
            Self::Cluster => (2, 5),
            Self::Denials => (2, 6),
            Self::ExternalRecheck => (2, 7),
            Self::Memory => (2, 15),
            Self::Streams => (2, 14),
        };
        (tag << TAG_SHIFT) | bits
    }

    pub(crate) fn from_bits(bits: u64) -> Self {
        let low = bits & ((1 << TAG_SHIFT) - 1);
        match (bits >> TAG_SHIFT, low) {
            (0, key) => Self::Connection(Key::<OfConnection>::from_bits(key)),
            (1, key) => Self::Session(Key::<OfSession>::from_bits(key)),
            (2, 0) => Self::Delayed,
            (2, 1) => Self::Retained,
            (2, 2) => Self::Stop,
            (2, 3) => Self::ListenerDrain,
            (2, 4) => Self::Recheck,
            (2, 5) => Self::Cluster,
            (2, 6) => Self::Denials,
            (2, 7) => Self::ExternalRecheck,
            (2, 14) => Self::Streams,
            (2, 15) => Self::Memory,
            (3, key) => Self::Internal(InternalKey::from_bits(key)),
            (2, 16) => Self::GroupBacklog,
            (2, 17) => Self::Eviction,
            (2, 18) => Self::Recount,
            (6, key) => Self::InternalRetry(InternalKey::from_bits(key)),
            (7, key) => Self::Subscribe(SubscribeKey::from_bits(key)),
            _ => unreachable!("the wheel gives back what `to_bits` made"),
        }
    }
}

/// A shard's timers, which are never cancelled.
#[derive(Debug)]
pub(crate) struct Timers(Wheel);

impl Timers {
    pub(super) fn new(now: Instant) -> Self {
        Self(Wheel::new(now))
    }

    pub(crate) fn schedule(&mut self, at: Instant, timer: TimerId) {
        self.0.schedule(at, timer.to_bits());
    }

    /// Arms a session's timer for `at`, unless it is due earlier.
    pub(crate) fn arm_session(&mut self, sessions: &mut Sessions, key: SessionKey, at: Instant) {
        if let Some(session) = sessions.get_mut(key)
            && at < session.armed
        {
            session.armed = at;
            self.schedule(at, TimerId::Session(key));
        }
    }

    /// Takes the next timer that is due, within a budget.
    pub(crate) fn poll(&mut self, now: Instant, budget: &mut usize) -> Option<TimerId> {
        self.0.poll(now, budget).map(TimerId::from_bits)
    }

    /// When the next timer is due.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.0.next_due()
    }
}

impl Clients {
    /// Arms a connection's timer for `at`, unless it is due earlier.
    pub(crate) fn arm_connection(&mut self, key: ConnectionKey, at: Instant) {
        if let Some(connection) = self.connections.get_mut(key)
            && at < connection.armed
        {
            connection.armed = at;
            self.timers.schedule(at, TimerId::Connection(key));
        }
    }

    /// See [`Timers::arm_session`].
    pub(crate) fn arm_session(&mut self, key: SessionKey, at: Instant) {
        self.timers.arm_session(&mut self.sessions, key, at);
    }
}
