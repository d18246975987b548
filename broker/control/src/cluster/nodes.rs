//! The member table and the link states, shared by the cluster tasks.

mod absent;
mod channels;
mod heartbeat;
pub(super) mod known_peers;
mod numbers;
mod security;
mod view;

use core::net::SocketAddr;
use shard_replication::PartitionMap;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use cluster_link::link::LinkIdentity;
use cluster_link::membership::Member;
use cluster_link::{FeatureLevel, NodeId, PEERS_MAX, Peer, Release};
use shard_engine::{MemberInfo, MemberSet, PeerIncarnation};
use shard_runtime::{ClusterCommand, ClusterMetrics};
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
use self::channels::Channels;
pub(super) use self::heartbeat::Departure;
use self::known_peers::KnownPeer;

/// All nodes, this one included.
#[derive(Debug)]
pub(super) struct Nodes {
    pub(super) own: LocalNode,
    shards: usize,
    commands: mpsc::UnboundedSender<(ShardId, ClusterCommand)>,
    replications: mpsc::UnboundedSender<ReplicationPeer>,
    metrics: Vec<Arc<ClusterMetrics>>,
    /// The nodes that operators have removed.
    removals: watch::Sender<Vec<Removal>>,
    /// Whether this node has left the cluster. Changed only under the table's lock.
    detached: watch::Sender<bool>,
    /// The other nodes that are up or expected back.
    known_peers: watch::Sender<Vec<KnownPeer>>,
    /// Why this node cannot serve persistent clients, if so.
    pub(super) unready: watch::Sender<Option<super::Unready>>,
    /// When a shard last found that its log lacks committed entries.
    pub(super) rolled_back_at: watch::Sender<Option<Instant>>,
    /// Ends the pause between two heartbeats.
    pub(super) report_now: Notify,
    table: Mutex<Table>,
}

#[derive(Debug)]
struct Table {
    /// This node's weight.
    weight: u16,
    numbers: BTreeMap<NodeId, Peer>,
    /// Indexed by peer number.
    nodes: Vec<Node>,
    /// The partition map that the shards were given last.
    map: Option<Arc<PartitionMap>>,
    departure: Option<Departure>,
    session_rate: u32,
}

/// Another node.
#[derive(Debug)]
struct Node {
    id: NodeId,
    /// Its incarnation number.
    run: u64,
    weight: u16,
    name: Box<str>,
    /// `None` unless it is up.
    release: Option<Release>,
    state: MemberState,
    since: Instant,
    discovered: Instant,
    /// The address to dial; `None` while the node should not be dialled.
    address: watch::Sender<Option<SocketAddr>>,
    /// Signals that connections without TLS may now be upgraded.
    tls_upgrade: watch::Sender<()>,
    /// Indexed by local shard.
    links: Vec<LinkState>,
    channels: Channels,
}

#[derive(Debug, Default)]
struct LinkState {
    /// Whether the link uses TLS; `None` while it is closed.
    open: Option<bool>,
    lost: Arc<Notify>,
}

impl Nodes {
    pub(super) fn new(
        own: LocalNode,
        weight: u16,
        shards: usize,
        commands: mpsc::UnboundedSender<(ShardId, ClusterCommand)>,
        replications: mpsc::UnboundedSender<ReplicationPeer>,
        metrics: Vec<Arc<ClusterMetrics>>,
    ) -> Self {
        Self {
            own,
            shards,
            commands,
            replications,
            metrics,
            removals: watch::Sender::default(),
            detached: watch::Sender::default(),
            known_peers: watch::Sender::default(),
            unready: watch::Sender::new(Some(super::Unready::Starting)),
            rolled_back_at: watch::Sender::new(None),
            report_now: Notify::new(),
            table: Mutex::new(Table {
                weight,
                numbers: BTreeMap::new(),
                nodes: Vec::new(),
                map: None,
                departure: None,
                session_rate: 0,
            }),
        }
    }

    /// This node's identity on a connection of `shard`.
    pub(super) fn identity(&self, shard: ShardId) -> LinkIdentity {
        LinkIdentity {
            node: self.own.node,
            run: self.own.run,
            shard: shard.0,
            shards: u16::try_from(self.shards).unwrap_or(u16::MAX),
            levels: self.own.level.levels(),
        }
    }

    /// The local shard that receives from the remote shard in `identity`.
    pub(super) fn receiver(&self, identity: &LinkIdentity) -> ShardId {
        let shard = usize::from(identity.shard) % self.shards;
        ShardId(u8::try_from(shard).unwrap_or_default())
    }

    /// Sends a command to one shard.
    pub(super) fn send(&self, shard: ShardId, command: ClusterCommand) {
        // Fails only during shutdown.
        _ = self.commands.send((shard, command));
    }

    /// Hands a peer to the replication task.
    pub(super) fn replicate_with(&self, replication: ReplicationPeer) {
        // Fails only during shutdown.
        _ = self.replications.send(replication);
    }

