//! The simulated cluster, its step and the phases of a run.

use core::time::Duration;

use cluster_link::NodeId;
use shard_replication::{Incarnation, Member, PartitionId};
use store_model::{Family, Operation};
use wire_client::Settings;
use wire_message::{Instant, Qos};

use super::balance::Balance;
use super::consensus::Consensus;
use super::context::{Context, EXCUSES, REPLICAS, SESSION_WAIT, label, machine_index};
use super::devices::Devices;
use super::faults::{Schedule, Trigger};
use super::fleet::Script;
use super::latency::CleanTraffic;
use super::logs::{check_store, records, replicated_state};
use super::moves::check_balanced;
use super::network::{Network, Process, Segment};
use super::node::{Node, Persisted};
use super::node_client::{Environment, NodeClient, session};
use super::oracle::Oracle;
use super::permanent::PermanentFault;
use super::roaming::Roaming;
use super::senders::Senders;
use super::streams::Streams;
use crate::client::Event;
use crate::known_fault::KnownFault;
use crate::property::{self, Excuses};
use crate::violation::{Checked, Violation, ensure};

const HEARTBEAT_MS: u64 = 100;
pub(super) const WARM_UP_MS: u64 = 700;
pub(super) const FAULTS_MS: u64 = 10_000;
const LATE_WILLS_MS: u64 = 3_000;

/// The time for which progress is checked under a permanent fault. Its first third has the full workload and random moves.
const PERMANENT_MS: u64 = 12_000;

/// The time after the faults within which service must have returned.
const RECOVERY: Duration = Duration::from_secs(12);

/// The further time within which the map must be balanced.
const BALANCING: Duration = Duration::from_secs(12);

/// A machine, with the process that it runs or will start next.
pub(super) struct Host {
    pub(super) process: Process,
    pub(super) persisted: Persisted,
    pub(super) start_at: Instant,
}

pub(super) struct World {
    pub(super) context: Context,
    pub(super) hosts: Vec<Host>,
    /// Per machine; `None` while it is down.
    pub(super) nodes: Vec<Option<Node>>,
    pub(super) network: Network,
    pub(super) consensus: Consensus,
    pub(super) fleet: Vec<Script>,
    pub(super) schedule: Schedule,
    /// Whether all replicas have been in sync since the last loss of a disk.
    pub(super) may_lose_disk: bool,
    pub(super) balance: Balance,
    pub(super) roaming: Roaming,
    pub(super) oracle: Oracle,
    senders: Senders,
    streams: Streams,
    devices: Devices,
    clean_traffic: CleanTraffic,
}

/// A node, unless that incarnation has ended.
pub(super) fn running(nodes: &mut [Option<Node>], member: Member) -> Option<&mut Node> {
    nodes[machine_index(member.node)]
        .as_mut()
        .filter(|it| it.process.member.incarnation == member.incarnation)
}

impl World {
    pub(super) fn new(mut context: Context) -> Self {
        context.stats.replicants = (context.machines - context.cores) as u64;
        let shards = if context.machines > context.cores {
            [1, 1, 1, 1, 2]
        } else {
            [1, 1, 2, 2, 3]
        };
        let numbers = (1..=9).take(context.machines);
        let members: Vec<_> = numbers
            .map(|number| Member {
                node: NodeId([number; 16]),
                incarnation: Incarnation(1000),
            })
            .collect();
        let hosts = members.iter().map(|member| Host {
            process: Process {
                member: *member,
                shards: context.rng.pick(&shards),
            },
            persisted: Persisted::default(),
            start_at: Instant::ZERO,
        });
        let mut hosts: Vec<_> = hosts.collect();
        let mut initial_size = members.len();
        let has_one_fault = context.permanent.is_some() || context.has_slow_link;
        if initial_size > REPLICAS && !has_one_fault && context.rng.chance(300) {
            initial_size -= 1;
            hosts[initial_size].start_at = context.after(1000, 6000);
            context.stats.joins += 1;
        }
        Self {
            hosts,
            nodes: members.iter().map(|_| None).collect(),
            network: Network::default(),
            consensus: Consensus::new(&members[..initial_size], members.len(), &mut context),
            fleet: Script::all(members.len(), &mut context),
            schedule: Schedule::default(),
            may_lose_disk: true,
            balance: Balance::default(),
            roaming: Roaming::new(&mut context),
            oracle: Oracle::default(),
            senders: Senders::new(&mut context),
            streams: Streams::new(&mut context),
            devices: Devices::new(&mut context),
            clean_traffic: CleanTraffic::new(&mut context),
            context,
        }
    }

