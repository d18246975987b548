//! Reads the filters of the suspended partitions that this shard leads.

use cluster_link::link::Epoch;
use store_model::{LogEntry, Number, SessionsChunk};

use super::recovery::Purpose;
use super::{ReplicatedStore, StoreEvent};
use crate::map::{PartitionId, PartitionMap};

/// An epoch in which this shard leads a suspended partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct SuspendedTerm {
    epoch: Epoch,
    is_listed: bool,
}

impl ReplicatedStore {
    /// Whether this shard leads a suspended partition, and has emitted all its filters.
    #[must_use]
    pub fn has_listed_filters(&self, id: PartitionId) -> bool {
        self.slots
            .get(&id)
            .and_then(|it| it.suspended)
            .is_some_and(|it| it.is_listed)
    }

    /// Begins or ends a suspended term. Call it before the replica gets the map.
    pub(super) fn follow_suspension(&mut self, id: PartitionId, map: &PartitionMap) {
        let leader = map
            .partition(id)
            .filter(|it| it.is_suspended)
            .and_then(|it| it.leader);
        let epoch = leader
            .filter(|it| it.member == self.member)
            .map(|it| it.epoch);
        let slot = self.slots.get_mut(&id);
        let Some(slot) = slot.filter(|it| it.suspended.map(|it| it.epoch) != epoch) else {
            return;
        };
        slot.suspended = epoch.map(|epoch| SuspendedTerm {
            epoch,
            is_listed: false,
        });
        if let Some(epoch) = epoch {
            // The previous leader may have acknowledged entries that this replica has not applied.
            let filters = slot.tail.unapplied().flat_map(LogEntry::subscriptions);
            self.events
                .push_back(StoreEvent::Filters(id, filters.map(Box::from).collect()));
            self.begin_read(Purpose::Filters(id, epoch, Number(0).in_partition(id.0)));
        }
    }

    pub(super) fn handle_filters(&mut self, id: PartitionId, epoch: Epoch, page: SessionsChunk) {
        let term = self.slots.get_mut(&id).and_then(|it| it.suspended.as_mut());
        let Some(term) = term.filter(|it| it.epoch == epoch) else {
            return;
        };
        let subscriptions = page.sessions.into_iter().flat_map(|it| it.subscriptions);
        self.events.push_back(StoreEvent::Filters(
            id,
            subscriptions.map(|it| it.filter).collect(),
        ));
        match page.after {
            Some(after) => self.begin_read(Purpose::Filters(id, epoch, after)),
            None => term.is_listed = true,
        }
    }
}
