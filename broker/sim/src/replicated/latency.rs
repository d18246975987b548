//! Traffic between clean sessions, which must not wait for a fault on another node.
//!
//! Each machine has a subscriber, which also publishes with QoS 0, and a publisher with QoS 1 and 2. No stored
//! session wants their topic. A path is *healthy* while both nodes run and the links between them work, whatever
//! the state of their disks, the consensus and all other nodes.
//!
//! An acknowledgement waits for every live node, so a publisher may be closed if it awaits one while a path is unhealthy.
//!
//! A node that has been absent must wait for the backlogs of all others to keep the [`order`], so the bound for
//! its subscriber's QoS 1 and 2 messages counts from the end of [`CATCH_UP`].
//!
//! The bound for QoS 1 and 2 has one exception. A node that cannot rely on another's filters takes every message for one that
//! must be stored, until its next status exchange; see [`can_rely_on`]. The exchange counts as
//! complete when the node has adopted its map, and has then acknowledged a third client's delayed message.
//! No client can see the adoption, so the engines are asked, but they must have adopted a map soon after it and the last fault.

mod order;
mod script;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::Epoch;
use shard_engine::Engine;
use shard_replication::{Member, PartitionMap};
use wire_message::{Instant, Qos};

use self::order::Order;
use self::script::{Job, Script};
use super::context::{AFTERMATH, Context, FAILOVER_TIMEOUT, label};
use super::network::{LATE_MS, Network, Role};
use super::node::Node;
use super::node_client::Environment;
use crate::history::PublishId;
use crate::violation::{Checked, ensure};

/// One late segment and a few turns, which is well below the failover timeout.
const DELAY_MAX: Duration = Duration::from_millis(LATE_MS as u64 + 100);

/// The time for a new link to complete its handshake, and for a new filter to spread.
const SETTLING: Duration = Duration::from_millis(500);

/// The time after an absence in which a node notices its end, its links resume, and it gives up waiting for a backlog.
const CATCH_UP: Duration = FAILOVER_TIMEOUT.saturating_mul(6);

/// The interval of publishes and checks. No fault is shorter, unless it closes sockets.
const TICK_MS: u64 = 20;

#[derive(Default)]
pub(super) struct CleanTraffic {
    /// By machine.
    subscribers: Vec<Script>,
    publishers: Vec<Script>,
    probers: Vec<Script>,
    /// The healthy paths, by the publisher's and the subscriber's machine.
    paths: BTreeMap<(usize, usize), Path>,
    /// By the subscriber's machine.
    orders: Vec<Order>,
    /// When each machine was last paused, cut off from the majority or marked as failed.
    absent_at: BTreeMap<usize, Instant>,
    /// The processes that have been present. The start before that is no absence.
    joined: BTreeSet<Member>,
    /// Since when each subscriber has been known to the cluster. A node that is cut off at its start does not catch up.
    serving_since: BTreeMap<usize, Instant>,
    is_stopped: bool,
    /// The latest epoch, and when it began.
    epoch: Option<(Epoch, Instant)>,
}

struct Path {
    since: Instant,
    /// It changes when a link is replaced.
    last_socket: u64,
    /// The messages that must arrive, and when they were sent.
    owed: BTreeMap<PublishId, (Qos, Instant)>,
}

impl CleanTraffic {
    pub(super) fn new(context: &mut Context) -> Self {
        let machines = 0..if context.has_clean_traffic {
            context.machines
        } else {
            0
        };
        let mut all = |job| {
            machines
                .clone()
                .map(|it| Script::new(job, it, context))
                .collect()
        };
        Self {
            subscribers: all(Job::Subscribe),
            publishers: all(Job::Publish),
            probers: all(Job::Probe),
            orders: machines.map(|_| Order::default()).collect(),
            ..Self::default()
        }
    }

