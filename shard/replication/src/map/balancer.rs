//! Moves replicas and leaders to their targets, a few at a time.
//!
//! The targets are computed once for each change of the nodes, and a leader moves only to its target, so it moves at most once.

use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::NodeId;
use wire_message::Instant;

use super::layout::{Assignment, Planner};
use super::{Command, Move, MoveStep, Partition, PartitionId, PartitionMap, Registration, Version};
use crate::limits::{FOLLOWER_MOVES_FACTOR, MOVES_PER_ROUND_MAX};

/// The failover timeouts for which the nodes must be unchanged before the periodic rounds begin.
const STABLE_TIMEOUTS: u32 = 3;

/// How many moves may be taken from each node.
type Quotas = BTreeMap<NodeId, u16>;

/// Plans moves while no failed node has replicas. It runs beside the controller.
#[derive(Debug)]
pub struct Balancer {
    failover_timeout: Duration,
    nodes: Vec<Registration>,
    next_round: Instant,
    plan: Option<Plan>,
    /// The last version that had nothing to move.
    settled: Option<Version>,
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
            plan: None,
            settled: None,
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
            out.extend(self.round(map, &mut quotas, MOVES_PER_ROUND_MAX));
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
            let commands = self.round(map, &mut rates, usize::MAX);
            self.quotas = rates;
            self.exhausted = input.filter(|_| commands.is_empty());
            out.extend(commands);
        }
    }

    fn round(
        &mut self,
        map: &PartitionMap,
        quotas: &mut Quotas,
        leaders_max: usize,
    ) -> Vec<Command> {
        if quotas.is_empty() || self.settled == Some(map.version) {
            return Vec::new();
        }
        // Even short of the targets: nothing may move once the cluster has reported that it is balanced.
        if !map.has_moves() {
            (self.plan, self.settled) = (None, Some(map.version));
            return Vec::new();
        }
        self.plan.take_if(|it| !it.applies_to(map));
        let plan = self.plan.get_or_insert_with(|| Plan::new(map));
        let mut round = Round {
            map: map.clone(),
            quotas,
            commands: Vec::new(),
        };
        round.run(&plan.targets, leaders_max);
        round.commands
    }
}

impl PartitionMap {
    /// Whether the balancer has a leader or a replica to move.
    #[must_use]
    pub fn has_moves(&self) -> bool {
        !self.has_failed_replica() && !Planner::new(self).is_balanced()
    }

    /// Whether a node has more leaders or replicas than its share. One more is tolerated, because the
    /// balancer may have given it the remainder of a division.
    #[must_use]
    pub fn exceeds_share(&self, node: NodeId) -> bool {
        if !self.has_moves() {
            return false;
        }
        let Plan {
            origins, targets, ..
        } = Plan::new(self);
        let led = |all: &[Assignment]| all.iter().filter(|it| it.leader == Some(node)).count();
        let held = |all: &[Assignment]| all.iter().filter(|it| it.replicas.contains(&node)).count();
        led(&origins) > led(&targets) + 1 || held(&origins) > held(&targets) + 1
    }

    fn has_failed_replica(&self) -> bool {
        self.failed_nodes()
            .any(|id| self.partitions.iter().any(|it| it.replicas.contains(&id)))
    }
}

/// Where each partition was after a change of the nodes, and where it goes.
#[derive(Debug)]
struct Plan {
    nodes: Vec<Registration>,
    origins: Vec<Assignment>,
    targets: Vec<Assignment>,
}

impl Plan {
    fn new(map: &PartitionMap) -> Self {
        Self {
            nodes: map.live_nodes().cloned().collect(),
            origins: map.partitions.iter().map(Assignment::of).collect(),
            targets: Planner::new(map).targets(),
        }
    }

    /// Whether the nodes are the same, and no failover or other controller has taken a partition elsewhere.
    fn applies_to(&self, map: &PartitionMap) -> bool {
        let ends = self.origins.iter().zip(&self.targets);
        map.live_nodes().eq(&self.nodes)
            && ends
                .zip(&map.partitions)
                .all(|((origin, target), partition)| {
                    let mut added = partition.replicas.difference(&origin.replicas);
                    let leader = partition.leader.map(|it| it.member.node);
                    added.all(|it| target.replicas.contains(it))
                        && [origin.leader, target.leader].contains(&leader)
                })
    }
}

/// The commands of a round, and the map after them.
struct Round<'a> {
    map: PartitionMap,
    quotas: &'a mut Quotas,
    commands: Vec<Command>,
}

