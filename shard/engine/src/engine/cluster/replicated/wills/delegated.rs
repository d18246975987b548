//! The wills that a shard leaves to the leaders with their copies, because it was paused and the devices may be back elsewhere.

use core::ops::Range;

use shard_replication::PartitionId;
use wire_message::Instant;

use super::update::WillId;

/// At most one for each connection that was open during the pause.
#[derive(Debug, Default)]
pub(crate) struct DelegatedWills {
    /// The time after the last pause, in which the shard finds its closed connections and rejoins the cluster.
    recovery: Range<Instant>,
    wills: Vec<(PartitionId, WillId)>,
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
        self.wills.push((partition, id));
    }

    /// Takes at most `limit`, once the recovery is over.
    pub(super) fn take_due(&mut self, limit: usize, now: Instant) -> Vec<(PartitionId, WillId)> {
        let count = if now < self.recovery.end { 0 } else { limit };
        self.wills.split_off(self.wills.len().saturating_sub(count))
    }
}
