//! A model of Raft: one sequence of maps, which grows only while a leader reaches a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_link::{FeatureLevel, NodeId};
use shard_replication::{
    Balancer, Command, Controller, Exclusion, Health, Heartbeat, Member, PartitionMap,
    Registration, Version,
};
use wire_message::Instant;

use super::context::{
    AFTERMATH, Context, FAILOVER_TIMEOUT, PARTITIONS, REPLICAS, VOTERS_MAX, label, machine_index,
};
use super::defect::ReplicatedDefect;
use super::moves::{random_move, random_suspension};
use super::network::{Network, Process};
use crate::violation::{Checked, Violation, ensure};

pub(super) struct Consensus {
    /// Every version, in order.
    pub(super) maps: Vec<Arc<PartitionMap>>,
    /// Per machine: until when it is cut off from consensus only.
    pub(super) cut_until: Vec<Instant>,
    /// Nodes whose disk is lost, and when the operator starts to remove each.
    pub(super) lost: BTreeMap<NodeId, Instant>,
    /// The first process of a node after each damage to its store.
    pub(super) damaged: Vec<Member>,
    cores: usize,
    leader: Option<(Process, Controller)>,
    /// The nodes that have told this leader of sessions to import. A new one knows none, as after a restart.
    importers: BTreeSet<NodeId>,
    balancer: Balancer,
    /// The chance of a random move per heartbeat interval, during faults.
    moves_per_mille: u32,
    /// Until when the controller resumes nothing, as if replicas were catching up.
    suspended_until: Instant,
    /// Each with its arrival, and the version after which a loss of entries voids it.
    proposals: Vec<(Instant, Command, Option<Version>)>,
}

/// A replicant has no weight.
fn registration(member: Member, cores: usize) -> Registration {
    Registration {
        member,
        rack: String::new(),
        weight: u16::from(machine_index(member.node) < cores),
        lost_data: false,
        min_version: Version(0),
        shards: None,
    }
}

impl Consensus {
    pub(super) fn new(initial_members: &[Member], machines: usize, context: &mut Context) -> Self {
        let map = PartitionMap::new(
            PARTITIONS,
            REPLICAS,
            initial_members
                .iter()
                .map(|it| registration(*it, context.cores)),
        );
        let mut map = map.expect("the sizes are valid");
        log_map(&map, None, context);
        map.raise_level(FeatureLevel::LATEST);
        Self {
            maps: vec![Arc::new(map)],
            cut_until: vec![Instant::ZERO; machines],
            lost: BTreeMap::new(),
            damaged: Vec::new(),
            cores: context.cores,
            leader: None,
            importers: BTreeSet::new(),
            balancer: Balancer::new(FAILOVER_TIMEOUT),
            moves_per_mille: context.rng.pick(&[0, 60, 250]),
            suspended_until: Instant::ZERO,
            proposals: Vec::new(),
        }
    }

    pub(super) fn map(&self) -> &Arc<PartitionMap> {
        self.maps.last().expect("there is a first map")
    }

    /// Whether every partition has all its replicas in sync, on disks that exist.
    pub(super) fn is_fully_replicated(&self) -> bool {
        let is_declared = |it: &Member| {
            let registered = self.map().registration(it.node);
            registered.is_none_or(|known| known.member.incarnation >= it.incarnation)
        };
        self.damaged.iter().all(is_declared)
            && self.map().partitions().all(|(_, it)| {
                it.isr.len() >= REPLICAS
                    && it.isr == it.replicas
                    && !it.isr.iter().any(|node| self.lost.contains_key(node))
            })
    }

    fn can_reach(&self, from: Process, to: Process, network: &Network, now: Instant) -> bool {
        now >= self.cut_until[from.machine_index()].max(self.cut_until[to.machine_index()])
            && network.reaches(from, to)
    }

    /// The voters that run.
    fn voters(&self, network: &Network) -> impl Iterator<Item = Process> {
        let responsive = network.responsive.iter().copied();
        responsive.filter(|it| it.machine_index() < self.cores.min(VOTERS_MAX))
    }

    fn has_majority(&self, leader: Process, network: &Network, now: Instant) -> bool {
        let voters = self
            .voters(network)
            .filter(|it| self.can_reach(*it, leader, network, now));
        voters.count() * 2 > self.cores.min(VOTERS_MAX)
    }

    pub(super) fn is_reachable(&self, from: Process, network: &Network, now: Instant) -> bool {
        self.leader
            .as_ref()
            .is_some_and(|(leader, _)| self.can_reach(from, *leader, network, now))
    }

    fn can_commit(&self, network: &Network, now: Instant) -> bool {
        self.leader
            .as_ref()
            .is_some_and(|(leader, _)| self.has_majority(*leader, network, now))
    }

    pub(super) fn propose(&mut self, command: Command, context: &mut Context) {
        self.propose_as_of(command, None, context);
    }

    pub(super) fn propose_as_of(
        &mut self,
        command: Command,
        known: Option<Version>,
        context: &mut Context,
    ) {
        if !(context.has_faults && context.rng.chance(100)) {
            self.proposals
                .push((context.arrival(100, 1000), command, known));
        }
    }

    pub(super) fn report_imports(&mut self, node: NodeId, is_pending: bool) {
        if is_pending {
            self.importers.insert(node);
        } else {
            self.importers.remove(&node);
        }
    }

