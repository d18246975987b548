//! Evens out replicas and leaders by rack and weight.
//!
//! A replica or a leader moves only to where it costs strictly less, so the moves come to an end.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::NodeId;
use wire_message::Instant;

use super::placement::Load;
use super::{Command, Move, MoveStep, Partition, PartitionId, PartitionMap, Registration};
use crate::limits::MOVES_PER_ROUND_MAX;

/// The failover timeouts for which the nodes must be unchanged before anything moves.
const STABLE_TIMEOUTS: u32 = 3;

/// Plans moves while no node is marked as failed. It runs beside the controller.
#[derive(Debug)]
pub struct Balancer {
    failover_timeout: Duration,
    nodes: Vec<Registration>,
    next_round: Instant,
    /// The replicas to drop once their replacements are in sync.
    leaving: BTreeMap<PartitionId, NodeId>,
}

impl Balancer {
    /// Creates a balancer to which all nodes are new.
    #[must_use]
    pub const fn new(failover_timeout: Duration) -> Self {
        Self {
            failover_timeout,
            nodes: Vec::new(),
            next_round: Instant::ZERO,
            leaving: BTreeMap::new(),
        }
    }

    /// Adds the commands of a round, if one is due. To be called once per heartbeat interval.
    pub fn balance(&mut self, map: &PartitionMap, now: Instant, out: &mut Vec<Command>) {
        if map.failed_nodes().next().is_some() || !map.live_nodes().eq(&self.nodes) {
            self.nodes = map.live_nodes().cloned().collect();
            self.next_round = now + self.failover_timeout * STABLE_TIMEOUTS;
        } else if now >= self.next_round {
            self.next_round = now + self.failover_timeout;
            let mut round = Round {
                map: map.clone(),
                out,
            };
            round.drop_replicas(&self.leaving);
            round.move_leaders();
            // A replica that is still moving would be counted twice.
            if round
                .map
                .partitions
                .iter()
                .all(|it| it.replicas.len() <= map.replication_factor)
            {
                self.leaving = round.add_replicas();
            }
        }
    }
}

/// The commands of a round, and the map after them.
struct Round<'a> {
    map: PartitionMap,
    out: &'a mut Vec<Command>,
}

impl Round<'_> {
    fn drop_replicas(&mut self, leaving: &BTreeMap<PartitionId, NodeId>) {
        for _ in 0..MOVES_PER_ROUND_MAX {
            let Some((id, partition)) = self.in_sync(true).next() else {
                return;
            };
            let (replicas, leaders) = (self.replicas(), self.leaders());
            // The plan of a previous controller is unknown.
            let nodes = partition.replicas.iter().copied();
            let Some(node) = nodes.clone().max_by_key(|it| {
                (
                    leaving.get(&id) == Some(it),
                    self.cost(partition, *it, *it, &replicas),
                )
            }) else {
                return;
            };
            let others = nodes.filter(|it| *it != node);
            let successor = others.min_by_key(|it| leaders.per_weight(self.node(*it), 1));
            let is_leader = partition.leader.is_some_and(|it| it.member.node == node);
            if is_leader && let Some(successor) = successor {
                self.push(id, MoveStep::Lead, successor);
            }
            self.push(id, MoveStep::DropReplica, node);
        }
    }

    fn move_leaders(&mut self) {
        for _ in 0..MOVES_PER_ROUND_MAX {
            let load = self.leaders();
            let moves = self.in_sync(false).filter_map(|(id, partition)| {
                let before = load.per_weight(self.node(partition.leader?.member.node), 0);
                let costs = partition
                    .isr
                    .iter()
                    .map(|it| (load.per_weight(self.node(*it), 1), *it));
                let (after, to) = costs.min()?;
                (after < before).then_some((Reverse(before), after, id, to))
            });
            let Some((.., id, to)) = moves.min() else {
                return;
            };
            self.push(id, MoveStep::Lead, to);
        }
    }

    /// Returns the replicas that the new ones replace.
    fn add_replicas(&mut self) -> BTreeMap<PartitionId, NodeId> {
        let (mut load, mut leaving) = (self.replicas(), BTreeMap::new());
        for _ in 0..MOVES_PER_ROUND_MAX {
            let replicas = self
                .in_sync(false)
                .flat_map(|(id, it)| it.replicas.iter().map(move |from| (id, it, *from)));
            let moves = replicas.filter_map(|(id, partition, from)| {
                let before = self.cost(partition, from, from, &load);
                let free =
                    self.map.nodes.keys().filter(|it| {
                        self.node(**it).weight > 0 && !partition.replicas.contains(*it)
                    });
                let (after, to) = free
                    .map(|to| (self.cost(partition, from, *to, &load), *to))
                    .min()?;
                // Replacing a follower disconnects no client.
                let is_leader = partition.leader?.member.node == from;
                (after < before).then_some((Reverse(before), after, is_leader, id, from, to))
            });
            let Some((.., id, from, to)) = moves.min() else {
                break;
            };
            load.remove(from);
            load.add(to);
            leaving.insert(id, from);
            self.push(id, MoveStep::AddReplica, to);
        }
        leaving
    }

    /// The cost of having the replica of `from` on `to`: a weight of zero, the other replicas in its rack, and its load.
    fn cost(
        &self,
        partition: &Partition,
        from: NodeId,
        to: NodeId,
        load: &Load,
    ) -> (bool, usize, u64) {
        let node = self.node(to);
        let in_rack = partition
            .replicas
            .iter()
            .filter(|it| **it != from && self.node(**it).rack == node.rack);
        (
            node.weight == 0,
            in_rack.count(),
            load.per_weight(node, u64::from(from != to)),
        )
    }

    /// The partitions whose replicas are all in sync, with or without one beyond the replication factor.
    fn in_sync(&self, has_surplus: bool) -> impl Iterator<Item = (PartitionId, &Partition)> {
        let factor = self.map.replication_factor;
        self.map.partitions().filter(move |(_, it)| {
            it.isr == it.replicas && (it.replicas.len() > factor) == has_surplus
        })
    }

    fn node(&self, id: NodeId) -> &Registration {
        &self.map.nodes[&id].registration
    }

    fn replicas(&self) -> Load {
        Load::count(
            self.map
                .partitions
                .iter()
                .flat_map(|it| &it.replicas)
                .copied(),
        )
    }

    fn leaders(&self) -> Load {
        Load::count(
            self.map
                .partitions
                .iter()
                .filter_map(|it| Some(it.leader?.member.node)),
        )
    }

    fn push(&mut self, partition: PartitionId, step: MoveStep, node: NodeId) {
        let revision = self.map.partitions[usize::from(partition.0)].revision;
        let command = Command::Move(Move {
            partition,
            revision,
            step,
            node,
        });
        if self.map.apply(command.clone()).is_ok() {
            self.out.push(command);
        }
    }
}
