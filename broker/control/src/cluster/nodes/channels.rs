//! Keeps the replication channels with every other node open.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Instant;

use broker_consensus::{TICK, next_tick};
use cluster_link::NodeId;
use futures_util::future::join_all;
use shard_replication::{FlapDetector, Incarnation, Mesh};
use shard_runtime::{ChannelHandle, ClusterCommand};
use tokio::net::TcpStream;
use tokio::time::{timeout, timeout_at};
use tracing::debug;
use wire_message::ShardId;

use super::{Node, Nodes, Table};
use crate::cluster::dial::{HANDSHAKE_TIMEOUT, NodeAddress};
use crate::cluster::handshake::{self, PeerConnection, Purpose};

/// The channels with one node.
#[derive(Debug)]
pub(super) struct Channels {
    /// Which channels are needed, according to the last handshake.
    mesh: Option<Mesh>,
    /// By local and remote shard, each with whether it uses TLS.
    handles: BTreeMap<(ShardId, ShardId), (ChannelHandle, bool)>,
    /// Since when a channel or a link has been missing.
    pub(super) broken_since: Option<Instant>,
    /// The losses of both channels and links, timed from `created`.
    flaps: FlapDetector,
    created: Instant,
}

impl Default for Channels {
    fn default() -> Self {
        Self {
            mesh: None,
            handles: BTreeMap::new(),
            broken_since: None,
            flaps: FlapDetector::new(handshake::USER_TIMEOUT),
            created: Instant::now(),
        }
    }
}

impl Channels {
    pub(super) fn record_loss(&mut self) {
        self.flaps.record_loss(self.created.elapsed());
    }

    pub(super) fn is_flapping(&self) -> bool {
        self.flaps.is_flapping(self.created.elapsed())
    }

    pub(super) fn is_lossy(&self) -> bool {
        self.flaps.is_lossy(self.created.elapsed())
    }

    pub(super) fn close(&mut self) {
        self.handles.clear();
    }

    fn is_open(&self, local: ShardId, remote: ShardId) -> bool {
        let channel = self.handles.get(&(local, remote));
        channel.is_some_and(|(handle, _)| handle.is_open())
    }

    /// The first remote shard with which `local` needs a channel, and has none.
    fn missing(&self, local: ShardId) -> Option<ShardId> {
        let Some(mesh) = self.mesh else {
            return Some(ShardId(0));
        };
        mesh.remotes(local)
            .find(|remote| !self.is_open(local, *remote))
    }
}

impl Table {
    pub(super) fn channels(&mut self, node: NodeId) -> Option<&mut Channels> {
        let peer = self.numbers.get(&node)?;
        Some(&mut self.nodes.get_mut(usize::from(peer.0))?.channels)
    }
}

impl Nodes {
    /// Whether this node has that shard.
    pub(in crate::cluster) fn has_shard(&self, shard: ShardId) -> bool {
        shard.index() < self.shards
    }

    /// Hands a dialled or accepted channel to a shard.
    pub(in crate::cluster) fn add_channel(
        self: &Arc<Self>,
        local: ShardId,
        peer: PeerConnection,
    ) -> io::Result<()> {
        let refused = || io::Error::other("the two nodes are not members of one cluster");
        let (identity, is_tls) = (peer.identity, peer.is_tls());
        let partner = self.incarnation(&identity).ok_or_else(refused)?;
        let connection = Box::new(peer.into_connection(partner)?);
        let mut table = self.table();
        let channels = table.channels(identity.node).filter(|_| !self.has_left());
        let channels = channels.ok_or_else(refused)?;
        let (own, handle) = ChannelHandle::pair();
        channels.mesh = Some(Mesh::new(self.shards, identity.shards.into()));
        channels.flaps.set_incarnation(Incarnation(partner.run));
        let replaced = channels
            .handles
            .insert((local, connection.shard), (own, is_tls));
        if replaced.is_some() {
            channels.record_loss();
        }
        self.send(
            local,
            ClusterCommand::Channel(identity.node, connection, handle),
        );
        Ok(())
    }