    /// Returns why the node is excluded, once the map says so.
    pub(super) fn heartbeat(
        &mut self,
        member: Member,
        lost_data: bool,
        unreachable: BTreeSet<NodeId>,
        health: Health,
        now: Instant,
    ) -> Option<Exclusion> {
        let is_failed = self.map().live_node(member.node).is_none();
        let (_, controller) = self.leader.as_mut()?;
        let heartbeat = Heartbeat {
            registration: Registration {
                lost_data,
                ..registration(member, self.cores)
            },
            store_failed: false,
            stopping: false,
            release_rate: 0,
            unreachable,
            health,
        };
        controller.handle_heartbeat(heartbeat, now);
        controller
            .exclusions()
            .get(&member.node)
            .copied()
            .filter(|_| is_failed)
    }

    /// Runs elections, the controller and the operator, once per heartbeat interval.
    pub(super) fn tick(&mut self, network: &Network, context: &mut Context) {
        let now = context.now;
        let voters: Vec<_> = self.voters(network).collect();
        if !self.can_commit(network, now) && !voters.is_empty() {
            let candidate = context.rng.pick(&voters);
            self.leader = None;
            self.importers.clear();
            self.balancer = Balancer::new(FAILOVER_TIMEOUT);
            if self.has_majority(candidate, network, now) {
                context.log(format_args!(
                    "n{} is the controller",
                    label(candidate.member.node)
                ));
                self.leader = Some((candidate, Controller::new(FAILOVER_TIMEOUT, now)));
            }
        }
        let map = Arc::clone(self.map());
        let Some((_, controller)) = &mut self.leader else {
            return;
        };
        let due = self.lost.iter().filter(|(_, at)| **at <= now);
        let mut commands: Vec<_> = due.map(|(node, _)| Command::Remove(*node)).collect();
        controller.reconcile(&map, now, &mut commands);
        self.balancer.balance(&map, now, &mut commands);
        if context.has_faults && context.rng.chance(self.moves_per_mille) {
            commands.extend(random_move(&map, context));
        }
        if context.has_faults && context.permanent.is_none() {
            commands.retain(|it| now >= self.suspended_until || !matches!(it, Command::Suspend(_)));
            if context.rng.chance(self.moves_per_mille.min(25)) {
                self.suspended_until = context.after(100, 2500);
                commands.push(random_suspension(context));
            }
        }
        for command in commands {
            self.propose(command, context);
        }
    }

    /// Applies the commands that are due. Returns a newly appointed leader, if any.
    pub(super) fn commit(
        &mut self,
        network: &Network,
        context: &mut Context,
    ) -> Result<Option<NodeId>, Violation> {
        let (now, mut appointed) = (context.now, None);
        while let Some(index) = self.proposals.iter().position(|(at, ..)| *at <= now) {
            let (_, command, known) = self.proposals.remove(index);
            if known.is_some_and(|it| it < self.map().last_loss()) {
                continue;
            }
            let is_move = matches!(command, Command::Move(_));
            let is_suspension = matches!(command, Command::Suspend(_));
            let mut map = PartitionMap::clone(self.map());
            if !self.can_commit(network, now) || map.apply(command).is_err() {
                continue;
            }
            if !context.injects(ReplicatedDefect::ImportsNotAwaited) {
                map.await_lost_sessions(self.map(), &self.importers);
            }
            log_map(&map, Some(self.map().as_ref()), context);
            check_failures(&map, self.map(), context)?;
            for leader in map.partitions().filter_map(|(_, it)| it.leader) {
                if leader.epoch == map.version().as_epoch() {
                    context.stats.failovers += u64::from(!is_move && !is_suspension);
                    context.stats.suspensions += u64::from(is_suspension);
                    context.stats.leaderless_suspensions += u64::from(
                        is_suspension && map.partitions().any(|(_, it)| it.leader.is_none()),
                    );
                    context.stats.moves += u64::from(is_move);
                    appointed = Some(leader.member.node);
                }
            }
            self.maps.push(Arc::new(map));
        }
        Ok(appointed)
    }
}

/// Checks that an injected fault explains each node that a map marks as failed. Other properties promise less for such a node.
fn check_failures(map: &PartitionMap, previous: &PartitionMap, context: &Context) -> Checked {
    let live = previous.live_nodes().map(|it| it.member);
    live.filter(|it| !map.is_live(*it)).try_for_each(|member| {
        // A permanent fault has a stricter check of its own.
        let is_explained =
            context.permanent.is_some() || context.now.since(context.disturbed_until) <= AFTERMATH;
        ensure(is_explained, "exclusion", || {
            format!("n{} was failed without a fault", label(member.node))
        })
    })
}

fn log_map(map: &PartitionMap, previous: Option<&PartitionMap>, context: &mut Context) {
    let version = map.version().0;
    if map.epoch() == map.version().as_epoch() {
        let members = map.live_nodes().map(|it| it.member);
        let live: Vec<_> = members
            .map(|it| (label(it.node), it.incarnation.0))
            .collect();
        let suspended = map.suspended();
        context.log(format_args!(
            "map v{version} new epoch, live {live:?}, suspended {suspended:?}"
        ));
    }
    if previous.is_some_and(|it| !it.importing().eq(map.importing())) {
        let awaited: Vec<_> = map.importing().map(label).collect();
        context.log(format_args!("map v{version} awaits imports of {awaited:?}"));
    }
    if map.last_loss() == map.version() {
        context.log(format_args!("map v{version} has lost entries"));
    }
    for (id, partition) in map.partitions() {
        if previous.and_then(|it| it.partition(id)) != Some(partition) {
            let all: Vec<_> = partition.replicas.iter().copied().map(label).collect();
            let isr: Vec<_> = partition.isr.iter().copied().map(label).collect();
            let leader = partition
                .leader
                .map(|it| (label(it.member.node), it.epoch.0));
            context.log(format_args!(
                "map v{version} p{} leader and epoch {leader:?} isr {isr:?} of {all:?}",
                id.0
            ));
        }
    }
}
