//! Takes the partitions that cannot commit out of service, so that the others do not wait for them.

use std::collections::BTreeSet;

use cluster_link::FeatureLevel;

use super::{MapError, Partition, PartitionId, PartitionMap, Version};

impl PartitionMap {
    /// The partitions that are suspended.
    #[must_use]
    pub fn suspended(&self) -> BTreeSet<PartitionId> {
        self.select(|it| it.is_suspended)
    }

    /// The partitions that lack live in-sync replicas. `None` if suspending them would help no other partition.
    pub(crate) fn due_for_suspension(&self) -> Option<BTreeSet<PartitionId>> {
        let blocked = self.select(|it| {
            it.isr.len() < it.min_isr || it.isr.iter().any(|id| self.live_node(*id).is_none())
        });
        (self.can_suspend() && blocked.len() < self.partitions.len()).then_some(blocked)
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
        if changed.is_empty() || !self.can_suspend() {
            return Err(MapError::Stale);
        }
        for id in changed {
            let partition = &mut self.partitions[usize::from(id.0)];
            partition.is_suspended = partitions.contains(&id);
            let leader = partition.leader.expect("every partition has a leader");
            self.appoint(id.0.into(), leader.member, Version(self.version.0 + 1));
        }
        Ok(())
    }

    /// No shard adopts a map in which a partition has no leader, so the fenced leaders would have no successors.
    fn can_suspend(&self) -> bool {
        // Level 1 only: the check of the level.
        self.level >= FeatureLevel::SELF_HEALING
            && self.partitions.iter().all(|it| it.leader.is_some())
    }

    fn select(&self, is_selected: impl Fn(&Partition) -> bool) -> BTreeSet<PartitionId> {
        let selected = self.partitions().filter(|(_, it)| is_selected(it));
        selected.map(|(id, _)| id).collect()
    }
}