    pub(super) fn run(&mut self) -> Checked {
        self.advance(WARM_UP_MS - HEARTBEAT_MS)?;
        if self.context.has_backlog {
            self.create_backlog();
        }
        self.advance(HEARTBEAT_MS)?;
        self.context.has_faults = true;
        match self.context.permanent {
            Some(fault) => self.endure(fault)?,
            None => self.advance(FAULTS_MS)?,
        }
        self.end_faults();
        self.clean_traffic.stop();
        self.devices.stop();
        self.balance.check(&self.nodes)?;
        self.check_deliveries()?;
        let deadline = self.context.now + RECOVERY;
        let first_probe = self.context.history.next_message();
        self.wait_for(deadline, Self::check_recovered)?;
        // A late command can still cause a failover, in which clean subscribers miss a round of probes.
        loop {
            self.fleet.iter_mut().for_each(Script::probe);
            self.wait_for(deadline, Self::check_recovered)?;
            let probed = self
                .fleet
                .iter()
                .try_for_each(|it| it.check_probed(&self.context.history, first_probe));
            if probed.is_ok() || self.context.now >= deadline {
                probed?;
                break;
            }
        }
        if self.context.has_streams {
            self.wait_for(deadline, |it| it.streams.check_complete(&it.nodes))?;
        }
        self.wait_for(deadline, |it| {
            it.devices.check_stopped()?;
            Devices::check_wills(&it.context.history)?;
            property::check_open_wills(&it.context.history)
        })?;
        self.check_presence()?;
        let deadline = deadline + Duration::from_millis(LATE_WILLS_MS);
        self.devices
            .end_clean_sessions(&mut self.nodes, &mut self.context);
        self.wait_for(deadline, Self::check_replicas)?;
        if self.context.rng.chance(250) {
            self.wait_for(deadline + BALANCING, |world| {
                check_balanced(world.consensus.map())?;
                world.check_replicas()
            })?;
        }
        self.await_retained()?;
        for node in self.nodes.iter().flatten() {
            check_store(node.process.member.node, node.machine.image())?;
        }
        self.balance.check(&self.nodes)?;
        self.read_retained()?;
        self.check_deliveries()?;
        // Last, because the model of the logs then includes writes whose sync has not been reported.
        self.nodes.iter().flatten().try_for_each(|it| {
            self.oracle
                .logs
                .reload(it.process.member.node, it.machine.image())
        })
    }

    /// Checks that the cluster serves its devices despite a fault, which is repaired only afterwards.
    fn endure(&mut self, fault: PermanentFault) -> Checked {
        let delay_ms = self.context.rng.between(1, 700);
        self.advance(delay_ms.into())?;
        self.inject_permanent(fault);
        self.devices.must_progress = self.context.has_healthy_majority();
        for interval in 0..PERMANENT_MS / HEARTBEAT_MS {
            self.context.has_faults = 3 * interval * HEARTBEAT_MS < PERMANENT_MS;
            self.advance(HEARTBEAT_MS)?;
        }
        if self.context.has_healthy_majority() {
            self.wait_for(self.context.now + RECOVERY, |it| {
                Devices::check_wills(&it.context.history)
            })?;
        }
        self.check_exclusions(fault)?;
        self.devices.must_progress = false;
        self.repair();
        Ok(())
    }

