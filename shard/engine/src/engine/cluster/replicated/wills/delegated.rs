//! The wills that a shard leaves to the leaders with their copies, because it was paused and the devices may be back elsewhere.

use core::ops::Range;
use std::collections::VecDeque;

use shard_replication::PartitionId;
use wire_message::Instant;

use super::update::WillId;

/// At most one for each connection that was open during the pause.
#[derive(Debug, Default)]
pub(crate) struct DelegatedWills {
    /// The time after the last pause, in which the shard finds its closed connections and rejoins the cluster.
    recovery: Range<Instant>,
    /// Each with the end of its recovery.
    wills: VecDeque<(Instant, PartitionId, WillId)>,
}

impl DelegatedWills {
    pub(super) const fn begin(&mut self, recovery: Range<Instant>) {
        self.recovery = recovery;
    }

    /// Whether a connection that is found closed now may have ended during the pause.
    pub(super) fn covers(&self, connected_at: Instant, now: Instant) -> bool {
        connected_at < self.recovery.start && now < self.recovery.end
    }

    pub(super) fn push(&mut self, partition: PartitionId, id: WillId) {
        self.wills.push_back((self.recovery.end, partition, id));
    }

    /// Takes at most `limit` whose recovery is over.
    pub(super) fn take_due(&mut self, limit: usize, now: Instant) -> Vec<(PartitionId, WillId)> {
        let due = core::iter::from_fn(|| self.wills.pop_front_if(|(at, ..)| *at <= now));
        due.take(limit)
            .map(|(_, partition, id)| (partition, id))
            .collect()
    }
}
