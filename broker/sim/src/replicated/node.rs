//! A node: its machine, and a model of the drivers of its shards.

mod gossip;
mod sockets;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use shard_engine::{Engine, OutboundLink, Settings};
use shard_replication::{
    Command, Endpoint, Health, NodeGeneration, PartitionId, PartitionMap, ReplicationSettings,
    Stalls, Version,
};
use store_memory::{Disk, Image};
use store_model::WallClock;
use wire_message::{Instant, ShardId};

use self::gossip::KnownPeer;
use super::action::{self, Action};
use super::consensus::Consensus;
use super::context::{CLOCK_SKEW_MS, Context, FAILOVER_TIMEOUT, PARTITIONS, SESSION_WAIT, label};
use super::defect::ReplicatedDefect;
use super::importer::{Importer, SetAside};
use super::network::{Arrival, Network, Process, Socket};
use crate::plan::IDLE_PER_MILLE;
use crate::property::check_invariants;
use crate::replicated::inbound::InboundLink;
use crate::replicated::machine::{Machine, Start};
use crate::system_clock::ShardClock;

/// What survives a crash.
#[derive(Default)]
pub(super) struct Persisted {
    /// The error of the next process's clock.
    pub(super) clock_error_ms: i64,
    disk: Disk,
    peers: Vec<Process>,
    map: Option<Arc<PartitionMap>>,
    has_lost_data: bool,
    sources: Vec<SetAside>,
}

impl Persisted {
    pub(super) fn image(&self) -> Image {
        self.disk.recovered()
    }

    /// Replaces a damaged store with what is `kept` of it, whose partitions are set aside, or with an empty one.
    pub(super) fn repair(&mut self, mut kept: Option<Image>) {
        self.sources.extend(kept.as_mut().map(SetAside::take_from));
        self.disk = Disk::holding(kept.unwrap_or_default());
        (self.map, self.has_lost_data) = (None, true);
    }
}

/// The driver of one shard.
#[derive(Default)]
pub(super) struct Shard {
    pub(super) inbox: Vec<Arrival>,
    pub(super) sockets: Vec<Socket>,
    pub(super) stalled_until: Instant,
    /// Indexed by peer number.
    outbound: Vec<OutboundLink>,
    inbound: BTreeMap<Endpoint, InboundLink>,
    /// The last link accepted from each shard.
    accepted: BTreeMap<Endpoint, u64>,
    map: Option<Arc<PartitionMap>>,
    pending_maps: VecDeque<(Instant, Arc<PartitionMap>)>,
    wake_at: Option<Instant>,
}

pub(super) struct Node {
    pub(super) process: Process,
    pub(super) machine: Machine,
    /// The simulated rule action that drains this node's share of the buffer.
    pub(super) action: Action,
    pub(super) importer: Importer,
    pub(super) shards: Vec<Shard>,
    pub(super) paused_until: Instant,
    /// The start of a pause that the shards have not noticed yet.
    paused_since: Option<Instant>,
    /// Until when the publishes of older connections wait, after a pause as long as the failover timeout.
    pub(super) holds_input_until: Instant,
    pub(super) disk_stalled_until: Instant,
    /// How long a slow store takes to complete what it has been given.
    pub(super) disk_latency: Duration,
    disk_busy_since: Option<Instant>,
    pub(super) stores_maps: bool,
    /// If so, it says so in its heartbeats, and follows no map until one has registered it.
    has_lost_data: bool,
    /// The wall clock without its steps.
    clock: WallClock,
    /// By shard.
    known_clocks: Vec<ShardClock>,
    /// Until when the controller's last reply excludes it.
    pub(super) excluded_until: Instant,
    /// Indexed by peer number.
    peers: Vec<KnownPeer>,
    pub(super) map: Option<Arc<PartitionMap>>,
    /// When it learns the latest map.
    map_due: Option<Instant>,
}

