//! Evens out replicas and leaders by rack and weight.
//!
//! A replica or a leader moves only to where it costs strictly less, so the moves come to an end.

use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::NodeId;
use wire_message::Instant;

use super::placement::Load;
use super::{Command, Move, MoveStep, Partition, PartitionId, PartitionMap, Registration, Version};
use crate::limits::{FOLLOWER_MOVES_FACTOR, MOVES_PER_ROUND_MAX};

/// The failover timeouts for which the nodes must be unchanged before the periodic rounds begin.
const STABLE_TIMEOUTS: u32 = 3;

/// How many moves may be taken from each node.
type Quotas = BTreeMap<NodeId, u16>;

/// Whether a node's part in a partition may be moved.
type Filter = fn(&Partition, &Registration) -> bool;

/// Plans moves while no failed node has replicas. It runs beside the controller.
#[derive(Debug)]
pub struct Balancer {
    failover_timeout: Duration,
    nodes: Vec<Registration>,
    next_round: Instant,
    /// The replicas to drop once their replacements are in sync.
    leaving: BTreeMap<PartitionId, NodeId>,
    /// What is left of the release rates until `next_refill`.
    quotas: Quotas,
    next_refill: Instant,
    /// The input of the last release, if that found nothing to move.
    exhausted: Option<(Version, Quotas)>,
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
            quotas: BTreeMap::new(),
            next_refill: Instant::ZERO,
            exhausted: None,
        }
    }

    /// Adds the commands of a periodic round, if one is due. To be called once per heartbeat
    /// interval.
    pub fn balance(&mut self, map: &PartitionMap, now: Instant, out: &mut Vec<Command>) {
        if map.has_failed_replica() || !map.live_nodes().eq(&self.nodes) {
            self.nodes = map.live_nodes().cloned().collect();
            self.next_round = now + self.failover_timeout * STABLE_TIMEOUTS;
        } else if now >= self.next_round {
            self.next_round = now + self.failover_timeout;
            let mut quotas = map.nodes.keys().map(|id| (*id, u16::MAX)).collect();
            out.extend(Round::plan(
                map,
                &mut quotas,
                MOVES_PER_ROUND_MAX,
                &mut self.leaving,
            ));
        }
    }

    /// Adds moves of leaders and replicas off the nodes in `rates`, each limited to its rate per
    /// second.
    pub fn release(
        &mut self,
        map: &PartitionMap,
        mut rates: BTreeMap<NodeId, u16>,
        now: Instant,
        out: &mut Vec<Command>,
    ) {
        if now >= self.next_refill {
            self.next_refill = now + Duration::from_secs(1);
            self.quotas.clear();
        }
        for (node, rate) in &mut rates {
            *rate = self
                .quotas
                .get(node)
                .map_or(*rate, |left| (*left).min(*rate));
        }
        let input = Some((map.version, rates.clone()));
        if input != self.exhausted {
            let commands = Round::plan(map, &mut rates, usize::MAX, &mut self.leaving);
            self.quotas = rates;
            self.exhausted = input.filter(|_| commands.is_empty());
            out.extend(commands);
        }
    }
}

impl PartitionMap {
    /// Whether the balancer would now take a leader or a replica from a node for which `is_source` holds.
    pub fn has_moves(&self, is_source: impl Fn(NodeId) -> bool) -> bool {
        let sources = self.nodes.keys().filter(|id| is_source(**id));
        let mut quotas = sources.map(|id| (*id, 1)).collect();
        !Round::plan(self, &mut quotas, 1, &mut BTreeMap::new()).is_empty()
    }

    fn has_failed_replica(&self) -> bool {
        self.failed_nodes()
            .any(|id| self.partitions.iter().any(|it| it.replicas.contains(&id)))
    }
}

/// The commands of a round, and the map after them.
struct Round<'a> {
    map: PartitionMap,
    quotas: &'a mut Quotas,
    /// The maximum number of moves of leaders.
    moves_max: usize,
    commands: Vec<Command>,
}

