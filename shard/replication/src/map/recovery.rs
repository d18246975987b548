//! Continuing without a majority or without a partition's in-sync replicas.

use std::collections::BTreeSet;

use cluster_link::NodeId;

use super::{Partition, PartitionMap};

/// The versions that a recovery skips, in case a survivor applies further entries of the old group meanwhile.
const SKIPPED_VERSIONS: u64 = 8192;

impl PartitionMap {
    /// Whether a commit needs only one copy, as in a cluster of one node.
    #[must_use]
    pub fn is_unreplicated(&self) -> bool {
        self.partitions.iter().all(|it| it.min_isr <= 1)
    }

    /// Drops all nodes but `survivors`, and appoints new leaders.
    ///
    /// Returns whether the survivors are certain to have every committed entry. That needs `is_current`: no later map can
    /// have been committed without them.
    pub fn recover(&mut self, survivors: &BTreeSet<NodeId>, is_current: bool) -> bool {
        self.version.0 += SKIPPED_VERSIONS;
        self.epoch = self.version.as_epoch();
        self.importing.retain(|id| survivors.contains(id));
        self.nodes.retain(|id, _| survivors.contains(id));
        for node in self.nodes.values_mut() {
            (node.generation, node.live_since) = (self.version, None);
        }
        // Even an entry that is not applied here yet cannot have taken such a survivor out of the ISR.
        let stays = |id| {
            self.nodes
                .get(id)
                .is_some_and(|it| it.registration.weight > 0)
        };
        let is_lossless = is_current
            && self
                .partitions
                .iter()
                .all(|it| it.replicas.len() <= it.min_isr && it.isr.iter().any(stays));
        for partition in &mut self.partitions {
            partition.keep_only(survivors, is_lossless);
        }
        self.repair();
        is_lossless
    }

    /// Places missing replicas, promotes the best copy of each partition that has lost its ISR, and elects missing leaders.
    pub(super) fn repair(&mut self) {
        self.place_replicas();
        for partition in &mut self.partitions {
            partition.min_isr = partition.min_isr.min(partition.replicas.len().max(1));
            partition
                .former_isr
                .retain(|it| partition.replicas.contains(it));
            let is_live = |id: &NodeId| self.nodes.get(id).is_some_and(|it| !it.failed);
            let any = || partition.replicas.iter().copied().find(is_live);
            if partition.isr.is_empty()
                && let Some(best) = partition.former_isr.pop().or_else(any)
            {
                partition.set_isr(BTreeSet::from([best]));
                partition.history = self.version;
            }
        }
        self.elect_leaders();
    }
}

impl Partition {
    /// Drops the leader and all replicas but `survivors`. If entries may be lost, it also empties
    /// the ISR, so that `repair` promotes one copy, preferably the former leader's.
    fn keep_only(&mut self, survivors: &BTreeSet<NodeId>, is_lossless: bool) {
        let leader = self.leader.take().map(|it| it.member.node);
        self.replicas.retain(|id| survivors.contains(id));
        self.isr.retain(|id| survivors.contains(id));
        if !is_lossless {
            self.former_isr.extend(core::mem::take(&mut self.isr));
            self.former_isr.sort_by_key(|id| Some(*id) == leader);
        }
        self.revision += 1;
    }
}
