//! Periodic samples and progress counters.

use loadgen_report::Tally;
use serde::{Deserialize, Serialize};

/// What happened since the last sample.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Sample {
    /// Counters and histograms. The caller fills in the event loop durations.
    pub tally: Tally,
    /// Latencies of messages due in earlier stages, by stage index; not included in
    /// [`Self::tally`]. The only nonzero counter is that of scheduled messages that were never
    /// processed.
    pub late: Vec<(u16, Tally)>,
    /// Clients that are connected now.
    pub connected: u64,
    /// Number of stalled windows that were reset.
    pub stalls: u64,
}

/// Cumulative progress of a pool, summable across pools.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Progress {
    /// Pending operations: connects, subscribes, and backlogged or unacknowledged messages.
    pub open: u64,
    /// Expected deliveries of the messages that this pool published.
    pub expected: u64,
    /// Unique deliveries to this pool's subscribers.
    pub delivered: u64,
    /// Expected will deliveries caused by this pool's abrupt disconnects.
    pub wills_due: u64,
    /// Wills that the pool's subscribers received.
    pub wills: u64,
    /// Expected deliveries of this pool's acknowledged birth messages.
    pub births_due: u64,
    /// Birth messages that the pool's subscribers received.
    pub births: u64,
}

impl Progress {
    /// Adds the progress of another pool.
    pub fn add(&mut self, other: Self) {
        self.open += other.open;
        self.expected += other.expected;
        self.delivered += other.delivered;
        self.wills_due += other.wills_due;
        self.wills += other.wills;
        self.births_due += other.births_due;
        self.births += other.births;
    }

    /// Whether no operation is pending, as `Until::Sent` requires.
    #[must_use]
    pub const fn is_sent(self) -> bool {
        self.open == 0
    }

    /// Whether everything expected was delivered, too: `Until::Settled`.
    #[must_use]
    pub const fn is_settled(self) -> bool {
        self.open == 0
            && self.delivered >= self.expected
            && self.wills >= self.wills_due
            && self.births >= self.births_due
    }
}