impl Round<'_> {
    fn plan(
        map: &PartitionMap,
        quotas: &mut Quotas,
        moves_max: usize,
        leaving: &mut BTreeMap<PartitionId, NodeId>,
    ) -> Vec<Command> {
        if quotas.is_empty() || map.has_failed_replica() {
            return Vec::new();
        }
        let mut round = Round {
            map: map.clone(),
            quotas,
            moves_max,
            commands: Vec::new(),
        };
        round.drop_replicas(leaving);
        round.spread(
            MoveStep::Lead,
            round.leaders(),
            |_, from| from.weight == 0,
            moves_max,
        );
        // A replica that is still moving would be counted twice. Leaders wait until their final nodes have replicas.
        if round.is_settled() {
            let follows: Filter =
                |partition, from| partition.leader.is_some_and(|it| it.member != from.member);
            leaving.extend(round.spread(
                MoveStep::AddReplica,
                round.replicas(),
                follows,
                round.followers_max(),
            ));
        }
        if round.is_settled() {
            leaving.extend(round.spread(
                MoveStep::AddReplica,
                round.replicas(),
                |_, _| true,
                moves_max,
            ));
        }
        if round.is_settled() {
            round.spread(
                MoveStep::Lead,
                round.leaders(),
                |_, from| from.weight > 0,
                moves_max,
            );
        }
        round.commands
    }

    const fn followers_max(&self) -> usize {
        self.moves_max.saturating_mul(FOLLOWER_MOVES_FACTOR)
    }

    /// Whether no replica is moving.
    fn is_settled(&self) -> bool {
        let mut partitions = self.map.partitions.iter();
        partitions.all(|it| it.replicas.len() <= self.map.replication_factor)
    }

    /// Drops surplus replicas of fully synced partitions, preferring those in `leaving`. A leader
    /// first hands over to another replica.
    fn drop_replicas(&mut self, leaving: &BTreeMap<PartitionId, NodeId>) {
        let (mut replicas, mut leaders) = (self.replicas(), self.leaders());
        let mut dropped = 0;
        for id in (0..).map(PartitionId).take(self.map.partitions.len()) {
            let partition = &self.map.partitions[usize::from(id.0)];
            let nodes = partition.replicas.iter().copied();
            let surplus = nodes.clone().filter(|it| {
                partition.isr == partition.replicas
                    && partition.isr.len() > self.map.replicas_after_drop(*it)
            });
            // The plan of a previous controller is unknown.
            let node = surplus.max_by_key(|it| {
                let (is_drained, in_rack, load) = self.cost(partition, *it, *it, &replicas);
                let follows = partition
                    .leader
                    .is_none_or(|leader| leader.member.node != *it);
                (
                    leaving.get(&id) == Some(it),
                    is_drained,
                    in_rack,
                    follows,
                    load,
                )
            });
            let Some(node) =
                node.filter(|it| dropped < self.followers_max() && self.has_quota(*it))
            else {
                continue;
            };
            let others = nodes.filter(|it| *it != node);
            let successor = others.min_by_key(|it| leaders.per_weight(self.node(*it), 1));
            let is_leader = partition.leader.is_some_and(|it| it.member.node == node);
            if is_leader && let Some(successor) = successor {
                leaders.remove(node);
                leaders.add(successor);
                self.charge(node);
                self.push(id, MoveStep::Lead, successor);
            }
            replicas.remove(node);
            self.push(id, MoveStep::DropReplica, node);
            dropped += 1;
        }
    }

    /// Moves leaders or replicas, always from the most loaded node, and returns where each was. Each node's partitions are scanned once.
    fn spread(
        &mut self,
        step: MoveStep,
        mut load: Load,
        filter: Filter,
        moves_max: usize,
    ) -> BTreeMap<PartitionId, NodeId> {
        let mut ids: Vec<_> = self.map.partitions().map(|(id, _)| id).collect();
        if step == MoveStep::Lead {
            // The oldest first, so that a leader which this change has moved already stays.
            ids.sort_by_key(|id| {
                self.map.partitions[usize::from(id.0)]
                    .leader
                    .map(|it| it.epoch)
            });
        }
        let mut scans: BTreeMap<_, _> = self
            .map
            .nodes
            .keys()
            .map(|id| (*id, ids.iter().copied()))
            .collect();
        let mut moved = BTreeMap::new();
        while moved.len() < moves_max {
            let sources = scans.iter_mut().filter(|(id, _)| self.has_quota(**id));
            let Some((&from, scan)) =
                sources.max_by_key(|(id, _)| load.per_weight(self.node(**id), 0))
            else {
                break;
            };
            let mut allowed =
                scan.filter(|id| filter(&self.map.partitions[usize::from(id.0)], self.node(from)));
            let Some((id, to)) =
                allowed.find_map(|id| Some((id, self.target(step, id, from, &load)?)))
            else {
                scans.remove(&from);
                continue;
            };
            load.remove(from);
            load.add(to);
            moved.insert(id, from);
            self.charge(from);
            self.push(id, step, to);
        }
        moved
    }

    /// The best node for the leader or the replica that `from` has of a partition, if that is a better one.
    fn target(&self, step: MoveStep, id: PartitionId, from: NodeId, load: &Load) -> Option<NodeId> {
        let partition = self.map.partition(id).filter(|it| {
            it.replicas.contains(&from)
                && it.isr == it.replicas
                && it.replicas.len() <= self.map.replication_factor
        })?;
        if step == MoveStep::Lead {
            partition.leader.filter(|it| it.member.node == from)?;
            let costs = partition
                .isr
                .iter()
                .map(|it| (load.per_weight(self.node(*it), 1), *it));
            let (after, to) = costs.min()?;
            return (after < load.per_weight(self.node(from), 0)).then_some(to);
        }
        let free = self.map.spare_nodes(partition);
        let (after, to) = free
            .map(|to| (self.cost(partition, from, to, load), to))
            .min()?;
        (after < self.cost(partition, from, from, load)).then_some(to)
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

    fn has_quota(&self, node: NodeId) -> bool {
        self.quotas.get(&node).is_some_and(|left| *left > 0)
    }

    /// Deducts one move from a node's quota.
    fn charge(&mut self, node: NodeId) {
        self.quotas.entry(node).and_modify(|left| *left -= 1);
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
            self.commands.push(command);
        }
    }
}