    /// Stops publishing. What is owed must still arrive.
    pub(super) const fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub(super) fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        let (nodes, now) = (&*environment.nodes, environment.context.now);
        let (network, map) = (environment.network, environment.consensus.map());
        let clients = self.publishers.iter_mut().zip(&mut self.probers);
        for ((publisher, prober), node) in clients.zip(nodes) {
            let is_reliable =
                |map: &PartitionMap| node.as_ref().is_some_and(|it| can_rely_on(map, it, nodes));
            publisher.exchange.take_if(|it| !is_reliable(&it.map));
            prober.exchange.take_if(|it| !is_reliable(&it.map));
        }
        if !now.as_millis().is_multiple_of(TICK_MS) {
            return Ok(());
        }
        self.check_adopted(nodes, map, environment.context)?;
        let machines = self.publishers.len();
        for to in 0..machines {
            for message in self.publishers[to].poll(environment)? {
                for order in &mut self.orders {
                    order.note_acknowledged(message, now);
                }
            }
            self.probers[to].poll(environment)?;
            for message in self.subscribers[to].poll(environment)? {
                let skew = environment.context.clock_skew();
                let is_merged = self.orders[to].check_delivery(to, message, skew)?;
                environment.context.stats.merged += u64::from(is_merged);
                for (_, path) in self.paths.iter_mut().filter(|(ends, _)| ends.1 == to) {
                    path.owed.remove(&message);
                }
            }
        }
        let nodes = &*environment.nodes;
        self.note_absences(nodes, network, map, now);
        for from in 0..machines {
            for to in 0..machines {
                self.check_path((from, to), nodes, network, now)?;
            }
            let paths = self.paths.range((from, 0)..(from + 1, 0));
            let settled = paths.filter(|(_, it)| now.since(it.since) >= SETTLING);
            self.publishers[from].note_paths(settled.count() == machines);
        }
        let is_running = |member| network.responsive.iter().any(|it| it.member == member);
        let mut leaders = map.partitions().filter_map(|(_, it)| it.leader);
        let is_failover = leaders.any(|it| !is_running(it.member));
        for from in 0..machines {
            let nodes = &*environment.nodes;
            let is_reliable = nodes[from]
                .as_ref()
                .is_some_and(|it| can_rely_on(map, it, nodes));
            if !self.is_stopped && environment.is_reading(from) {
                if is_reliable && self.publishers[from].exchange.is_none() {
                    self.probers[from].probe_exchange(environment);
                    self.publishers[from].adopt_exchange(&mut self.probers[from]);
                }
                if environment.context.rng.below(2 * machines) == 0 {
                    self.publish(from, is_failover, environment);
                }
            }
        }
        Ok(())
    }

    /// Records the absences of the nodes that have a subscriber.
    fn note_absences(
        &mut self,
        nodes: &[Option<Node>],
        network: &Network,
        map: &PartitionMap,
        now: Instant,
    ) {
        for (to, node) in nodes.iter().enumerate().take(self.subscribers.len()) {
            let Some(node) = node else {
                self.serving_since.remove(&to);
                self.orders[to] = Order::default();
                continue;
            };
            let is_linked = |other: &&Node| {
                network.is_open(other.process.machine_index(), to)
                    && last_link(other, node, now).is_some()
            };
            let linked = || nodes.iter().flatten().filter(is_linked);
            let is_in = |map: &PartitionMap| {
                let cores = || map.live_nodes().filter(|it| it.weight > 0);
                let reached = cores().filter(|core| {
                    linked().any(|it| it.process.member == core.member && has_channels(node, it))
                });
                map.is_live(node.process.member) && 2 * reached.count() > cores().count()
            };
            let is_present =
                node.is_reading(now) && is_in(map) && node.maps().all(|it| it.is_some_and(is_in));
            let is_ready = self.subscribers[to].is_ready();
            if is_present {
                self.joined.insert(node.process.member);
            } else if is_ready || self.joined.contains(&node.process.member) {
                self.absent_at.insert(to, now);
            }
            let since = *self.serving_since.entry(to).or_insert(now);
            if !is_ready || !is_present && now.since(since) < SETTLING {
                self.serving_since.remove(&to);
            }
            let others = || {
                nodes
                    .iter()
                    .flatten()
                    .filter(|it| it.process != node.process)
            };
            let is_calm = |one: &Node| {
                map.is_live(one.process.member)
                    && others().all(|other| last_link(one, other, now).is_some())
            };
            if self.serving_since.contains_key(&to) && others().all(is_calm) {
                let is_unreachable = now < node.paused_until || !others().any(|it| is_linked(&it));
                self.orders[to].set_unreachable(is_unreachable);
            } else {
                self.orders[to] = Order::default();
            }
        }
    }

    /// Checks that only a new epoch or an injected fault keeps a healthy node from adopting the map.
    fn check_adopted(
        &mut self,
        nodes: &[Option<Node>],
        map: &PartitionMap,
        context: &Context,
    ) -> Checked {
        self.epoch.take_if(|(epoch, _)| *epoch != map.epoch());
        let (_, began) = *self.epoch.get_or_insert_with(|| (map.epoch(), context.now));
        let calm_since = began.max(context.disturbed_until);
        let is_slow = context.permanent.is_some() && !context.has_healthy_majority();
        if is_slow || !map.suspended().is_empty() || context.now.since(calm_since) <= AFTERMATH {
            return Ok(());
        }
        nodes.iter().flatten().try_for_each(|node| {
            let member = node.process.member;
            let is_healthy =
                map.is_live(member) && !context.faulty.contains(&node.process.machine_index());
            let has_adopted = node.machine.engines.iter().all(Engine::has_adopted_map);
            ensure(has_adopted || !is_healthy, "liveness", || {
                format!("n{} does not adopt its map", label(member.node))
            })
        })
    }

    fn publish(&mut self, from: usize, is_failover: bool, environment: &mut Environment<'_>) {
        let levels = [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce];
        let (qos, now) = (
            environment.context.rng.pick(&levels),
            environment.context.now,
        );
        let script = if qos == Qos::AtMostOnce {
            &mut self.subscribers[from]
        } else {
            &mut self.publishers[from]
        };
        let Some(message) = script.publish(qos, environment) else {
            return;
        };
        let others = self.orders.iter_mut().enumerate().filter(|it| it.0 != from);
        others.for_each(|(_, order)| order.note_sent(message, qos, now));
        let (node, context) = (&environment.nodes[from], &mut *environment.context);
        let is_held = script.has_seen_pause && node.iter().any(|it| now < it.holds_input_until);
        if !script.is_bounded(qos) || is_held {
            return;
        }
        for (_, path) in self.paths.range_mut((from, 0)..(from + 1, 0)) {
            if now.since(path.since) >= SETTLING {
                path.owed.insert(message, (qos, now));
                context.stats.deadlines += 1;
                context.stats.failover_deadlines +=
                    u64::from(is_failover && qos != Qos::AtMostOnce);
            }
        }
    }

    fn check_path(
        &mut self,
        ends @ (from, to): (usize, usize),
        nodes: &[Option<Node>],
        network: &Network,
        now: Instant,
    ) -> Checked {
        let is_open = network.is_open(from, to)
            && self.subscribers[from].is_ready()
            && self.subscribers[to].is_ready();
        let pair = nodes[from].as_ref().zip(nodes[to].as_ref());
        let last_socket = pair.filter(|_| is_open).and_then(|(one, other)| {
            Some(last_link(one, other, now)?.max(last_link(other, one, now)?))
        });
        if self.paths.get(&ends).map(|it| it.last_socket) != last_socket {
            self.paths.remove(&ends);
        }
        let Some(last_socket) = last_socket else {
            return Ok(());
        };
        let path = self.paths.entry(ends).or_insert(Path {
            since: now,
            last_socket,
            owed: BTreeMap::new(),
        });
        let publisher = &self.publishers[from];
        path.owed.retain(|_, (qos, _)| publisher.is_bounded(*qos));
        let caught_up_at = self.absent_at.get(&to).map(|at| *at + CATCH_UP);
        path.owed.iter().try_for_each(|(message, (qos, sent_at))| {
            let start = caught_up_at.filter(|_| *qos != Qos::AtMostOnce);
            let start = start.unwrap_or_default().max(*sent_at);
            ensure(now <= start + DELAY_MAX, "latency", || {
                let (from, to) = (from + 1, to + 1);
                format!("{message} with {qos:?} is late from machine {from} to {to}")
            })
        })
    }
}