impl Node {
    pub(super) fn start(process: Process, persisted: Persisted, context: &mut Context) -> Self {
        let Process { member, shards, .. } = process;
        let (name, run) = (label(member.node), member.incarnation.0);
        context.log(format_args!(
            "n{name} starts incarnation {run} with {shards} shards"
        ));
        let settings = settings(context);
        let skew = i64::from(context.rng.between(0, CLOCK_SKEW_MS));
        let clock = WallClock::ahead_by(1_700_000_000_000 + skew + persisted.clock_error_ms);
        let known = context
            .clock_steps
            .system_clock(process.machine_index(), clock);
        let start = Start {
            disk: Some(persisted.disk),
            is_in_cluster: true,
            shards: shards.into(),
            clock: known,
            rng_seed: context.rng.number(),
        };
        let replication = ReplicationSettings {
            member,
            partitions: PARTITIONS,
            failover_timeout: FAILOVER_TIMEOUT,
            session_wait: SESSION_WAIT,
            will_grace_s: if context.injects(ReplicatedDefect::WillGraceIgnored) {
                0
            } else {
                context.will_grace_s
            },
            log_bytes_max: context.log_bytes_max,
            generation: NodeGeneration::default(),
        };
        let mut node = Self {
            process,
            machine: Machine::boot(start, settings, &replication, context.now),
            shards: (0..shards).map(|_| Shard::default()).collect(),
            paused_until: Instant::ZERO,
            paused_since: None,
            holds_input_until: Instant::ZERO,
            disk_stalled_until: Instant::ZERO,
            disk_latency: Duration::ZERO,
            disk_busy_since: None,
            stores_maps: true,
            has_lost_data: persisted.has_lost_data
                && !context.injects(ReplicatedDefect::DamageUnreported),
            clock,
            known_clocks: vec![ShardClock::new(known, context.now); shards.into()],
            excluded_until: Instant::ZERO,
            peers: Vec::new(),
            map: None,
            map_due: None,
            action: Action::default(),
            importer: Importer::new(persisted.sources),
        };
        node.machine.hook.defect = context
            .defect
            .filter(|it| *it != ReplicatedDefect::RetainedCopyLost || process.machine_index() > 0);
        node.restore_peers(&persisted.peers, context.now);
        if let Some(map) = persisted.map
            && context.rng.chance(500)
        {
            node.distribute(map, context);
        }
        node
    }

    /// Ends the process and loses unsynced writes.
    pub(super) fn crash(self) -> Persisted {
        let peers = self.known_peers();
        Persisted {
            clock_error_ms: 0,
            disk: self.machine.crash(),
            peers,
            has_lost_data: self.has_lost_data && self.map.is_none(),
            map: self.map,
            sources: self.importer.sources,
        }
    }

    /// Whether the process runs now. If it resumes, tells the shards of the pause, as their runtime does.
    pub(super) fn poll_running(&mut self, now: Instant) -> bool {
        if now < self.paused_until {
            self.paused_since.get_or_insert(now);
            return false;
        }
        if let Some(since) = self.paused_since.take() {
            if now.since(since) >= FAILOVER_TIMEOUT {
                self.holds_input_until = now + FAILOVER_TIMEOUT;
            }
            for engine in &mut self.machine.engines {
                engine.paused(now.since(since), now);
            }
        }
        true
    }

    /// Whether its store advances now.
    pub(super) fn poll_disk(&mut self, now: Instant) -> bool {
        if self.disk_latency.is_zero() {
            return now >= self.disk_stalled_until;
        }
        if self.machine.has_store_work() {
            self.disk_busy_since.get_or_insert(now);
        }
        self.disk_busy_since
            .take_if(|at| now.since(*at) >= self.disk_latency)
            .is_some()
    }