    /// The nodes with which a channel or a link was missing in all calls during the last `duration`, or is lost again and again.
    pub(in crate::cluster) fn unreachable_for(&self, duration: Duration) -> BTreeSet<NodeId> {
        let (mut table, mut unreachable) = (self.table(), BTreeSet::new());
        for node in &mut table.nodes {
            let is_connected = self.is_connected(node);
            if node.channels.is_flapping() {
                unreachable.insert(node.id);
            }
            let since = &mut node.channels.broken_since;
            if is_connected {
                *since = None;
                node.channels.flaps.record_connected();
            } else if since.get_or_insert_with(Instant::now).elapsed() >= duration {
                unreachable.insert(node.id);
            }
        }
        unreachable
    }

    /// This node, and those with which all links and channels are open.
    pub(in crate::cluster) fn reachable(&self) -> BTreeSet<NodeId> {
        let table = self.table();
        let others = table.nodes.iter().filter(|node| self.is_connected(node));
        others.map(|node| node.id).chain([self.own.node]).collect()
    }

    fn is_connected(&self, node: &Node) -> bool {
        node.links.iter().all(|link| link.open.is_some())
            && self.shards().all(|it| node.channels.missing(it).is_none())
    }

    /// Starts the task that dials a new node, if this node has the lower ID.
    pub(super) fn dial_channels(self: &Arc<Self>, node: NodeId, address: &NodeAddress) {
        if self.own.node < node {
            tokio::spawn(dial(Arc::clone(self), node, address.clone()));
        }
    }
}

async fn dial(nodes: Arc<Nodes>, node: NodeId, mut node_address: NodeAddress) {
    while let Some(address) = node_address.next().await {
        if let Err(error) = connect_node(&nodes, node, address).await {
            nodes.own.tls.record_failure(address, &error);
            debug!(code = "node_unreachable", %node, %address, %error, "A node can't be reached");
            node_address.back_off().await;
            continue;
        }
        node_address.reset_backoff();
        // Each tick checks for closed channels.
        let deadline = next_tick(TICK);
        let upgrade = timeout_at(deadline, node_address.until_tls_upgrade(false)).await;
        if upgrade.is_ok()
            && let Some(channels) = nodes.table().channels(node)
        {
            channels.handles.retain(|_, (_, is_tls)| *is_tls);
        }
    }
}

/// Opens the missing channels. The first shard goes first, because its handshake tells which others are needed now.
async fn connect_node(nodes: &Arc<Nodes>, node: NodeId, address: SocketAddr) -> io::Result<()> {
    connect_missing(nodes, node, ShardId(0), address).await?;
    let incomplete: Vec<_> = nodes
        .table()
        .channels(node)
        .map_or_else(Vec::new, |channels| {
            nodes
                .shards()
                .filter(|it| channels.missing(*it).is_some())
                .collect()
        });
    let connect = |local| connect_missing(nodes, node, local, address);
    join_all(incomplete.into_iter().map(connect))
        .await
        .into_iter()
        .collect()
}

/// Dials for one local shard in ascending order, each remote shard at most once.
async fn connect_missing(
    nodes: &Arc<Nodes>,
    node: NodeId,
    local: ShardId,
    address: SocketAddr,
) -> io::Result<()> {
    let mut previous = None;
    loop {
        let missing = nodes
            .table()
            .channels(node)
            .and_then(|it| it.missing(local));
        let Some(remote) = missing.filter(|_| missing > previous) else {
            return Ok(());
        };
        previous = missing;
        let connecting = async {
            let socket = TcpStream::connect(address).await?;
            let (identity, purpose) = (nodes.identity(local), Purpose::Channel(remote));
            handshake::initiate(socket, &nodes.own, node, identity, purpose).await
        };
        let peer = timeout(HANDSHAKE_TIMEOUT, Box::pin(connecting)).await??;
        nodes.add_channel(local, peer)?;
    }
}