impl Round<'_> {
    /// Takes the next steps in the partitions whose replicas are all in sync.
    fn run(&mut self, targets: &[Assignment], leaders_max: usize) {
        let mut pending: Vec<_> = (0..).map(PartitionId).zip(targets).collect();
        pending.retain(|(id, _)| self.partition(*id).isr == self.partition(*id).replicas);
        // Drained leaders first, then the replicas that other leaders wait for.
        pending.sort_by_cached_key(|(id, target)| {
            let leader = self.leader(*id);
            (
                leader.is_some_and(|it| self.node(it).weight > 0),
                leader == target.leader,
            )
        });
        let followers_max = leaders_max.saturating_mul(FOLLOWER_MOVES_FACTOR);
        let is_copying = self
            .map
            .partitions
            .iter()
            .any(|it| it.replicas.len() > self.map.replication_factor && it.isr != it.replicas);
        for (step, limit) in [
            (MoveStep::Lead, leaders_max),
            (MoveStep::DropReplica, followers_max),
            (
                MoveStep::AddReplica,
                if is_copying { 0 } else { followers_max },
            ),
        ] {
            let end = self.commands.len().saturating_add(limit);
            for &(id, target) in &pending {
                if self.commands.len() == end {
                    break;
                }
                let node = match step {
                    MoveStep::Lead => self.next_leader(id, target),
                    MoveStep::DropReplica => self.surplus_follower(id, target),
                    MoveStep::AddReplica => self.next_replica(id, target),
                };
                if let Some(node) = node {
                    self.push(id, step, node);
                }
            }
        }
    }

    /// The target's leader, once it is in sync. The present one is charged.
    fn next_leader(&mut self, id: PartitionId, target: &Assignment) -> Option<NodeId> {
        let (from, to) = (self.leader(id)?, target.leader?);
        (from != to && self.partition(id).isr.contains(&to) && self.charge(from)).then_some(to)
    }

    /// A follower that has been replaced: a drained one, or else one in the most used rack.
    fn surplus_follower(&self, id: PartitionId, target: &Assignment) -> Option<NodeId> {
        let replicas = &self.partition(id).replicas;
        let surplus = replicas.difference(&target.replicas).copied().filter(|it| {
            Some(*it) != self.leader(id) && replicas.len() > self.map.replicas_after_drop(*it)
        });
        surplus.max_by_key(|it| {
            let node = self.node(*it);
            let in_rack = replicas
                .iter()
                .filter(|other| self.node(**other).rack == node.rack);
            (node.weight == 0, in_rack.count())
        })
    }

    /// A missing replica, first that of the target's leader. A node that waits for it is charged.
    fn next_replica(&mut self, id: PartitionId, target: &Assignment) -> Option<NodeId> {
        let (partition, leader) = (self.partition(id), self.leader(id));
        let missing = target.replicas.difference(&partition.replicas).copied();
        let node = missing.min_by_key(|it| Some(*it) != target.leader)?;
        let will_lead = Some(node) == target.leader;
        // A dropped replica returns in a new leader epoch, which the leader's move begins anyway.
        let awaits_epoch =
            partition.dropped.contains(&node) && !will_lead && leader != target.leader;
        if awaits_epoch || partition.replicas.len() > self.map.replication_factor {
            return None;
        }
        let leaving = partition.replicas.difference(&target.replicas).copied();
        let mut waiting = leaving.chain(leader.filter(|_| will_lead));
        let source = waiting.find(|it| self.quotas.get(it).is_some_and(|left| *left > 0))?;
        self.charge(source).then_some(node)
    }

    fn partition(&self, id: PartitionId) -> &Partition {
        &self.map.partitions[usize::from(id.0)]
    }

    fn leader(&self, id: PartitionId) -> Option<NodeId> {
        self.partition(id).leader.map(|it| it.member.node)
    }

    fn node(&self, id: NodeId) -> &Registration {
        &self.map.nodes[&id].registration
    }

    /// Deducts one move from a node's quota, unless that is used up.
    fn charge(&mut self, node: NodeId) -> bool {
        let left = self.quotas.get_mut(&node).filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    }

    fn push(&mut self, partition: PartitionId, step: MoveStep, node: NodeId) {
        let command = Command::Move(Move {
            partition,
            revision: self.partition(partition).revision,
            step,
            node,
        });
        if self.map.apply(command.clone()).is_ok() {
            self.commands.push(command);
        }
    }
}
