//! The ids of timers in the timer wheel.

use shard_table::Key;

use crate::key::{ConnectionKey, InternalKey, OfConnection, OfSession, SubscribeKey};

/// Bits that a key leaves free at the top.
const TAG_SHIFT: u32 = 60;

/// What to look at when a timer fires. Timers are never cancelled: what is due is decided then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerId {
    /// What other nodes are asked about sessions.
    Cluster,
    /// Silence, connect timeout, rate limit, a receiver that takes nothing.
    Connection(ConnectionKey),
    /// Denials that were not told.
    Denials,
    /// Delayed publishes.
    Delayed,
    /// Clients of listeners that are to go.
    Dismiss,
    /// Messages that wait for absent members of shared subscriptions.
    GroupBacklog,
    /// A publish of the engine itself whose receipts could not be read.
    Item(InternalKey),
    /// A publish of the engine itself that could not be retained yet.
    ItemRetry(InternalKey),
    /// Sessions that hold much while memory is short.
    Memory,
    /// Expired retained messages.
    Retained,
    /// New rules that sessions have to learn.
    Review,
    /// Will delay, session expiry, PUBRELs that did not come, resends.
    Session(Key<OfSession>),
    /// The second phase of stopping.
    Stop,
    /// The next slice of a large SUBSCRIBE.
    Subscribe(SubscribeKey),
    /// What new rules leave to others.
    ExternalRecheck,
}

impl TimerId {
    pub(crate) const fn to_bits(self) -> u64 {
        let (tag, bits): (u64, u64) = match self {
            Self::Connection(key) => (0, key.to_bits()),
            Self::Session(key) => (1, key.to_bits()),
            Self::Item(key) => (3, key.to_bits()),
            Self::ItemRetry(key) => (6, key.to_bits()),
            Self::Subscribe(key) => (7, key.to_bits()),
            Self::GroupBacklog => (2, 16),
            Self::Delayed => (2, 0),
            Self::Retained => (2, 1),
            Self::Stop => (2, 2),
            Self::Dismiss => (2, 3),
            Self::Review => (2, 4),
            Self::Cluster => (2, 5),
            Self::Denials => (2, 6),
            Self::ExternalRecheck => (2, 7),
            Self::Memory => (2, 15),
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
            (2, 3) => Self::Dismiss,
            (2, 4) => Self::Review,
            (2, 5) => Self::Cluster,
            (2, 6) => Self::Denials,
            (2, 7) => Self::ExternalRecheck,
            (2, 15) => Self::Memory,
            (3, key) => Self::Item(InternalKey::from_bits(key)),
            (2, 16) => Self::GroupBacklog,
            (6, key) => Self::ItemRetry(InternalKey::from_bits(key)),
            (7, key) => Self::Subscribe(SubscribeKey::from_bits(key)),
            _ => unreachable!("the wheel gives back what `to_bits` made"),
        }
    }
}
