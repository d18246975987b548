//! A test cluster whose links deliver frames on demand.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cluster_link::link::{Hello, Receiver};
use cluster_link::{NodeId, Peer};
use shard_engine::{
    InboundLinkKey, Input, MemberInfo, MemberSet, Origin, OutboundLink, PeerIncarnation, Settings,
};
use shard_replication::Member;
use store_memory::Disk;
use wire_message::{Instant, ShardId};

use super::partitions::{self, Partitions, member};
use crate::engine_stored::harness::{Broker, NODE};

/// Brokers and the links between their shards.
pub(crate) struct Nodes {
    pub(crate) brokers: Vec<Broker>,
    runs: Vec<u64>,
    pub(crate) partitions: Partitions,
    /// A node with weight 0 accepts no clients.
    pub(crate) weights: Vec<u16>,
    /// Keyed by source node, source shard and destination node.
    links: BTreeMap<(usize, usize, usize), Link>,
    /// Partitioned pairs of nodes, the lower index first.
    cut: BTreeSet<(usize, usize)>,
    /// Directed links that do not reconnect.
    pub(crate) blocked_links: BTreeSet<(usize, usize)>,
    /// Pairs of a node and a peer that its gossip reports as down, regardless of links.
    pub(crate) reported_down: BTreeSet<(usize, usize)>,
    /// Links that deliver one frame every 20 ms.
    pub(crate) slow: BTreeSet<(usize, usize, usize)>,
    /// The number of messages that shards have given to their links.
    pub(crate) link_entries: usize,
}

/// Both ends of the link from a shard to a node.
struct Link {
    outbound: OutboundLink,
    receiver: Option<Receiver>,
    in_transit: VecDeque<Vec<u8>>,
    /// The last frame that the receiver has settled.
    settled: u64,
    is_open: bool,
}

/// The flow control window, in bytes.
const WINDOW: u64 = 1 << 20;

impl Nodes {
    /// A formed cluster with these shard counts.
    pub(crate) fn new(shards: &[usize]) -> Self {
        Self::with(shards, |_, _| {})
    }

    /// Like [`Self::new`], with per-node settings.
    pub(crate) fn with(shards: &[usize], change: fn(usize, &mut Settings)) -> Self {
        let mut nodes = Self::starting(shards, change);
        nodes.advance(Duration::from_millis(300));
        nodes
    }

    /// Nodes that have not ticked yet.
    pub(crate) fn starting(shards: &[usize], change: fn(usize, &mut Settings)) -> Self {
        let brokers = shards.iter().enumerate();
        let brokers = brokers.map(|(number, shards)| {
            let mut settings = Settings::default();
            change(number, &mut settings);
            node(settings, *shards, Disk::new(), member(number, 1))
        });
        let mut nodes = Self {
            brokers: brokers.collect(),
            runs: vec![1; shards.len()],
            partitions: Partitions::new(shards.len()),
            weights: vec![100; shards.len()],
            links: BTreeMap::new(),
            cut: BTreeSet::new(),
            blocked_links: BTreeSet::new(),
            reported_down: BTreeSet::new(),
            slow: BTreeSet::new(),
            link_entries: 0,
        };
        nodes.update_members();
        nodes
    }

    /// Gives all nodes the member set, as gossip would.
    pub(crate) fn update_members(&mut self) {
        for here in 0..self.brokers.len() {
            let info = |node: usize| MemberInfo {
                node: NodeId([u8::try_from(node + 1).expect("few nodes"); 16]),
                run: self.runs[node],
                weight: self.weights[node],
            };
            let others = (0..self.brokers.len()).filter(|there| *there != here);
            let is_up =
                |there| !self.is_cut(here, there) && !self.reported_down.contains(&(here, there));
            let others: Vec<_> = others.map(|there| (info(there), is_up(there))).collect();
            let members = Arc::new(MemberSet::new(info(here), &others));
            for shard in 0..self.brokers[here].engines.len() {
                let members = Arc::clone(&members);
                for there in (0..self.brokers.len()).filter(|there| *there != here) {
                    let incarnation = self.incarnation(here, there);
                    let is_cut = self.is_cut(here, there);
                    self.brokers[here].call(shard, |engine, _, out| {
                        engine.expect_node(incarnation.peer);
                        if !is_cut {
                            engine.register_node(incarnation, out);
                        }
                    });
                }
                self.brokers[here].call(shard, |engine, now, out| {
                    engine.set_members(members, now, out);
                });
            }
        }
        self.settle();
    }

