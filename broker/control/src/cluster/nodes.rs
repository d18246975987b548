//! What the tasks of a node know together: which other nodes there are, and which connections stand.

mod absent;
pub(super) mod known_peers;
mod numbers;
mod security;
mod view;

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use cluster_link::link::Greeting;
use cluster_link::membership::Member;
use cluster_link::{NodeId, PEERS_MAX, Peer};
use shard_engine::{MemberInfo, MemberSet, PeerIncarnation};
use shard_runtime::{ClusterFigures, ClusterOrder};
use tokio::sync::{Notify, mpsc, watch};
use tracing::{error, info, warn};
use wire_message::ShardId;

use super::dial::{self, NodeAddress};
use super::local_node::LocalNode;
use super::replication::ReplicationPeer;
use super::view::MemberState;
use crate::sync::locked;

pub use self::absent::DepartureError;
pub(super) use self::absent::Removal;
use self::known_peers::KnownPeer;

/// All nodes, this one included.
#[derive(Debug)]
pub(super) struct Nodes {
    pub(super) own: LocalNode,
    shards: usize,
    orders: mpsc::UnboundedSender<(ShardId, ClusterOrder)>,
    replications: mpsc::UnboundedSender<ReplicationPeer>,
    figures: Vec<Arc<ClusterFigures>>,
    /// Those that operators have removed.
    removals: watch::Sender<Vec<Removal>>,
    /// Whether the others go on without this node. Changes while the table is held.
    parted: watch::Sender<bool>,
    /// The other nodes that are there or waited for.
    known_peers: watch::Sender<Vec<KnownPeer>>,
    table: Mutex<Table>,
}

#[derive(Debug)]
struct Table {
    /// That of this node.
    weight: u16,
    numbers: BTreeMap<NodeId, Peer>,
    /// By number.
    nodes: Vec<Node>,
}

/// Another node.
#[derive(Debug)]
struct Node {
    id: NodeId,
    run: u64,
    weight: u16,
    name: Box<str>,
    state: MemberState,
    since: Instant,
    /// Where to connect to; none while that makes no sense.
    address: watch::Sender<Option<SocketAddr>>,
    /// Tells connections without TLS that there may be one with it.
    secure: watch::Sender<()>,
    /// By shard of this process.
    links: Vec<LinkState>,
}

#[derive(Debug, Default)]
struct LinkState {
    /// `Some`: it stands, and whether with TLS.
    open: Option<bool>,
    lost: Arc<Notify>,
}

impl Nodes {
    pub(super) fn new(
        own: LocalNode,
        weight: u16,
        shards: usize,
        orders: mpsc::UnboundedSender<(ShardId, ClusterOrder)>,
        replications: mpsc::UnboundedSender<ReplicationPeer>,
        figures: Vec<Arc<ClusterFigures>>,
    ) -> Self {
        Self {
            own,
            shards,
            orders,
            replications,
            figures,
            removals: watch::Sender::default(),
            parted: watch::Sender::default(),
            known_peers: watch::Sender::default(),
            table: Mutex::new(Table {
                weight,
                numbers: BTreeMap::new(),
                nodes: Vec::new(),
            }),
        }
    }

    /// The greeting of this node's end of a connection for one of its shards.
    pub(super) fn greeting(&self, shard: ShardId) -> Greeting {
        Greeting {
            node: self.own.node,
            run: self.own.run,
            shard: shard.0,
            shards: u16::try_from(self.shards).unwrap_or(u16::MAX),
        }
    }

    /// The shard that receives from a shard of another node.
    pub(super) fn receiver(&self, greeting: &Greeting) -> ShardId {
        let shard = usize::from(greeting.shard) % self.shards;
        ShardId(u8::try_from(shard).unwrap_or_default())
    }

    /// Has one shard do something.
    pub(super) fn order(&self, shard: ShardId, order: ClusterOrder) {
        // Fails only when the process ends.
        _ = self.orders.send((shard, order));
    }

    /// Tells those who share what all nodes are to know alike.
    pub(super) fn meet(&self, replication: ReplicationPeer) {
        // Fails only when the process ends.
        _ = self.replications.send(replication);
    }

