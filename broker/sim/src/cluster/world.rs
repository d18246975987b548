//! The state of the simulated cluster, and its tick.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::Peer;
use shard_engine::{Counters, Origin, OutboundLink, Placed, RingMessage, RuleSet, Settings};
use store_memory::{Disk, Rng};
use store_model::{UnixMillis, WallClock};
use wire_message::{Instant, Qos, ShardId};

use super::groups::Loss;
use super::inlet::InboundLink;
use super::link::{Link, LinkKey};
use super::machine::{Machine, Start};
use super::network::Network;
use super::node::{KnownPeer, MemberEvent, Node, id};
use super::person::ClusterClient;
use super::plan::{ClusterDefect, ClusterPlan, Fault};
use crate::trace::Trace;

/// The topic that a rule selects.
pub(super) const COUNTED: &str = "t/0";

/// Anti-entropy interval for interest.
const COMPARE: Duration = Duration::from_secs(30);

/// A published message.
#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) publisher: usize,
    pub(super) topic: String,
    pub(super) qos: Qos,
    pub(super) retain: bool,
    pub(super) sent_at: Instant,
    /// When the broker acknowledged it.
    pub(super) taken_at: Option<Instant>,
}

/// Coverage counters for the events that the properties depend on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterStats {
    /// Acknowledged messages.
    pub taken: u64,
    /// Migrated sessions.
    pub moved: u64,
    /// Stale sessions merged into the current one.
    pub merged: u64,
    /// Messages spooled for another node.
    pub kept: u64,
    /// Clients redirected to other nodes.
    pub sent_away: u64,
}

pub(super) struct World {
    pub(super) plan: ClusterPlan,
    pub(super) rng: Rng,
    pub(super) now: Instant,
    pub(super) network: Network,
    pub(super) nodes: Vec<Option<Node>>,
    /// Disks of crashed nodes.
    pub(super) disks: BTreeMap<usize, Disk>,
    /// Persisted peers of crashed nodes.
    remembered: BTreeMap<usize, Vec<KnownPeer>>,
    /// Boxed, because every tick removes and reinserts each link.
    pub(super) links: BTreeMap<LinkKey, Box<Link>>,
    pub(super) clients: Vec<ClusterClient>,
    pub(super) messages: Vec<Message>,
    /// Start of the last fault, until the cluster has recovered from it.
    pub(super) broken_at: Option<Instant>,
    /// Whether membership has converged; stale sessions may remain.
    pub(super) is_healed: bool,
    /// The last fault.
    pub(super) fault: Option<Fault>,
    /// Nodes that have crashed since the fault began.
    pub(super) ended: Vec<usize>,
    /// Whether a node ever crashed while another was down or partitioned.
    pub(super) were_two_away: bool,
    /// Intervals in which a node did not know the remote group members.
    pub(super) blind: Vec<(Instant, Option<Instant>)>,
    /// The last node that was lost for good.
    pub(super) lost: Option<Loss>,
    /// Index of the first probe message.
    pub(super) probed_from: Option<usize>,
    /// The rules of all nodes, which count the messages of one topic together.
    pub(super) rules: Arc<RuleSet>,
    pub(super) lines: usize,
    compared_at: Instant,
    pub(super) trace: Trace,
    pub(super) stats: ClusterStats,
}

impl World {
    pub(super) fn new(plan: ClusterPlan) -> Self {
        let now = Instant::from_secs(1_000);
        Self {
            rng: Rng::new(plan.seed),
            now,
            network: Network::new(plan.lost, plan.delay),
            nodes: Vec::new(),
            disks: BTreeMap::new(),
            remembered: BTreeMap::new(),
            links: BTreeMap::new(),
            clients: Vec::new(),
            messages: Vec::new(),
            broken_at: None,
            is_healed: true,
            fault: None,
            ended: Vec::new(),
            were_two_away: false,
            blind: Vec::new(),
            lost: None,
            probed_from: None,
            rules: crate::rules::counting(COUNTED),
            lines: 0,
            compared_at: now,
            trace: Trace::new(true),
            stats: ClusterStats::default(),
            plan,
        }
    }

    /// Indices of the running nodes.
    pub(super) fn alive(&self) -> Vec<usize> {
        let nodes = self.nodes.iter().enumerate();
        let alive = nodes.filter(|(_, node)| node.is_some());
        alive.map(|(place, _)| place).collect()
    }

    fn is_alive(&self, place: usize) -> bool {
        self.nodes.get(place).is_some_and(Option::is_some)
    }

    /// Starts a node from its disk.
    pub(super) fn start(&mut self, place: usize) {
        let mut disk = self.disks.remove(&place).unwrap_or_default();
        if self.plan.defect == Some(ClusterDefect::DiskLost) {
            disk = Disk::new();
        }
        let mut settings = Settings {
            rules: Arc::clone(&self.rules),
            ..Settings::default()
        };
        if self.plan.seed.is_multiple_of(3) {
            // Queues of connected clients spill to disk after a few messages.
            settings.mqtt.queue.spill_bytes = 200;
        }
        // Clocks of machines differ a little.
        let skew = (place as u64).wrapping_mul(37) % 100;
        let start = Start {
            disk,
            shards: 1 + (place + usize::from(self.plan.seed.is_multiple_of(2))) % 2,
            clock: WallClock::new(UnixMillis(1_700_000_000_000 + skew)),
            chance: self.rng.number(),
        };
        let machine = Machine::new(start, settings, self.now);
        let run = self.now.as_nanos();
        let mut known = self.remembered.remove(&place).unwrap_or_default();
        known.retain(|other| self.disks.contains_key(&other.place) || self.is_alive(other.place));
        let awaited: Vec<usize> = known.iter().map(|other| other.place).collect();
        let node = Node::new((place, run), (machine, known), self.now, &mut self.rng);
        if self.nodes.len() <= place {
            self.nodes.resize_with(place + 1, || None);
        }
        self.nodes[place] = Some(node);
        self.trace
            .line(self.now, format_args!("node {place} starts"));
        for other in awaited {
            self.handle_member_event(place, MemberEvent::Down(other));
        }
    }