/// Whether each shard of `node` has a replication channel to `other`, by which it judges that it is not cut off.
fn has_channels(node: &Node, other: &Node) -> bool {
    node.process == other.process
        || node.shards.iter().all(|shard| {
            let mut sockets = shard.sockets.iter();
            sockets.any(|it| it.role == Role::Channel && it.remote.0 == other.process)
        })
}

/// The highest socket ID among the links between two nodes, if the sender runs and all of them work.
fn last_link(sender: &Node, receiver: &Node, now: Instant) -> Option<u64> {
    if !sender.is_reading(now) {
        return None;
    }
    if sender.process == receiver.process {
        return Some(0);
    }
    sender.shards.iter().try_fold(0, |last: u64, shard| {
        let mut sockets = shard.sockets.iter();
        let link =
            sockets.find(|it| it.role == Role::Outbound && it.remote.0 == receiver.process)?;
        let mut accepted = receiver.shards[link.remote.1.index()].sockets.iter();
        let is_slow = link.busy_until > now + Duration::from_millis(LATE_MS.into());
        (!is_slow && accepted.any(|it| it.id == link.id)).then_some(last.max(link.id))
    })
}

/// Whether `node` can still rely on the filters that were exchanged under `map`. The silence of another node
/// changes nothing, but each of these does:
///
/// - It knows a process that took no part in the exchange, or has forgotten one that did.
/// - It or a core node has learned that its own generation has changed.
fn can_rely_on(map: &PartitionMap, node: &Node, nodes: &[Option<Node>]) -> bool {
    let is_unchanged = |other: &Node| {
        let member = other.process.member;
        let Some(registration) = map.live_node(member.node).filter(|it| it.member == member) else {
            let mut sockets = node.shards.iter().flat_map(|it| &it.sockets);
            return sockets.all(|it| it.remote.0 != other.process);
        };
        let mut later = other.maps().flatten().filter(|it| it.epoch() > map.epoch());
        registration.weight == 0 && other.process != node.process
            || later.all(|it| it.generation(member.node) == map.generation(member.node))
    };
    map.is_live(node.process.member)
        && node.knows_live_nodes_of(map)
        && nodes.iter().flatten().all(is_unchanged)
}