    /// Sends a command to every shard.
    pub(super) fn broadcast(&self, command: impl Fn() -> ClusterCommand) {
        for shard in self.shards() {
            self.send(shard, command());
        }
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> {
        (0..=u8::MAX).map(ShardId).take(self.shards)
    }

    /// Hands a new connection to a shard. Returns false if this node has left the cluster in the meantime.
    pub(super) fn connect(&self, shard: ShardId, command: ClusterCommand) -> bool {
        let _table = self.table();
        let has_left = self.has_left();
        if !has_left {
            self.send(shard, command);
        }
        !has_left
    }

    /// Whether a node may connect. Older incarnations are refused. So is a forgotten node until gossip reports it again,
    /// because only gossip would notice its next failure.
    pub(super) fn admits(&self, identity: &LinkIdentity) -> bool {
        if self.has_left() {
            return false;
        }
        let table = self.table();
        let peer = table.numbers.get(&identity.node);
        let node = peer.and_then(|peer| table.nodes.get(usize::from(peer.0)));
        node.is_none_or(|node| {
            let is_forgotten = node.state == MemberState::Gone;
            !is_forgotten && identity.run >= node.run
        })
    }

    /// The shards' identifier for the sender of `identity`; `None` if that is this node, or the table is full. Peer numbers
    /// are not reused here, only for nodes that gossip reports with an address.
    pub(super) fn incarnation(
        self: &Arc<Self>,
        identity: &LinkIdentity,
    ) -> Option<PeerIncarnation> {
        Some(PeerIncarnation {
            peer: self.number(identity.node, false)?,
            run: identity.run,
            shards: identity.shards,
        })
    }

    /// The peer number of `node`. An unknown node is added to the table and dialled; if `is_up`, it may reuse a forgotten
    /// node's number.
    fn number(self: &Arc<Self>, node: NodeId, is_up: bool) -> Option<Peer> {
        if node == self.own.node {
            return None;
        }
        let mut table = self.table();
        if let Some(peer) = table.numbers.get(&node) {
            return Some(*peer);
        }
        // Peers and local shards share one range of numbers.
        let most = (PEERS_MAX - 1).min(254_usize.saturating_sub(self.shards));
        let Some(peer) = table.free_number(most, is_up) else {
            if is_up {
                error!(code = "nodes_too_many", %node, most, "The cluster has too many nodes; this node sends nothing to the excess ones");
            }
            return None;
        };
        let (address, addresses) = watch::channel(None);
        let (tls_upgrade, upgrades) = watch::channel(());
        let links = self.shards().map(|_| LinkState::default());
        let links: Vec<LinkState> = links.collect();
        table.numbers.insert(node, peer);
        let dials = self.shards().zip(&links);
        let dials = dials.map(|(shard, link)| dial::Dial {
            node,
            shard,
            node_address: NodeAddress::new(addresses.clone(), upgrades.clone()),
            lost: Arc::clone(&link.lost),
        });
        let dials: Vec<dial::Dial> = dials.collect();
        let new = Node {
            id: node,
            run: 0,
            weight: 0,
            name: Box::default(),
            release: None,
            // Until gossip reports it as up, or it is forgotten.
            state: MemberState::Down,
            since: Instant::now(),
            discovered: Instant::now(),
            address,
            tls_upgrade,
            links,
            channels: Channels::default(),
        };
        if let Some(previous) = table.nodes.get_mut(usize::from(peer.0)) {
            *previous = new;
            // Shards must learn the number's new owner before any command that uses it.
            self.publish_members(&table);
        } else {
            table.nodes.push(new);
        }
        self.broadcast(|| ClusterCommand::Expect(peer));
        for dial in dials {
            tokio::spawn(dial.run(Arc::clone(self), peer));
        }
        let node_address = NodeAddress::new(addresses, upgrades);
        self.dial_channels(node, &node_address);
        self.replicate_with(ReplicationPeer::Known(node, node_address));
        Some(peer)
    }

    /// Marks a node as up, and updates its address, name and weight. One that is too old for the cluster counts as down.
    pub(super) fn up(self: &Arc<Self>, member: &Member) {
        if !self.own.level.admit(member) {
            self.disconnect(member.node);
            return;
        }
        let Some(peer) = self.number(member.node, true) else {
            return;
        };
        let mut table = self.table();
        let node = &mut table.nodes[usize::from(peer.0)];
        if node.state != MemberState::Up {
            self.cancel_removal(member.node);
            info!(code = "node_up", node = %member.node, name = %member.profile.name, address = %member.profile.address, "A node is up");
            (node.state, node.since) = (MemberState::Up, Instant::now());
        }
        (node.run, node.weight) = (member.run, member.profile.weight);
        node.name.clone_from(&member.profile.name);
        node.release = Release::of(&member.profile);
        node.address.send_replace(Some(member.profile.address));
        self.publish_members(&table);
    }

    /// Closes the links and channels of a refused node. It may have connected before gossip reported its version.
    fn disconnect(&self, id: NodeId) {
        if self.supported_level(id).is_some() {
            self.down(id);
        }
        let mut table = self.table();
        if let Some(peer) = table.numbers.get(&id).copied() {
            table.nodes[usize::from(peer.0)].channels.close();
            self.broadcast(|| ClusterCommand::Down(peer));
        }
    }

    /// Refuses or admits the members after a change of the feature level.
    pub(super) fn review(self: &Arc<Self>, members: impl Iterator<Item = Member>) {
        let active = self.own.level.levels().active;
        for member in members.filter(|_| !self.has_left()) {
            if self
                .supported_level(member.node)
                .is_none_or(|it| it < active)
            {
                self.up(&member);
            }
        }
    }

    /// The highest feature level of this node, or of another that is up.
    pub(super) fn supported_level(&self, id: NodeId) -> Option<FeatureLevel> {
        if id == self.own.node {
            return Some(self.own.level.release.level);
        }
        let table = self.table();
        let node = table.nodes.get(usize::from(table.numbers.get(&id)?.0))?;
        node.release.as_ref().map(|it| it.level)
    }

    /// Sends the member set to all shards, and publishes the known peers.
    fn publish_members(&self, table: &Table) {
        let own = MemberInfo {
            node: self.own.node,
            run: self.own.run,
            weight: table.weight,
        };
        let others = table.nodes.iter().map(|node| {
            let member = MemberInfo {
                node: node.id,
                run: node.run,
                weight: node.weight,
            };
            (member, node.state == MemberState::Up)
        });
        let others: Vec<_> = others.collect();
        let members = Arc::new(MemberSet::new(own, &others));
        self.broadcast(|| ClusterCommand::Members(Arc::clone(&members)));
        self.publish_relay_nodes(table);
        self.publish_known_peers(table);
    }

    /// Tells the shards where to relay QUIC datagrams whose connection is on another node.
    fn publish_relay_nodes(&self, table: &Table) {
        let up = table.nodes.iter().filter(|it| it.state == MemberState::Up);
        let addresses = up.filter_map(|node| Some((node.id, (*node.address.borrow())?.ip())));
        self.broadcast(|| ClusterCommand::RelayNodes {
            addresses: addresses.clone().collect(),
            keys: self.own.keys.clone().into(),
        });
    }

    /// Sends the initial member set, from which the shards learn that they are in a cluster.
    pub(super) fn begin(&self) {
        self.publish_members(&self.table());
    }

    /// Sets this node's relative share of clients.
    pub(super) fn set_weight(&self, weight: u16) {
        let mut table = self.table();
        table.weight = weight;
        self.publish_members(&table);
    }

    /// Whether this node is being fully evacuated.
    pub(super) fn is_draining(&self) -> bool {
        self.table().weight == 0
    }

    /// Whether any other core node is up and accepts clients.
    pub(super) fn has_evacuation_target(&self) -> bool {
        let table = self.table();
        let mut nodes = table.nodes.iter();
        let is_core = |id| {
            let registration = table.map.as_ref().and_then(|map| map.live_node(id));
            registration.is_none_or(|it| it.weight > 0)
        };
        nodes.any(|node| node.state == MemberState::Up && node.weight > 0 && is_core(node.id))
    }

    /// Connections still to be moved off this node; `None` until all shards have started.
    pub(super) fn departing(&self) -> Option<u64> {
        let metrics = self.metrics.iter();
        metrics.map(|metrics| metrics.departing()).sum()
    }

    /// Bytes sent to peers and not yet acknowledged.
    pub(super) fn kept_bytes(&self) -> u64 {
        let metrics = self.metrics.iter();
        metrics.map(|metrics| metrics.kept_bytes()).sum()
    }

    /// The part of [`Self::kept_bytes`] that is for reachable peers.
    pub(super) fn deliverable_bytes(&self) -> u64 {
        let metrics = self.metrics.iter();
        metrics.map(|metrics| metrics.deliverable_bytes()).sum()
    }

    /// Bytes of the replication log.
    pub(super) fn disk_bytes(&self) -> u64 {
        let metrics = self.metrics.iter();
        metrics.map(|metrics| metrics.on_disk_bytes()).sum()
    }

    /// Marks a node as down after it has left or failed.
    pub(super) fn down(&self, id: NodeId) {
        let mut table = self.table();
        let Some(peer) = table.numbers.get(&id).copied() else {
            return;
        };
        let node = &mut table.nodes[usize::from(peer.0)];
        warn!(code = "node_down", node = %id, name = %node.name, "A node is down");
        node.release = None;
        (node.state, node.since) = (MemberState::Down, Instant::now());
        self.broadcast(|| ClusterCommand::Down(peer));
        self.publish_members(&table);
        drop(table);
        self.forget_absent();
    }

    /// Records the state of a link: `Some(is_tls)` if it is open, `None` if it is closed.
    pub(super) fn set_open(&self, peer: Peer, shard: ShardId, open: Option<bool>) {
        let mut table = self.table();
        let node = table.nodes.get_mut(usize::from(peer.0));
        if let Some(node) = node
            && let Some(link) = node.links.get_mut(shard.index())
            && core::mem::replace(&mut link.open, open).is_some()
        {
            node.channels.record_loss();
        }
    }

    /// Wakes the dial task after `shard` has lost its link to `peer`.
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