    /// Runs the control plane for one interval, sends a heartbeat, and tells the shards of the reply.
    pub(super) fn heartbeat(
        &mut self,
        consensus: &mut Consensus,
        network: &mut Network,
        context: &mut Context,
    ) {
        let (now, member) = (context.now, self.process.member);
        let unreachable = self.tick(network, context);
        if consensus.is_reachable(self.process, network, now) {
            let stalls = self.machine.engines.iter().map(Engine::stalls);
            let mut health = Health {
                stalls: stalls.fold(Stalls::default(), Stalls::longest),
                map_version: self.map.as_ref().map(|it| it.version()),
                wall_ms: self.system_clock(context).at(now).0,
                is_flapping: self.is_flapping(now),
                lossy_paths: self.lossy_paths(now),
            };
            if let Some(defect) = context.defect {
                defect.corrupt_health(&mut health, self.process.machine_index());
            }
            if health.stalls != Stalls::default() {
                context.log(format_args!(
                    "n{} reports {:?}",
                    label(member.node),
                    health.stalls
                ));
            }
            consensus.report_imports(member.node, self.importer.is_pending());
            if let Some(map) = &self.map
                && map.importing().any(|it| it == member.node)
                && self.importer.has_imported(map)
            {
                let known = self.importer.is_pending().then_some(map.version());
                consensus.propose_as_of(Command::Imported(member.node), known, context);
            }
            let reason = consensus.heartbeat(member, self.has_lost_data, unreachable, health, now);
            if let Some(reason) = reason.filter(|_| now >= self.excluded_until) {
                context.log(format_args!(
                    "n{} is excluded: {reason:?}",
                    label(member.node)
                ));
            }
            self.excluded_until = reason.map_or(Instant::ZERO, |_| now + FAILOVER_TIMEOUT);
        }
        for engine in &mut self.machine.engines {
            engine.set_excluded(now < self.excluded_until);
        }
    }

    pub(super) fn system_clock(&self, context: &Context) -> WallClock {
        let machine = self.process.machine_index();
        context.clock_steps.system_clock(machine, self.clock)
    }

    /// Whether it reads from its clients.
    pub(super) fn is_reading(&self, now: Instant) -> bool {
        now >= self.paused_until && self.shards.iter().all(|it| now >= it.stalled_until)
    }

    /// The map of the shard that holds a partition.
    pub(super) fn map_of(&self, partition: PartitionId) -> Option<&PartitionMap> {
        self.shards[partition.shard(self.shards.len()).index()]
            .map
            .as_deref()
    }

    /// The map of each shard.
    pub(super) fn maps(&self) -> impl Iterator<Item = Option<&PartitionMap>> {
        self.shards.iter().map(|it| it.map.as_deref())
    }

    /// The oldest map among its shards, if it is live in all their maps.
    pub(super) fn live_version(&self) -> Option<Version> {
        let versions = self.shards.iter().map(|shard| {
            let map = shard.map.as_ref()?;
            map.is_live(self.process.member).then(|| map.version())
        });
        versions.min().flatten()
    }

    pub(super) fn run_anti_entropy(&mut self, now: Instant) {
        for id in self.machine.shards() {
            self.machine
                .call(id, now, |engine, _, out| engine.compare_interest(out));
        }
    }

    fn distribute(&mut self, map: Arc<PartitionMap>, context: &mut Context) {
        for shard in &mut self.shards {
            shard
                .pending_maps
                .push_back((context.arrival(150, 400), Arc::clone(&map)));
        }
        self.map = Some(map);
    }

    /// Learns the latest map and hands maps to the shards. Returns whether a shard got one.
    pub(super) fn update_maps(
        &mut self,
        consensus: &Consensus,
        network: &Network,
        context: &mut Context,
    ) -> bool {
        let (now, latest) = (context.now, consensus.map());
        if self
            .map
            .as_ref()
            .is_none_or(|it| it.version() < latest.version())
            && self.stores_maps
            && (!self.has_lost_data || self.map.is_some() || latest.is_live(self.process.member))
            && consensus.is_reachable(self.process, network, now)
            && now
                >= *self
                    .map_due
                    .get_or_insert_with(|| context.arrival(200, 600))
        {
            self.map_due = None;
            self.distribute(Arc::clone(latest), context);
        }
        let mut has_changed = false;
        for (id, shard) in (0..self.process.shards).map(ShardId).zip(&mut self.shards) {
            if now >= shard.stalled_until
                && let Some((_, map)) = shard.pending_maps.pop_front_if(|(at, _)| *at <= now)
            {
                let name = label(self.process.member.node);
                context.log(format_args!("n{name} shard {id} has v{}", map.version().0));
                shard.map = Some(Arc::clone(&map));
                shard.wake_at = Some(now);
                self.machine.call(id, now, |engine, now, out| {
                    engine.set_partition_map(map, now, out);
                });
                has_changed = true;
            }
        }
        has_changed
    }