    /// Has each shard do something.
    pub(super) fn order_all(&self, order: impl Fn() -> ClusterOrder) {
        for shard in self.shards() {
            self.order(shard, order());
        }
    }

    fn shards(&self) -> impl Iterator<Item = ShardId> {
        (0..=u8::MAX).map(ShardId).take(self.shards)
    }

    /// Has one shard use a connection to another node, unless they have parted while it was made; false then.
    pub(super) fn connect(&self, shard: ShardId, order: ClusterOrder) -> bool {
        let _table = self.table();
        let is_parted = self.is_parted();
        if !is_parted {
            self.order(shard, order);
        }
        !is_parted
    }

    /// Whether a node may connect. One that was forgotten has to be heard of by gossip first, which alone forgets it again;
    /// of two processes that are the same node the later one stays.
    pub(super) fn admits(&self, greeting: &Greeting) -> bool {
        if self.is_parted() {
            return false;
        }
        let table = self.table();
        let peer = table.numbers.get(&greeting.node);
        let node = peer.and_then(|peer| table.nodes.get(usize::from(peer.0)));
        node.is_none_or(|node| {
            let is_forgotten = node.state == MemberState::Gone;
            !is_forgotten && greeting.run >= node.run
        })
    }

    /// The node that greets, as shards know it; `None` if it is this one, or there are too many. Only gossip, which tells
    /// where it is, gives it a number that another one had.
    pub(super) fn partner(self: &Arc<Self>, greeting: &Greeting) -> Option<PeerIncarnation> {
        Some(PeerIncarnation {
            peer: self.number(greeting.node, false)?,
            run: greeting.run,
            shards: greeting.shards,
        })
    }

    /// The number of another node; a new one if it was never heard of, and a former one's if it is up.
    fn number(self: &Arc<Self>, node: NodeId, is_up: bool) -> Option<Peer> {
        if node == self.own.node {
            return None;
        }
        let mut table = self.table();
        if let Some(peer) = table.numbers.get(&node) {
            return Some(*peer);
        }
        // Behind the shards there is room for so many.
        let most = (PEERS_MAX - 1).min(254_usize.saturating_sub(self.shards));
        let Some(peer) = table.free_number(most, is_up) else {
            if is_up {
                error!(code = "nodes_too_many", %node, most, "The cluster has too many nodes; this node sends nothing to the excess ones");
            }
            return None;
        };
        let (address, addresses) = watch::channel(None);
        let (secure, securing) = watch::channel(());
        let links = self.shards().map(|_| LinkState::default());
        let links: Vec<LinkState> = links.collect();
        table.numbers.insert(node, peer);
        let dials = self.shards().zip(&links);
        let dials = dials.map(|(shard, link)| dial::Dial {
            node,
            shard,
            node_address: NodeAddress::new(addresses.clone(), securing.clone()),
            lost: Arc::clone(&link.lost),
        });
        let dials: Vec<dial::Dial> = dials.collect();
        let new = Node {
            id: node,
            run: 0,
            weight: 0,
            name: Box::default(),
            // Until gossip knows better, or it is forgotten.
            state: MemberState::Down,
            since: Instant::now(),
            address,
            secure,
            links,
        };
        if let Some(former) = table.nodes.get_mut(usize::from(peer.0)) {
            *former = new;
            // Nothing that concerns the new one may be taken for the former one's.
            self.tell_roster(&table);
        } else {
            table.nodes.push(new);
        }
        self.order_all(|| ClusterOrder::Expect(peer));
        for dial in dials {
            tokio::spawn(dial.run(Arc::clone(self), peer));
        }
        self.meet(ReplicationPeer::Known(
            node,
            NodeAddress::new(addresses, securing),
        ));
        Some(peer)
    }

