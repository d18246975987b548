//! Durability of writes that belong to no partition, which the engine copies to another node itself.

use core::iter::{empty, once};

use store_model::{Operation, Sequence};

use super::{LocalBatch, ReplicatedStore};

impl ReplicatedStore {
    /// Delays reporting the journal's batches from `first` on as durable. Each call replaces the
    /// previous one, and `None` ends the delay.
    pub const fn hold(&mut self, first: Option<Sequence>) {
        self.commits.hold(first);
    }

    /// Writes unreplicated operations and syncs them with all earlier ones. Returns a batch for [`Self::is_synced`].
    pub fn sync_local(&mut self, operations: Vec<Operation>) -> LocalBatch {
        for operation in operations {
            self.last_local = self.disk.write(once(operation), true);
        }
        if self.last_local > self.disk.durable() {
            self.disk.write(empty(), true);
        }
        self.last_local
    }

    /// Whether a batch of the local store is on disk, regardless of commits and holds.
    #[must_use]
    pub fn is_synced(&self, batch: LocalBatch) -> bool {
        !self.has_failed && batch <= self.disk.durable()
    }
}
