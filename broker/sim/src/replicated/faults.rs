//! Injects faults, preferably at the instants at which an invariant matters.

use cluster_link::NodeId;
use wire_message::Instant;

use super::context::{Context, VOTERS_MAX, label, machine_index, successor};
use super::defect::ReplicatedDefect;
use super::network::{Role, Segment};
use super::node::Persisted;
use super::world::World;

/// An event that the next fault waits for. The fault hits the node concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    /// The controller appoints a partition leader.
    Appointment,
    Connack,
    Delivery,
    Puback,
    Pubrec,
    Pubrel,
    Qos2Publish,
    Suback,
    Subscribe,
    Unsubscribe,
}

const TRIGGERS: [Trigger; 8] = [
    Trigger::Appointment,
    Trigger::Connack,
    Trigger::Delivery,
    Trigger::Puback,
    Trigger::Suback,
    Trigger::Subscribe,
    Trigger::Unsubscribe,
    Trigger::Unsubscribe,
];

const QOS2_TRIGGERS: [Trigger; 4] = [
    Trigger::Pubrec,
    Trigger::Pubrel,
    Trigger::Qos2Publish,
    Trigger::Qos2Publish,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A network partition between two nodes.
    BrokenPair,
    /// A node loses only its consensus traffic.
    ConsensusCut,
    Crash,
    /// A store loses a range of keys. Its node deletes it, or keeps it as it does when its peers do not reply.
    Damage,
    DiskLoss,
    Isolation,
    Pause,
    PowerLoss,
    QuickRestart,
    /// A random subset of a node's connections to other nodes is closed.
    Reset,
    SlowSockets(Role),
    /// Two nodes are partitioned from the rest.
    Split,
    StalledDisk,
    StalledShard,
}

/// The faults and their weights.
const FAULTS: [(Fault, usize); 15] = [
    (Fault::BrokenPair, 2),
    (Fault::ConsensusCut, 4),
    (Fault::Crash, 2),
    (Fault::Damage, 3),
    (Fault::DiskLoss, 3),
    (Fault::Isolation, 4),
    (Fault::Pause, 2),
    (Fault::PowerLoss, 1),
    (Fault::QuickRestart, 4),
    (Fault::Reset, 2),
    (Fault::SlowSockets(Role::Channel), 2),
    (Fault::SlowSockets(Role::Outbound), 3),
    (Fault::Split, 1),
    (Fault::StalledDisk, 3),
    (Fault::StalledShard, 2),
];

/// When and where the next fault happens.
#[derive(Default)]
pub(super) struct Schedule {
    /// The filter that changed as a fault began. Publishers prefer its topics.
    pub(super) focus: Option<&'static str>,
    /// A filter that has just been subscribed or unsubscribed.
    pub(super) changed: Option<&'static str>,
    due: Instant,
    trigger: Option<Trigger>,
    target: Option<usize>,
}

impl Schedule {
    /// Schedules the next fault for now and on `node`, if `event` is its trigger.
    pub(super) fn observe(&mut self, event: Trigger, node: NodeId) {
        if self.trigger == Some(event) {
            (self.due, self.target) = (Instant::ZERO, Some(machine_index(node)));
        }
    }

    /// Like [`Self::observe`], but the fault hits at some step of the work that the event starts.
    pub(super) fn observe_start(&mut self, event: Trigger, node: NodeId, context: &mut Context) {
        if self.trigger == Some(event) && self.target.is_none() {
            (self.due, self.target) = (context.after(1, 20), Some(machine_index(node)));
        }
    }

    /// In a run with tenants, a command that reaches its device stands for every trigger.
    pub(super) fn observe_command(&mut self, leader: NodeId, context: &mut Context) {
        if let Some(trigger) = self.trigger {
            self.observe_start(trigger, leader, context);
        }
    }

    /// Sometimes lets the next fault hit a snapshot's follower or leader, before the first chunk is
    /// acknowledged. Snapshots are too rare to wait for.
    pub(super) fn observe_snapshot(
        &mut self,
        [follower, leader]: [NodeId; 2],
        is_partial: bool,
        context: &mut Context,
    ) {
        if context.rng.chance(if is_partial { 600 } else { 50 }) {
            let node = context.rng.pick(&[follower, follower, leader]);
            (self.due, self.target) = (Instant::ZERO, Some(machine_index(node)));
        }
    }