    /// Checks the retained status of the roaming devices, once all delegated wills are due.
    fn check_presence(&mut self) -> Checked {
        if self.roaming.is_empty() {
            return Ok(());
        }
        self.advance(LATE_WILLS_MS)?;
        self.wait_for(self.context.now + RECOVERY, |it| {
            it.roaming.check(&it.nodes, &it.context.history)
        })?;
        self.roaming.end(&mut self.nodes, &mut self.context);
        self.advance(HEARTBEAT_MS)
    }

    /// A new subscriber on each node must get all retained messages.
    fn read_retained(&mut self) -> Checked {
        let (mut readers, deadline) = (Vec::new(), self.context.now + 2 * SESSION_WAIT);
        for machine in 0..self.nodes.len() {
            let id = format!("reader{machine}");
            let mut reader = NodeClient::new(id, Settings::default(), &mut self.context);
            reader.connect(machine, session(false), &mut self.cluster());
            readers.push(reader);
        }
        loop {
            for reader in &mut readers {
                let environment = &mut self.cluster();
                let (events, has_ended) = reader.poll(environment)?;
                ensure(!has_ended, "liveness", || {
                    format!("{} is closed", reader.id)
                })?;
                if let Some(Event::Connected { .. }) = events.first() {
                    reader.subscribe(&["$retained/#"], Qos::AtMostOnce, environment);
                }
                reader.flush(environment.nodes, environment.context.now);
            }
            self.advance(HEARTBEAT_MS)?;
            let history = &self.context.history;
            let result = readers.iter().try_for_each(|reader| {
                let session = reader.session;
                let text = || Violation::new("liveness", format!("{} is not served", reader.id));
                property::check_retained(history, &history.sessions[session.ok_or_else(text)?.0])
            });
            if result.is_ok() || self.context.now >= deadline {
                return result;
            }
        }
    }

    /// Checks that no client has got a wrong delivery so far.
    pub(super) fn check_deliveries(&mut self) -> Checked {
        let excuses = Excuses {
            clock_error: self.context.clock_skew(),
            ..EXCUSES
        };
        let Context {
            history, findings, ..
        } = &mut self.context;
        findings.record(
            KnownFault::CatchUpReordersAfterClockJump,
            property::check_across_clock_jumps(history, excuses),
        );
        property::check_deliveries(history, excuses)?;
        property::check_order(history, excuses)
    }

    /// Runs the periodic anti-entropy once, after which all nodes must have all retained messages.
    fn await_retained(&mut self) -> Checked {
        for node in self.nodes.iter_mut().flatten() {
            node.run_anti_entropy(self.context.now);
        }
        self.wait_for(self.context.now + RECOVERY, |world| {
            let (mut nodes, retained) = (world.nodes.iter().flatten(), &world.oracle.retained);
            let history = &world.context.history;
            nodes.try_for_each(|it| {
                retained.check(it.process.member.node, it.machine.image(), history)
            })
        })
    }

    fn wait_for(&mut self, deadline: Instant, check: fn(&Self) -> Checked) -> Checked {
        loop {
            self.advance(HEARTBEAT_MS)?;
            let result = check(self);
            if result.is_ok() || self.context.now >= deadline {
                return result;
            }
        }
    }

    fn advance(&mut self, milliseconds: u64) -> Checked {
        for _ in 0..milliseconds {
            self.step_cluster()?;
            self.run_clients()?;
            if self.context.has_faults && self.context.permanent.is_none() {
                self.inject_fault();
            }
            for script in &mut self.fleet {
                script.flush(&mut self.nodes, self.context.now);
            }
        }
        Ok(())
    }

    /// Advances everything but the clients and the faults by a millisecond.
    pub(super) fn step_cluster(&mut self) -> Checked {
        self.context.now = self.context.now + Duration::from_millis(1);
        self.start_nodes()?;
        self.deliver();
        if self.context.now.as_millis().is_multiple_of(HEARTBEAT_MS) {
            self.consensus.tick(&self.network, &mut self.context);
            self.may_lose_disk |= self.consensus.is_fully_replicated();
        }
        if let Some(leader) = self.consensus.commit(&self.network, &mut self.context)? {
            self.schedule.observe(Trigger::Appointment, leader);
        }
        self.run_nodes()?;
        self.run_imports();
        Ok(())
    }