    /// Starts or heals a partition between two nodes.
    pub(crate) fn cut(&mut self, one: usize, other: usize, is_cut: bool) {
        let pair = (one.min(other), one.max(other));
        if is_cut {
            self.cut.insert(pair);
        } else {
            self.cut.remove(&pair);
        }
        let now = self.now();
        for ((from, shard, to), link) in &mut self.links {
            if is_cut && (*from.min(to), *from.max(to)) == pair {
                link.close(now);
                // Gossip reports the node as down.
                self.brokers[*from].call(*shard, |engine, now, _| {
                    engine.mark_node_away(&mut link.outbound, now);
                });
            }
        }
        self.update_members();
        if !is_cut {
            for (here, there) in [(one, other), (other, one)] {
                let peer = self.incarnation(here, there).peer;
                for shard in 0..self.brokers[here].engines.len() {
                    self.brokers[here].call(shard, |engine, _, out| engine.reconnected(peer, out));
                }
            }
        }
    }

    /// Closes the links in one direction, unnoticed by gossip.
    pub(crate) fn lose_connection(&mut self, from: usize, to: usize) {
        let now = self.now();
        let links = self.links.iter_mut();
        for (_, link) in links.filter(|((one, _, other), _)| (*one, *other) == (from, to)) {
            link.close(now);
        }
    }

    /// Opens or closes connections to a partitioned node, whose handshake is never answered.
    pub(crate) fn set_unanswered_connection(&mut self, there: usize, is_connected: bool) {
        let now = self.now();
        for (_, link) in self.links.iter_mut().filter(|((.., to), _)| *to == there) {
            if is_connected {
                link.outbound.connect(&mut Vec::new());
            } else {
                link.close(now);
            }
        }
        self.settle();
    }

    /// Unacknowledged bytes on the link from a node's first shard to another node.
    pub(crate) fn unsettled_bytes(&self, here: usize, there: usize) -> usize {
        self.links[&(here, 0, there)].outbound.bytes()
    }

    /// Restarts a node after a power loss.
    pub(crate) fn restart(&mut self, node: usize) {
        // Claim numbers are based on wall time, so a restart must take some.
        for broker in &mut self.brokers {
            broker.now = broker.now + Duration::from_millis(100);
        }
        self.restart_isolated(node);
        for other in (0..self.brokers.len()).filter(|other| *other != node) {
            // It remembers its peers, but not their interest.
            let peer = self.incarnation(node, other).peer;
            for shard in 0..self.brokers[node].engines.len() {
                self.brokers[node].call(shard, |engine, _, _| engine.recall_node(peer));
            }
        }
        self.update_members();
    }

    /// Restarts a node without announcing the members.
    pub(crate) fn restart_isolated(&mut self, node_index: usize) {
        let shards = self.brokers[node_index].engines.len();
        let store = self.brokers[node_index].store.take();
        let disk = store.expect("there is a store").crash();
        let now = self.brokers[node_index].now;
        let member = member(node_index, self.runs[node_index] + 1);
        self.partitions.register(member);
        let mut broker = node(Settings::default(), shards, disk, member);
        broker.now = now;
        self.brokers[node_index] = broker;
        self.runs[node_index] += 1;
        self.links.retain(|(from, ..), _| *from != node_index);
        let now = self.now();
        for ((_, _, to), link) in &mut self.links {
            if *to == node_index {
                // Unacknowledged frames are sent again.
                link.receiver = None;
                link.close(now);
            }
        }
    }

    /// Starts or heals a partition between a node and all others.
    pub(crate) fn isolate(&mut self, node: usize, is_cut: bool) {
        for other in (0..self.brokers.len()).filter(|other| *other != node) {
            self.cut(node, other, is_cut);
        }
    }

    /// Isolates a node, and marks it as failed in the map.
    pub(crate) fn fail(&mut self, node: usize) {
        self.isolate(node, true);
        self.partitions.mark_failed(member(node, self.runs[node]));
        self.settle();
    }

