//! Decides which partitions need the copies that nodes have set aside, and keeps them closed until those are imported.

use std::collections::BTreeSet;

use cluster_link::NodeId;
use cluster_link::link::Epoch;

use super::{Member, PartitionId, PartitionMap, Version};

impl PartitionMap {
    /// Keeps the partitions closed until each of `nodes` has imported its sessions or is removed.
    pub fn await_imports(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        self.importing.extend(nodes);
    }

    /// The nodes for whose imports the partitions are closed.
    pub fn importing(&self) -> impl Iterator<Item = NodeId> {
        self.importing.iter().copied()
    }

    /// If a partition has lost entries since `before`, awaits the nodes that may have its sessions, failed or not.
    ///
    /// These are the known `importers`, and its replicas without a copy, which may have set theirs aside.
    pub fn await_lost_sessions(&mut self, before: &Self, importers: &BTreeSet<NodeId>) {
        let mut awaited = BTreeSet::<NodeId>::new();
        for (old, new) in before.partitions.iter().zip(&self.partitions) {
            if new.history > before.version {
                let has_copy = |id: &NodeId| old.isr.contains(id) || old.former_isr.contains(id);
                awaited.extend(old.replicas.iter().copied().filter(|id| !has_copy(id)));
                awaited.extend(importers.iter().copied());
            }
        }
        awaited.retain(|id| self.nodes.contains_key(id));
        self.await_imports(awaited);
    }

    /// The version in which a partition has last lost entries; zero if none has.
    #[must_use]
    pub fn last_loss(&self) -> Version {
        let histories = self.partitions.iter().map(|it| it.history);
        histories.max().unwrap_or(Version(0))
    }

    /// Whether no further loss can need the copy that `member` has set aside, in which each log ends with `last_epoch`.
    #[must_use]
    pub fn has_caught_up(&self, member: Member, last_epoch: impl Fn(PartitionId) -> Epoch) -> bool {
        self.is_live(member)
            && self.partitions().all(|(id, it)| {
                if it.replicas.contains(&member.node) {
                    it.leader.is_some() && it.isr.contains(&member.node)
                } else {
                    it.leader.is_some() || last_epoch(id) == Epoch(0)
                }
            })
    }

    /// The partitions that have lost nothing since a copy was made, in which each log ends with `last_epoch`.
    ///
    /// The latest epoch counts for all partitions, because damage may have taken any log.
    #[must_use]
    pub fn intact_partitions(&self, last_epoch: impl Fn(PartitionId) -> Epoch) -> BTreeSet<u16> {
        let latest = self.partitions().map(|(id, _)| last_epoch(id)).max();
        let intact = self
            .partitions()
            .filter(|(_, it)| Some(it.history.as_epoch()) <= latest);
        intact.map(|(id, _)| id.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Incarnation, Registration};

    /// A node that loses its data when it restarts.
    fn node(number: u8, run: u64) -> Registration {
        Registration {
            member: Member {
                node: NodeId([number; 16]),
                incarnation: Incarnation(run),
            },
            rack: String::new(),
            weight: 1,
            lost_data: run > 1,
            min_version: Version(0),
            shards: None,
        }
    }

    #[test]
    fn a_copy_waits_for_the_isr_and_replaces_only_lost_entries() {
        let mut map = PartitionMap::new(1, 2, [node(1, 1), node(2, 1)]).unwrap();
        let intact = |map: &PartitionMap, run| {
            map.has_caught_up(node(1, run).member, |_| Epoch(1))
                .then(|| map.intact_partitions(|_| Epoch(1)))
        };
        assert_eq!(intact(&map, 1), Some([0].into()));
        assert_eq!(intact(&map, 2), None);
        map.apply(Command::Register(node(1, 2))).unwrap();
        assert_eq!(intact(&map, 2), None);
        map.apply(Command::Register(node(2, 2))).unwrap();
        assert_eq!(intact(&map, 2), Some(BTreeSet::new()));
    }

    #[test]
    fn a_copy_that_has_lost_one_log_is_dated_by_the_others() {
        let mut map = PartitionMap::new(2, 1, [node(1, 1)]).unwrap();
        map.apply(Command::Register(node(1, 2))).unwrap();
        let loss = map.last_loss().0;
        let intact =
            |epochs: [u64; 2]| map.intact_partitions(|it| Epoch(epochs[usize::from(it.0)]));
        assert_eq!(intact([0, loss]), BTreeSet::from([0, 1]));
        assert_eq!(intact([0, loss - 1]), BTreeSet::new());
    }

    #[test]
    fn a_loss_awaits_a_failed_replica_that_has_given_up_its_copy() {
        let mut map = PartitionMap::new(1, 2, [node(1, 1), node(2, 1)]).unwrap();
        map.apply(Command::Register(node(1, 2))).unwrap();
        map.apply(Command::MarkFailed(node(1, 2).member)).unwrap();
        let before = map.clone();
        map.apply(Command::Register(node(2, 2))).unwrap();
        map.await_lost_sessions(&before, &BTreeSet::new());
        assert!(map.importing().eq([node(1, 2).member.node]));
    }
}