    fn start_nodes(&mut self) -> Checked {
        let now = self.context.now;
        self.network.responsive.clear();
        for (host, slot) in self.hosts.iter_mut().zip(&mut self.nodes) {
            if slot.is_none() && now >= host.start_at {
                let node = Node::start(
                    host.process,
                    core::mem::take(&mut host.persisted),
                    &mut self.context,
                );
                self.oracle
                    .logs
                    .reload(host.process.member.node, node.machine.image())?;
                self.oracle
                    .retained
                    .reload(host.process.member.node, node.machine.image());
                *slot = Some(node);
            }
            if slot.as_mut().is_some_and(|it| it.poll_running(now)) {
                self.network.responsive.push(host.process);
            }
        }
        Ok(())
    }

    fn deliver(&mut self) {
        for (mut socket, segment) in self.network.step(self.context.now) {
            let (process, shard) = socket.local;
            let Some(node) = &mut self.nodes[process.machine_index()] else {
                continue;
            };
            if node.process == process {
                node.shards[shard.index()].inbox.push((socket, segment));
            } else if !matches!(segment, Segment::Close) {
                self.network
                    .send(&mut socket, Segment::Close, &mut self.context);
            }
        }
    }

    fn run_nodes(&mut self) -> Checked {
        let Self {
            context,
            nodes,
            network,
            consensus,
            oracle,
            schedule,
            ..
        } = self;
        let now = context.now;
        for node in nodes
            .iter_mut()
            .flatten()
            .filter(|it| now >= it.paused_until)
        {
            let member = node.process.member;
            if node.poll_disk(now) {
                step_store(node, oracle, consensus, schedule, context)?;
            }
            if node.update_maps(consensus, network, context)
                && let Some(version) = node.live_version()
            {
                oracle.live_versions.insert(member.node, version);
            }
            let phase = 17 * u64::from(label(member.node));
            if (now.as_millis() + phase).is_multiple_of(HEARTBEAT_MS) {
                node.heartbeat(consensus, network, context);
            }
            node.run_shards(consensus, network, context);
            node.action.step(&mut node.machine, oracle, context);
        }
        Ok(())
    }

    fn run_clients(&mut self) -> Checked {
        let changed = self
            .schedule
            .changed
            .take()
            .filter(|_| self.context.has_faults);
        let environment = &mut Environment {
            nodes: &mut self.nodes,
            network: &self.network,
            consensus: &self.consensus,
            oracle: &mut self.oracle,
            schedule: &mut self.schedule,
            context: &mut self.context,
        };
        for script in &mut self.fleet {
            script.step(environment)?;
            if let Some(filter) = changed
                && environment.context.rng.chance(350)
            {
                script.publish_to(filter, environment);
            }
        }
        self.streams.step(environment)?;
        self.devices.step(environment)?;
        self.roaming.step(environment)?;
        self.senders.step(environment)?;
        self.clean_traffic.step(environment)
    }