    /// A node is up, perhaps under another address or name than before.
    pub(super) fn up(self: &Arc<Self>, member: &Member) {
        let Some(peer) = self.number(member.node, true) else {
            return;
        };
        let mut table = self.table();
        let node = &mut table.nodes[usize::from(peer.0)];
        if node.state != MemberState::Up {
            self.is_back(member.node);
            info!(code = "node_up", node = %member.node, name = %member.profile.name, address = %member.profile.address, "A node is up");
            (node.state, node.since) = (MemberState::Up, Instant::now());
        }
        (node.run, node.weight) = (member.run, member.profile.weight);
        node.name.clone_from(&member.profile.name);
        node.address.send_replace(Some(member.profile.address));
        self.tell_roster(&table);
    }

    /// Tells all shards which nodes there are.
    fn tell_roster(&self, table: &Table) {
        let own = MemberInfo {
            node: self.own.node,
            run: self.own.run,
            weight: table.weight,
        };
        let others = table.nodes.iter().map(|node| {
            let voter = MemberInfo {
                node: node.id,
                run: node.run,
                weight: node.weight,
            };
            (voter, node.state == MemberState::Up)
        });
        let others: Vec<_> = others.collect();
        let source = Arc::new(MemberSet::new(own, &others, self.own.session_wait));
        self.order_all(|| ClusterOrder::Roster(Arc::clone(&source)));
        self.publish_known_peers(table);
    }

    /// Tells all shards that they belong to a cluster, before anybody else is known.
    pub(super) fn begin(&self) {
        self.tell_roster(&self.table());
    }

    /// Changes how many clients this node takes, relative to others.
    pub(super) fn set_weight(&self, weight: u16) {
        let mut table = self.table();
        table.weight = weight;
        self.tell_roster(&table);
    }

    /// Whether this node is giving all its clients away.
    pub(super) fn is_draining(&self) -> bool {
        self.table().weight == 0
    }

    /// Whether another node is up that takes clients.
    pub(super) fn has_taker(&self) -> bool {
        let table = self.table();
        let mut nodes = table.nodes.iter();
        nodes.any(|node| node.state == MemberState::Up && node.weight > 0)
    }

    /// Sessions and delayed messages that are still to leave this node; `None` until all shards have begun.
    pub(super) fn departing(&self) -> Option<u64> {
        let figures = self.figures.iter();
        figures.map(|figures| figures.departing()).sum()
    }

    /// Bytes that other nodes have not said to be done with.
    pub(super) fn kept_bytes(&self) -> u64 {
        let figures = self.figures.iter();
        figures.map(|figures| figures.kept_bytes()).sum()
    }

    /// Bytes that wait on the disk for nodes that are away.
    pub(super) fn disk_bytes(&self) -> u64 {
        let figures = self.figures.iter();
        figures.map(|figures| figures.on_disk_bytes()).sum()
    }

    /// A node left or died.
    pub(super) fn down(&self, id: NodeId) {
        let mut table = self.table();
        let Some(peer) = table.numbers.get(&id).copied() else {
            return;
        };
        let node = &mut table.nodes[usize::from(peer.0)];
        warn!(code = "node_down", node = %id, name = %node.name, "A node is down; its QoS 1 and 2 messages are spooled for a limited time");
        (node.state, node.since) = (MemberState::Down, Instant::now());
        self.order_all(|| ClusterOrder::Down(peer));
        self.tell_roster(&table);
        drop(table);
        self.forget_absent();
    }

    /// A connection of a shard to another node stands, with TLS or without, or stands no more.
    pub(super) fn set_open(&self, peer: Peer, shard: ShardId, open: Option<bool>) {
        let mut table = self.table();
        let node = table.nodes.get_mut(usize::from(peer.0));
        if let Some(link) = node.and_then(|node| node.links.get_mut(shard.index())) {
            link.open = open;
        }
    }

    /// A shard has lost its connection to another node.
    pub(super) fn lost(&self, peer: Peer, shard: ShardId) {
        let table = self.table();
        let node = table.nodes.get(usize::from(peer.0));
        if let Some(link) = node.and_then(|node| node.links.get(shard.index())) {
            link.lost.notify_one();
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        locked(&self.table)
    }
}

#[cfg(test)]
pub(super) mod tests;