    pub(super) fn filter_changed(&mut self, filter: &'static str) {
        self.changed = Some(filter);
        if self.due == Instant::ZERO {
            self.focus = Some(filter);
        }
    }

    pub(super) const fn awaits_subscriber(&self) -> bool {
        matches!(
            self.trigger,
            Some(Trigger::Suback | Trigger::Subscribe | Trigger::Unsubscribe)
        )
    }

    /// The machine that a fault hits now, if any.
    fn poll(&mut self, machines: usize, context: &mut Context) -> Option<usize> {
        if context.now < self.due {
            return None;
        }
        if self.trigger.take().is_none() && self.target.is_none() && context.rng.chance(800) {
            let mut triggers = TRIGGERS.to_vec();
            if context.has_qos2() {
                triggers.extend(QOS2_TRIGGERS);
            }
            self.trigger = Some(context.rng.pick(&triggers));
            self.due = context.after(500, 1000);
            return None;
        }
        let target = self.target.take().unwrap_or(context.rng.below(machines));
        self.due = match context.rng.below(5) {
            0 => {
                // A second fault on the same node loses the work that the first has delayed.
                self.target = Some(target);
                context.after(5, 500)
            }
            1 => context.after(1, 1200),
            _ => context.after(1000, 3000),
        };
        Some(target)
    }
}

impl World {
    pub(super) fn inject_fault(&mut self) {
        self.step_clock();
        let (machines, context) = (self.nodes.len(), &mut self.context);
        let Some(target) = self.schedule.poll(machines, context) else {
            return;
        };
        if context.loses_zones && self.lose_zone(target) {
            return;
        }
        let context = &mut self.context;
        let faults = FAULTS
            .into_iter()
            .flat_map(|(fault, weight)| core::iter::repeat_n(fault, weight));
        let possible = faults
            .filter(|it| self.may_lose_disk || !matches!(it, Fault::Damage | Fault::DiskLoss));
        let mut fault = context.rng.pick(&possible.collect::<Vec<_>>());
        // This defect matters only if the damaged node cannot leave an ISR, because another has left it before.
        if context.injects(ReplicatedDefect::DamageUnreported)
            && self.may_lose_disk
            && !self.consensus.is_fully_replicated()
        {
            fault = Fault::Damage;
        }
        let until = match fault {
            Fault::QuickRestart => context.after(1, 30),
            Fault::PowerLoss | Fault::SlowSockets(_) | Fault::StalledShard => {
                context.after(20, 1300)
            }
            Fault::ConsensusCut | Fault::Isolation => context.after(900, 4500),
            Fault::BrokenPair
            | Fault::Crash
            | Fault::Damage
            | Fault::DiskLoss
            | Fault::Pause
            | Fault::Reset
            | Fault::Split
            | Fault::StalledDisk => context.after(50, 3000),
        };
        let other = (target + 1 + context.rng.below(machines - 1)) % machines;
        let [name, second] = [target, other].map(|it| label(self.hosts[it].process.member.node));
        let length = until.since(context.now);
        context.log(format_args!(
            "fault {fault:?} on n{name} for {length:?} (second node: {second})"
        ));
        if matches!(fault, Fault::Isolation | Fault::Pause) {
            self.roaming.note_absence(target, context.now, until);
        }
        self.apply_fault(fault, [target, other], until);
    }

    /// Sometimes steps a machine's wall clock, whether its node runs, is paused or is down.
    fn step_clock(&mut self) {
        let context = &mut self.context;
        let Some((machine, step_ms)) = context.clock_steps.draw(context.machines, 2) else {
            return;
        };
        let name = machine + 1;
        context.log(format_args!(
            "the clock of machine {name} steps by {step_ms} ms"
        ));
        context.stats.forward_steps += u64::from(step_ms > 0);
        context.stats.backward_steps += u64::from(step_ms < 0);
    }

    /// Takes all replicas of one of the target's partitions from a healthy cluster, unless all of them vote.
    fn lose_zone(&mut self, target: usize) -> bool {
        let partitions = self.consensus.map().partitions();
        let zone = partitions
            .map(|(_, it)| it.replicas.iter().copied().map(machine_index).collect())
            .find(|it: &Vec<_>| it.contains(&target) && it.contains(&VOTERS_MAX));
        let Some(zone) = zone.filter(|_| self.consensus.is_fully_replicated()) else {
            return false;
        };
        for machine in zone {
            let faults = [
                Fault::Crash,
                Fault::Crash,
                Fault::Isolation,
                Fault::ConsensusCut,
            ];
            let (fault, until) = (
                self.context.rng.pick(&faults),
                self.context.after(3000, 7000),
            );
            self.context.log(format_args!(
                "fault {fault:?} on machine {} of a zone",
                machine + 1
            ));
            if fault == Fault::Isolation {
                self.roaming.note_absence(machine, self.context.now, until);
            }
            self.apply_fault(fault, [machine; 2], until);
        }
        true
    }