    /// Crashes a node and keeps its disk.
    pub(super) fn cut_power(&mut self, place: usize) {
        let Some(node) = self.nodes[place].take() else {
            return;
        };
        self.trace.line(self.now, format_args!("node {place} ends"));
        self.count(&node);
        self.were_two_away |= !self.ended.is_empty();
        self.ended.push(place);
        self.remembered.insert(place, node.known);
        self.disks.insert(place, node.machine.crash());
        let now = self.now;
        self.links.retain(|(from, ..), _| *from != place);
        for ((.., to), link) in &mut self.links {
            if *to == place {
                link.close(now);
                link.inbound = InboundLink::default();
            }
        }
        for client in &mut self.clients {
            client.duplicates.retain(|(node, _)| *node != place);
            if client.call.is_some_and(|(node, _)| node == place) {
                client.lose();
            }
        }
    }

    fn count(&mut self, node: &Node) {
        let mut sum = Counters::default();
        for engine in &node.machine.engines {
            sum.add(engine.counters());
        }
        self.stats.moved += sum.session_moved_in;
        self.stats.merged += sum.session_merged;
        self.stats.sent_away += sum.client_sent_away;
    }

    /// Adds the counters of the running nodes to the statistics.
    pub(super) fn count_all(&mut self) {
        for place in self.alive() {
            if let Some(node) = self.nodes[place].take() {
                self.count(&node);
                self.nodes[place] = Some(node);
            }
        }
        let taken = self.messages.iter();
        self.stats.taken = taken.filter(|it| it.taken_at.is_some()).count() as u64;
    }

    /// Advances time by one random step.
    pub(super) fn tick(&mut self) {
        self.now = self.now + Duration::from_micros(self.rng.between(500, 20_000).into());
        let now = self.now;
        while let Some((from, to, datagram)) = self.network.arrived(now) {
            if let Some(Some(node)) = self.nodes.get_mut(to) {
                node.receive_datagram(from, &datagram, now);
            }
        }
        let is_due = now.since(self.compared_at) >= COMPARE;
        if is_due {
            self.compared_at = now;
        }
        for place in self.alive() {
            let Some(node) = &mut self.nodes[place] else {
                continue;
            };
            let news = node.gossip(&mut self.network, now, &mut self.rng);
            node.machine.tick(now);
            if is_due {
                node.each(now, |engine, _, out| engine.compare_interest(out));
            }
            for one in news {
                self.handle_member_event(place, one);
            }
        }
        self.pass_entries();
        self.serve_links();
        self.serve_clients();
    }

    /// Models the control plane's reaction to a membership change.
    fn handle_member_event(&mut self, here: usize, news: MemberEvent) {
        let now = self.now;
        self.trace
            .line(now, format_args!("node {here} hears {news:?}"));
        let (MemberEvent::Up(other) | MemberEvent::Down(other)) = news;
        self.make_links(here, other);
        for ((from, shard, to), link) in &mut self.links {
            if (*from, *to) == (here, other) {
                if news == MemberEvent::Up(other) {
                    link.dial_at(now);
                    continue;
                }
                link.close(now);
                if let Some(node) = &mut self.nodes[here] {
                    node.machine.call(*shard, now, |engine, now, _| {
                        engine.mark_node_away(&mut link.outbound, now);
                    });
                }
            } else if (*from, *to) == (other, here) && news == MemberEvent::Down(other) {
                link.close(now);
            }
        }
    }

    fn make_links(&mut self, here: usize, other: usize) {
        let now = self.now;
        let Some(node) = &mut self.nodes[here] else {
            return;
        };
        let peer = node.number(other, now);
        let shards: Vec<_> = node.machine.shards().collect();
        for shard in &shards {
            let origin = Origin {
                node: id(here),
                run: node.run,
                shard: *shard,
                shards: u16::try_from(shards.len()).expect("the shard count is small"),
            };
            let link = || {
                Box::new(Link::new(
                    OutboundLink::new(origin, peer, now),
                    InboundLink::default(),
                    now,
                ))
            };
            self.links.entry((here, *shard, other)).or_insert_with(link);
        }
    }

    /// Moves messages for other nodes onto their links.
    fn pass_entries(&mut self) {
        for here in self.alive() {
            let posted = self.nodes[here]
                .as_mut()
                .map(|node| node.machine.take_posted());
            for (shard, peer, entry) in posted.into_iter().flatten() {
                self.pass(here, (shard, peer), entry);
            }
        }
    }

    fn pass(&mut self, here: usize, (shard, peer): (ShardId, Peer), entry: RingMessage) {
        let now = self.now;
        let there = self.nodes[here]
            .as_ref()
            .and_then(|node| node.place_of(peer));
        let Some(there) = there else {
            return;
        };
        if !self.links.contains_key(&(here, shard, there)) {
            // The peer connected before gossip reported it.
            self.make_links(here, there);
        }
        let link = self.links.get_mut(&(here, shard, there));
        let Some((node, link)) = self.nodes[here].as_mut().zip(link) else {
            return;
        };
        let placed = node.machine.call(shard, now, |engine, now, _| {
            engine.push_to_node(&mut link.outbound, entry, now, &mut Vec::new())
        });
        self.stats.kept += u64::from(placed == Placed::Spooled);
    }
}