    /// Gives a turn to each shard that has work.
    pub(super) fn run_shards(
        &mut self,
        consensus: &mut Consensus,
        network: &mut Network,
        context: &mut Context,
    ) {
        let now = context.now;
        for id in (0..self.process.shards).map(ShardId) {
            let shard = &self.shards[id.index()];
            let has_work = !shard.inbox.is_empty()
                || shard.wake_at.is_some_and(|at| at <= now)
                || self.machine.needs_turn(id);
            if !has_work || now < shard.stalled_until {
                continue;
            }
            self.turn(id, network, context);
            for command in self.machine.engines[id.index()].take_proposals() {
                if consensus.is_reachable(self.process, network, now) {
                    consensus.propose(command, context);
                }
            }
        }
    }

    fn turn(&mut self, id: ShardId, network: &mut Network, context: &mut Context) {
        let now = context.now;
        self.check_wall_clock(id, context);
        for arrival in core::mem::take(&mut self.shards[id.index()].inbox) {
            self.receive(arrival, network, context);
        }
        self.machine.begin_turn(id, now);
        self.push_to_links(now);
        for link in &mut self.shards[id.index()].outbound {
            self.machine.call(id, now, |engine, now, out| {
                engine.serve_node(link, now, out);
            });
        }
        self.machine.end_turn(id, now);
        let engine = &mut self.machine.engines[id.index()];
        check_invariants(engine, context.tenancy, &mut context.findings);
        if engine.waits_for_idle() && context.rng.chance(IDLE_PER_MILLE) {
            engine.handle_idle();
        }
        self.shards[id.index()].wake_at = engine.next_timeout();
        self.push_to_links(now);
        self.flush(id, network, context);
    }

    fn check_wall_clock(&mut self, id: ShardId, context: &mut Context) {
        let mut system = self.system_clock(context);
        if context.injects(ReplicatedDefect::ClockStepMagnified) {
            let error_ms = system.ahead_ms() - self.clock.ahead_ms();
            system = WallClock::ahead_by(self.clock.ahead_ms() + 10 * error_ms);
        }
        let engine = &mut self.machine.engines[id.index()];
        if let Some(clock) = self.known_clocks[id.index()].check(system, engine, context.now) {
            let name = label(self.process.member.node);
            context.log(format_args!("n{name} shard {id} has {clock:?}"));
            context.stats.clock_jumps += 1;
            context.history.clock_jumps.push(context.now);
            self.machine.store_mut().set_clock(clock);
        }
    }

    fn push_to_links(&mut self, now: Instant) {
        for (id, peer, entry) in self.machine.take_remote_entries() {
            let shard = &mut self.shards[id.index()];
            shard.wake_at = Some(now);
            let link = &mut shard.outbound[usize::from(peer.0)];
            self.machine.call(id, now, |engine, now, _| {
                engine.push_to_node(link, entry, now)
            });
        }
    }
}

fn settings(context: &mut Context) -> Settings {
    let mut settings = Settings {
        commit: context.commit,
        ..Settings::default()
    };
    if context.has_streams {
        settings.streams = super::streams::definitions();
    }
    if let Some(defect) = context.defect {
        defect.corrupt_settings(&mut settings);
    }
    if context.has_rule {
        settings.rules = action::rules();
    }
    if context.rng.chance(300) {
        settings.mqtt.queue.spill_bytes = 200;
    }
    if context.rng.chance(200) {
        settings.store_wait_max = Duration::from_secs(2);
    }
    if let Some(scenario) = context.tenancy {
        scenario.configure(&context.history.acl, &mut settings);
    }
    settings
}