    fn apply_fault(&mut self, fault: Fault, pair: [usize; 2], until: Instant) {
        let [target, other] = pair;
        self.context.disturbed_until = self.context.disturbed_until.max(until);
        match (fault, self.nodes[target].as_mut()) {
            (Fault::BrokenPair, _) => self.network.cut(target, other, until),
            (Fault::ConsensusCut, _) => self.consensus.cut_until[target] = until,
            (Fault::Crash | Fault::QuickRestart, _) => self.crash(target, until),
            (Fault::Damage, _) => {
                let keeps = self.context.damage_rng.chance(500);
                self.damage(target, until, keeps);
            }
            (Fault::DiskLoss, _) => self.lose_disk(target, until),
            (Fault::Isolation, _) => self.split(&[target], until),
            (Fault::Split, _) => self.split(&pair, until),
            (Fault::PowerLoss, _) => {
                for machine in 0..self.nodes.len() {
                    let restart_at = until.min(self.context.after(1, 1300));
                    self.crash(machine, restart_at);
                }
            }
            (_, None) => {}
            (Fault::Pause, Some(node)) => node.paused_until = until,
            (Fault::Reset, Some(node)) => {
                let mask = self.context.rng.number();
                node.close_where(
                    |it| (mask >> (it.id % 64)) & 1 == 1,
                    &mut self.network,
                    &mut self.context,
                );
            }
            (Fault::SlowSockets(role), Some(node)) => {
                for socket in node.shards.iter_mut().flat_map(|it| &mut it.sockets) {
                    if socket.role == role && self.context.rng.chance(700) {
                        socket.busy_until = socket.busy_until.max(until);
                    }
                }
            }
            (Fault::StalledDisk, Some(node)) => node.disk_stalled_until = until,
            (Fault::StalledShard, Some(node)) => {
                let shard = self.context.rng.below(node.shards.len());
                node.shards[shard].stalled_until = until;
            }
        }
    }

    fn split(&mut self, side: &[usize], until: Instant) {
        for outside in (0..self.nodes.len()).filter(|it| !side.contains(it)) {
            for inside in side {
                self.network.cut(*inside, outside, until);
            }
        }
    }

    pub(super) fn crash(&mut self, target: usize, restart_at: Instant) {
        let (host, context) = (&mut self.hosts[target], &mut self.context);
        host.start_at = restart_at;
        let Some(mut node) = self.nodes[target].take() else {
            return;
        };
        // Otherwise its peers notice only the silence.
        if context.rng.chance(500) {
            for socket in node.shards.iter_mut().flat_map(|it| &mut it.sockets) {
                self.network.send(socket, Segment::Close, context);
            }
        }
        self.balance.add(&node);
        host.persisted = node.crash();
        // Leave a gap: clearing a link consumes the incarnation numbers that follow.
        host.process.member.incarnation.0 += 1000;
        if context.rng.chance(300) {
            host.process.shards = context.rng.pick(&[1, 2, 3]);
        }
    }

    fn lose_disk(&mut self, target: usize, restart_at: Instant) {
        self.crash(target, restart_at);
        let host = &mut self.hosts[target];
        let lost = host.process.member.node;
        host.persisted = Persisted::default();
        host.process.member.node = successor(lost);
        self.consensus
            .lost
            .insert(lost, self.context.after(100, 3000));
        self.may_lose_disk = false;
        self.context.stats.disk_losses += 1;
    }

    pub(super) fn end_faults(&mut self) {
        self.context.log(format_args!("faults end"));
        self.context.has_faults = false;
        self.network.heal();
        self.consensus.cut_until.fill(Instant::ZERO);
        for host in &mut self.hosts {
            host.start_at = Instant::ZERO;
        }
        for node in self.nodes.iter_mut().flatten() {
            (node.paused_until, node.disk_stalled_until) = (Instant::ZERO, Instant::ZERO);
        }
        for script in &mut self.fleet {
            script.wake();
        }
    }
}