    /// A client ID whose partition `node` leads.
    pub(crate) fn led_by(&self, node: usize, prefix: &str) -> String {
        let mut names = (0..100).map(|number| format!("{prefix}{number}"));
        let leader = Some(member(node, self.runs[node]));
        names
            .find(|name| self.partitions.leader_of(name) == leader)
            .expect("the node leads a partition")
    }

    fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cut.contains(&(one.min(other), one.max(other)))
    }

    /// The identity of `there` on the node `here`.
    fn incarnation(&self, here: usize, there: usize) -> PeerIncarnation {
        let number = if there < here { there } else { there - 1 };
        PeerIncarnation {
            peer: Peer(u8::try_from(number).expect("few nodes")),
            run: self.runs[there],
            shards: u16::try_from(self.brokers[there].engines.len()).expect("few shards"),
        }
    }

    /// Runs until nothing is in transit.
    pub(crate) fn settle(&mut self) {
        // Commits take a few rounds without frames.
        let mut idle = 0;
        while idle < 4 {
            idle = if self.step(0) { 0 } else { idle + 1 };
        }
    }

    /// Delivers one frame of the link that `choice` selects. Returns whether anything was transferred.
    pub(crate) fn step(&mut self, choice: usize) -> bool {
        let has_replicated = self
            .partitions
            .exchange(&mut self.brokers, &self.runs, &self.cut);
        self.collect();
        let links = self.links.iter();
        let ready =
            links.filter(|(key, link)| !link.in_transit.is_empty() && !self.slow.contains(key));
        let ready: Vec<_> = ready.map(|(key, _)| *key).collect();
        let next = ready.get(choice % ready.len().max(1)).copied();
        next.is_some_and(|link| self.deliver(link)) || has_replicated
    }

    /// Delivers the next frame of a link; false if there is none.
    fn deliver(&mut self, (from, shard, to): (usize, usize, usize)) -> bool {
        let key = self.inbound(from, shard, to);
        let link = self.links.get_mut(&(from, shard, to)).expect("it is there");
        let Some(frame) = link.in_transit.pop_front() else {
            return false;
        };
        let mut taken = Vec::new();
        let receiver = link.receiver.as_mut().expect("the link is open");
        let result = receiver.handle_bytes(&frame, |number, content| {
            taken.push((number, content.to_vec()));
        });
        result.expect("frames are sound");
        let shards = self.brokers[to].engines.len();
        self.brokers[to].call(shard % shards, |engine, now, out| {
            for (number, content) in taken {
                let taken = engine.frame_arrived(key, number, &content, now, out);
                taken.expect("a valid frame");
            }
            engine.handle_timeout(now, out);
        });
        self.brokers[to].settle();
        true
    }

    /// The receiver's key for a link.
    fn inbound(&self, from: usize, shard: usize, to: usize) -> InboundLinkKey {
        InboundLinkKey {
            peer: self.incarnation(to, from).peer,
            shard: ShardId(u8::try_from(shard).expect("few shards")),
        }
    }

    /// Returns a link, and creates it on first use.
    fn link(&mut self, from: usize, shard: usize, to: usize) -> &mut Link {
        let (now, run) = (self.now(), self.runs[from]);
        let peer = self.incarnation(from, to).peer;
        let shards = self.brokers[from].engines.len();
        let origin = Origin {
            node: NodeId([u8::try_from(from + 1).expect("few nodes"); 16]),
            run,
            shard: ShardId(u8::try_from(shard).expect("few shards")),
            shards: u16::try_from(shards).expect("few shards"),
        };
        self.links.entry((from, shard, to)).or_insert_with(|| Link {
            outbound: OutboundLink::new(origin, peer, now),
            receiver: None,
            in_transit: VecDeque::new(),
            settled: 0,
            is_open: false,
        })
    }

    /// Moves ring entries to their links, and serves all links.
    fn collect(&mut self) {
        let nodes = self.brokers.len();
        for from in 0..nodes {
            for (shard, number, entry) in core::mem::take(&mut self.brokers[from].remote_entries) {
                let to = if number < from { number } else { number + 1 };
                self.link_entries += 1;
                self.link(from, shard, to);
                let link = self.links.get_mut(&(from, shard, to)).expect("it is there");
                self.brokers[from].call(shard, |engine, now, _| {
                    engine.push_to_node(&mut link.outbound, entry, now);
                });
            }
        }
        for from in 0..nodes {
            for shard in 0..self.brokers[from].engines.len() {
                for to in (0..nodes).filter(|to| *to != from) {
                    self.link(from, shard, to);
                    self.serve(from, shard, to);
                }
            }
        }
    }

    /// Runs one turn of both ends of a link.
    fn serve(&mut self, from: usize, shard: usize, to: usize) {
        let (key, incarnation) = (self.inbound(from, shard, to), self.incarnation(to, from));
        let receiver = shard % self.brokers[to].engines.len();
        let is_cut = self.is_cut(from, to) || self.blocked_links.contains(&(from, to));
        let link = self.links.get_mut(&(from, shard, to)).expect("it is there");
        if !link.is_open && !is_cut {
            let (mut handshake, mut answer) = (Vec::new(), Vec::new());
            link.outbound.connect(&mut handshake);
            let hello = Hello::read(&handshake).expect("a valid handshake");
            let (hello, _) = hello.expect("a complete handshake");
            if link.receiver.is_none() {
                link.receiver = Some(Receiver::new(&hello, WINDOW));
                link.settled = hello.first - 1;
                self.brokers[to].call(receiver, |engine, _, out| {
                    engine.open_inbound_link(incarnation, &hello, out);
                });
            } else {
                self.brokers[to].call(receiver, |engine, _, out| {
                    engine.reopen_inbound_link(key, out);
                });
            }
            let receiver = link.receiver.as_mut().expect("it was just made");
            receiver
                .connect(&hello, &mut answer)
                .expect("a valid link message");
            link.outbound
                .handle_bytes(&answer)
                .expect("a valid link message");
            link.is_open = true;
        }
        if let Some(ends) = link.receiver.as_mut().filter(|_| link.is_open) {
            let settled = self.brokers[to].engines[receiver].settled_frames(key);
            while link.settled < settled {
                link.settled += 1;
                ends.settle(link.settled);
            }
            let mut answer = Vec::new();
            ends.write(&mut answer);
            link.outbound
                .handle_bytes(&answer)
                .expect("a valid link message");
        }
        self.brokers[from].call(shard, |engine, now, out| {
            engine.serve_node(&mut link.outbound, now, out);
        });
        self.brokers[from].settle();
        let link = self.links.get_mut(&(from, shard, to)).expect("it is there");
        loop {
            let mut frame = Vec::new();
            link.outbound.write(1, &mut frame);
            if frame.is_empty() {
                return;
            }
            link.in_transit.push_back(frame);
        }
    }

    /// Advances the time on all nodes.
    pub(crate) fn advance(&mut self, time: Duration) {
        self.advance_by(time, Duration::from_millis(20));
    }

    /// Like [`Self::advance`], with an exchange of frames after each `step`.
    pub(crate) fn advance_by(&mut self, time: Duration, step: Duration) {
        let end = self.now() + time;
        while self.now() < end {
            for broker in &mut self.brokers {
                broker.advance(step);
            }
            for link in self.slow.clone() {
                self.deliver(link);
            }
            self.settle();
        }
    }

    fn now(&self) -> Instant {
        self.brokers[0].now
    }
}

impl Link {
    /// Closes the connection and drops the frames in transit.
    fn close(&mut self, now: Instant) {
        self.in_transit.clear();
        self.outbound.disconnect(now);
        self.is_open = false;
    }
}

/// A broker configured as a cluster node.
fn node(settings: Settings, shards: usize, disk: Disk, member: Member) -> Broker {
    let settings = Settings {
        node: NODE.into(),
        ..settings
    };
    let replication = partitions::settings(member);
    let mut broker = Broker::boot(settings, shards, disk, |engine| {
        engine.enable_replication(replication.clone());
    });
    for shard in 0..shards {
        broker.engines[shard].await_members();
        for peer in (0..8).map(Peer) {
            broker.call(shard, |engine, now, out| {
                engine.expect_node(peer);
                let to = engine.node_shard(peer);
                engine.handle_input(Input::Room { to, slots: 4096 }, now, out);
            });
        }
    }
    broker
}
