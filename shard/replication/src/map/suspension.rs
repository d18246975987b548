//! Takes the partitions that cannot commit out of service, so that the others do not wait for them.

use std::collections::BTreeSet;

use super::{MapError, Partition, PartitionId, PartitionMap, Version};

impl PartitionMap {
    /// The partitions that are suspended.
    #[must_use]
    pub fn suspended(&self) -> BTreeSet<PartitionId> {
        self.select(|it| it.is_suspended)
    }

    /// The partitions that lack live in-sync replicas. `None` if suspending them would help no other partition.
    pub(crate) fn due_for_suspension(&self) -> Option<BTreeSet<PartitionId>> {
        let mut blocked = self.select(|it| {
            it.isr.len() < it.min_isr || it.isr.iter().any(|id| self.live_node(*id).is_none())
        });
        let is_useful = blocked.len() < self.partitions.len();
        // The state changes only with a leader epoch.
        blocked.retain(|id| {
            self.partition(*id)
                .is_some_and(|it| it.leader.is_some() || it.is_suspended)
        });
        is_useful.then_some(blocked)
    }

    /// Begins a leader epoch for each partition whose state changes, which fences what its leader did before.
    pub(super) fn suspend(&mut self, partitions: &BTreeSet<PartitionId>) -> Result<(), MapError> {
        if let Some(id) = partitions
            .last()
            .filter(|id| self.partition(**id).is_none())
        {
            return Err(MapError::UnknownPartition(*id));
        }
        let changed = &self.suspended() ^ partitions;
        let leaderless = self.select(|it| it.leader.is_none());
        if changed.is_empty() || !changed.is_disjoint(&leaderless) {
            return Err(MapError::Stale);
        }
        for id in changed {
            let partition = &mut self.partitions[usize::from(id.0)];
            partition.is_suspended = partitions.contains(&id);
            let leader = partition
                .leader
                .expect("every changed partition has a leader");
            self.appoint(id.0.into(), leader.member, Version(self.version.0 + 1));
        }
        Ok(())
    }

    fn select(&self, is_selected: impl Fn(&Partition) -> bool) -> BTreeSet<PartitionId> {
        let selected = self.partitions().filter(|(_, it)| is_selected(it));
        selected.map(|(id, _)| id).collect()
    }
}
