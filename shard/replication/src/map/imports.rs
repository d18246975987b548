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

    /// If a partition has lost entries after version `since`, awaits the live `importers`, which may have its sessions.
    pub fn await_lost_sessions(&mut self, since: Version, importers: &BTreeSet<NodeId>) {
        if self.last_loss() > since {
            let mut live = importers.clone();
            live.retain(|id| self.live_node(*id).is_some());
            self.await_imports(live);
        }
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
    #[must_use]
    pub fn intact_partitions(&self, last_epoch: impl Fn(PartitionId) -> Epoch) -> BTreeSet<u16> {
        let intact = self
            .partitions()
            .filter(|(id, it)| it.history.as_epoch() <= last_epoch(*id));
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
}