    /// The cluster, for a script that is not one of the world's own.
    pub(super) fn cluster(&mut self) -> Environment<'_> {
        Environment {
            nodes: &mut self.nodes,
            network: &self.network,
            consensus: &self.consensus,
            oracle: &mut self.oracle,
            schedule: &mut self.schedule,
            context: &mut self.context,
        }
    }

    /// Checks that all nodes are connected and live, that all imports have ended, and that all replicas are in sync.
    pub(super) fn check_rejoined(&self) -> Checked {
        let version = self.consensus.map().version();
        for node in self.nodes.iter().flatten() {
            let is_connected = self
                .hosts
                .iter()
                .all(|it| it.process == node.process || node.is_connected(it.process));
            ensure(
                is_connected && node.live_version() == Some(version),
                "liveness",
                || format!("n{} has not rejoined", label(node.process.member.node)),
            )?;
            ensure(node.importer.sources.is_empty(), "liveness", || {
                format!(
                    "the import of n{} does not end",
                    label(node.process.member.node)
                )
            })?;
        }
        ensure(self.consensus.is_fully_replicated(), "liveness", || {
            "a partition stays under-replicated".to_owned()
        })
    }

    fn check_recovered(&self) -> Checked {
        self.check_rejoined()?;
        self.fleet.iter().try_for_each(Script::check_served)?;
        self.oracle.check_delivered(&self.context.history)
    }

    fn check_replicas(&self) -> Checked {
        self.check_recovered()?;
        if self.context.has_rule {
            self.oracle.check_target(&self.context.history)?;
        }
        for node in self.nodes.iter().flatten() {
            node.action.check_drained(&node.machine)?;
        }
        for (id, partition) in self.consensus.map().partitions() {
            let is_on_cores = partition
                .replicas
                .iter()
                .all(|it| machine_index(*it) < self.context.cores);
            ensure(is_on_cores, "replicas", || {
                format!("p{} has a replica on a replicant", id.0)
            })?;
            let nodes = partition
                .isr
                .iter()
                .filter_map(|it| self.nodes[machine_index(*it)].as_ref());
            let mut images = nodes.map(|it| it.machine.image());
            let copies: Vec<_> = images.clone().map(|it| replicated_state(it, id)).collect();
            ensure(copies.iter().all(|it| *it == copies[0]), "replicas", || {
                format!("the in-sync replicas of p{} hold different records", id.0)
            })?;
            let is_drained = images.all(|it| records(it, Family::Outbox, id).next().is_none());
            ensure(is_drained, "liveness", || {
                format!("the outbox of p{} does not drain", id.0)
            })?;
        }
        Ok(())
    }
}

/// Advances a node's store, and checks what it has synced.
fn step_store(
    node: &mut Node,
    oracle: &mut Oracle,
    consensus: &Consensus,
    schedule: &mut Schedule,
    context: &mut Context,
) -> Checked {
    let Oracle { logs, retained, .. } = oracle;
    let id = node.process.member.node;
    let (name, mut wiped) = (label(id), Vec::new());
    for operation in node.machine.step_store(!node.disk_latency.is_zero()) {
        if let Operation::BeginSnapshot { partition } = operation {
            context.log(format_args!("n{name} p{partition} begins a snapshot"));
            wiped.push(partition);
        } else if let Operation::FinishSnapshot {
            partition, index, ..
        } = operation
        {
            context.log(format_args!("n{name} p{partition} has snapshot {index}"));
            context.stats.snapshots += 1;
        } else if let Operation::WriteLog(write) = &operation {
            context.stats.pooled += write.entries.iter().flat_map(|it| &it.bodies).count() as u64;
        } else if let Operation::PutReplica { message, .. } = &operation {
            retained.synced(id, message.payload());
        } else if let Operation::ClearPartition { partition } = operation {
            let mut states = consensus
                .maps
                .iter()
                .filter_map(|it| it.partition(PartitionId(partition)));
            let is_in_sync = states
                .clone()
                .next_back()
                .is_some_and(|it| it.isr.contains(&id));
            ensure(!is_in_sync, "replicas", || {
                format!("n{name} p{partition}: an in-sync replica is cleared")
            })?;
            if states.any(|it| it.dropped.contains(&id)) {
                context.log(format_args!("n{name} p{partition} is cleared"));
                context.stats.cleared += 1;
                logs.clear(id, partition);
                continue;
            }
        }
        logs.synced(id, operation)?;
    }
    for partition in wiped {
        let state = consensus
            .map()
            .partition(PartitionId(partition))
            .expect("the map has all partitions");
        ensure(!state.isr.contains(&id), "replicas", || {
            format!("n{name} p{partition}: an in-sync replica is wiped")
        })?;
        let is_partial = logs.is_incomplete(id, partition);
        context.stats.partial_snapshots += u64::from(is_partial);
        let leader = state.leader.map_or(id, |it| it.member.node);
        schedule.observe_snapshot([id, leader], is_partial, context);
    }
    Ok(())
}
