//! A seeded simulation of nodes on an unreliable network, in virtual time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::net::SocketAddr;
use std::time::Duration;

use cluster_link::NodeId;
use cluster_link::membership::{
    ClusterKey, Event, Keyring, Membership, Outputs, Profile, Settings,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use wire_message::Instant;

/// Bytes that UDP and IPv4 add to a datagram.
const HEADERS: usize = 28;

/// Network fault settings.
pub(crate) struct Network {
    /// Datagrams lost, of a thousand.
    pub(crate) lost_per_mille: u32,
    /// Datagrams per thousand that are replayed much later.
    pub(crate) replayed_per_mille: u32,
    /// Maximum latency.
    pub(crate) delay: Duration,
    /// Whether a datagram from one node to another gets through.
    pub(crate) lets_through: fn(usize, usize) -> bool,
}

/// Arrival time, sequence number, source, destination and bytes.
type Datagram = (Instant, usize, SocketAddr, SocketAddr, Vec<u8>);

pub(crate) struct World {
    pub(crate) now: Instant,
    pub(crate) network: Network,
    pub(crate) nodes: BTreeMap<usize, Membership>,
    /// Events reported by nodes, except their own termination.
    pub(crate) events: Vec<(Instant, usize, Event)>,
    /// Bytes sent by all nodes, headers included.
    pub(crate) sent: usize,
    addresses: BTreeMap<SocketAddr, usize>,
    under_way: BinaryHeap<Reverse<Datagram>>,
    random: SmallRng,
    count: usize,
    out: Outputs,
}

pub(crate) fn id(node: usize) -> NodeId {
    NodeId([u8::try_from(node + 1).expect("few nodes"); 16])
}

pub(crate) fn address(node: usize) -> SocketAddr {
    let host = u8::try_from(node).expect("few nodes");
    SocketAddr::from(([10, 0, 0, host], 7946))
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            now: Instant::from_secs(1_000),
            network: Network {
                lost_per_mille: 10,
                replayed_per_mille: 10,
                delay: Duration::from_millis(2),
                lets_through: |_, _| true,
            },
            nodes: BTreeMap::new(),
            events: Vec::new(),
            sent: 0,
            addresses: BTreeMap::new(),
            under_way: BinaryHeap::new(),
            random: SmallRng::seed_from_u64(seed),
            count: 0,
            out: Outputs::default(),
        }
    }

    /// Starts or restarts a node. The first three are seeds.
    pub(crate) fn start(&mut self, node: usize) {
        self.start_at(node, address(node));
    }

    pub(crate) fn start_at(&mut self, node: usize, address: SocketAddr) {
        let settings = Settings {
            cluster: "test".into(),
            node: id(node),
            run: self.now.as_millis(),
            salt: self.random.random(),
            keys: Keyring {
                sending: ClusterKey::new(&[7; 32]),
                accepted: None,
            },
            profile: Profile::new(&format!("node-{node}"), address),
            seeds: (0..3).map(self::address).collect(),
            removed: Vec::new(),
        };
        let membership = Membership::new(settings, self.now).expect("the profile is short");
        self.addresses.retain(|_, other| *other != node);
        self.addresses.insert(address, node);
        self.nodes.insert(node, membership);
    }

    /// A cluster of `size` nodes that know each other.
    pub(crate) fn settled(seed: u64, size: usize) -> Self {
        let mut world = Self::new(seed);
        (0..size).for_each(|node| world.start(node));
        world.run_until(Duration::from_mins(2), Self::is_complete);
        // Let the startup gossip finish, and discard its events.
        world.run(Duration::from_secs(30));
        world.events.clear();
        world.sent = 0;
        world
    }

    /// Whether every node sees every other.
    pub(crate) fn is_complete(&self) -> bool {
        let others = self.nodes.len() - 1;
        self.nodes
            .values()
            .all(|node| node.members().count() == others)
    }

    pub(crate) fn sees(&self, node: usize, other: usize) -> bool {
        self.nodes[&node]
            .members()
            .any(|member| member.node == id(other))
    }

    /// Runs `act` on a node and processes its outputs.
    pub(crate) fn with(
        &mut self,
        node: usize,
        act: impl FnOnce(&mut Membership, Instant, &mut Outputs),
    ) {
        let Some(membership) = self.nodes.get_mut(&node) else {
            return;
        };
        let mut out = std::mem::take(&mut self.out);
        act(membership, self.now, &mut out);
        for (to, datagram) in out.datagrams() {
            assert!(datagram.len() <= 1232, "{} bytes", datagram.len());
            self.sent += datagram.len() + HEADERS;
            self.post(node, to, datagram);
        }
        let events = out.events.drain(..);
        self.events
            .extend(events.map(|event| (self.now, node, event)));
        out.clear();
        self.out = out;
    }

    fn post(&mut self, from: usize, to: SocketAddr, datagram: &[u8]) {
        let Some(receiver) = self.addresses.get(&to) else {
            return;
        };
        let is_lost = self.random.random_range(0..1000) < self.network.lost_per_mille;
        if is_lost || !(self.network.lets_through)(from, *receiver) {
            return;
        }
        let (sender, _) = self
            .addresses
            .iter()
            .find(|(_, node)| **node == from)
            .expect("it is there");
        let longest = self.network.delay;
        let replayed = self.random.random_range(0..1000) < self.network.replayed_per_mille;
        for longest in [Some(longest), replayed.then_some(longest * 5_000)]
            .into_iter()
            .flatten()
        {
            let nanos = u64::try_from(longest.as_nanos()).expect("short");
            let due = self.now + Duration::from_nanos(self.random.random_range(0..=nanos));
            self.count += 1;
            self.under_way
                .push(Reverse((due, self.count, *sender, to, datagram.to_vec())));
        }
    }

    /// Lets time pass.
    pub(crate) fn run(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Advances time until `is_done`, polled every 100 ms. Returns the elapsed time, or `None` after `limit`.
    pub(crate) fn run_until(
        &mut self,
        limit: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Option<Duration> {
        let start = self.now;
        while self.now < start + limit {
            if is_done(self) {
                return Some(self.now.since(start));
            }
            self.step_to(self.now + Duration::from_millis(100));
        }
        None
    }

    fn step_to(&mut self, end: Instant) {
        loop {
            let timeouts = self.nodes.iter().filter_map(|(node, membership)| {
                membership
                    .next_timeout()
                    .map(|due| (due.max(self.now), *node))
            });
            let timeout = timeouts.min().filter(|(due, _)| *due <= end);
            let arrival = self.under_way.peek().map(|Reverse((due, ..))| *due);
            let arrival = arrival.filter(|due| *due <= end);
            match (arrival, timeout) {
                (Some(arrival), timeout) if timeout.is_none_or(|(due, _)| arrival <= due) => {
                    self.now = self.now.max(arrival);
                    let Reverse((_, _, from, to, datagram)) = self.under_way.pop().expect("seen");
                    if let Some(receiver) = self.addresses.get(&to).copied() {
                        self.with(receiver, |node, now, out| {
                            node.handle_datagram(from, &datagram, now, out);
                        });
                    }
                }
                (_, Some((due, node))) => {
                    self.now = due;
                    self.with(node, Membership::handle_timeout);
                }
                (_, None) => break,
            }
        }
        self.now = end;
    }
}
