//! Watermarks of the messages that a shard sends to replicated sessions. During a failover they are confirmed out of order.

use core::ops::Range;

use cluster_link::link::QueuePosition;
use wire_message::ShardId;

/// The pseudo shard whose watermark is reached when all messages before a position are confirmed.
pub(crate) const CONFIRMED: ShardId = ShardId(u8::MAX);

/// The pseudo shard whose watermarks are [`MessageRange`]s. Such a one does not wait for earlier messages whose leader is being replaced.
pub(crate) const CONFIRMED_RANGE: ShardId = ShardId(u8::MAX - 1);

const LENGTH_BITS: u32 = 12;

/// A range of this length includes all earlier messages.
const UNBOUNDED: u64 = (1 << LENGTH_BITS) - 1;

/// Consecutive positions as one watermark: their end, and their number in the low bits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageRange(pub(crate) u64);

impl MessageRange {
    /// The last message before `end`.
    pub(crate) const fn last_before(end: QueuePosition) -> Self {
        Self(end.0 << LENGTH_BITS | 1)
    }

    /// All messages before `end`. No range among them has a higher watermark.
    pub(crate) const fn all_before(end: QueuePosition) -> Self {
        Self(end.0 << LENGTH_BITS | UNBOUNDED)
    }

    pub(super) const fn positions(self) -> Range<QueuePosition> {
        let (end, length) = (self.0 >> LENGTH_BITS, self.0 & UNBOUNDED);
        let start = if length == UNBOUNDED { 0 } else { end - length };
        QueuePosition(start)..QueuePosition(end)
    }

    /// A range that includes both.
    pub(super) fn join(self, other: Self) -> Self {
        let (one, other) = (self.positions(), other.positions());
        let (start, end) = (one.start.min(other.start).0, one.end.max(other.end).0);
        Self(end << LENGTH_BITS | UNBOUNDED.min(end - start))
    }
}
