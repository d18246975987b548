//! Keeps one shard connected to one other node.

use core::net::SocketAddr;
use core::time::Duration;
use std::io;
use std::sync::Arc;

use cluster_link::{NodeId, Peer};
use shard_runtime::{ClusterCommand, NodeConnection};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tracing::debug;
use wire_message::ShardId;

use super::handshake::{self, Purpose};
use super::nodes::Nodes;

/// Time limit for connecting and completing the handshake.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// The delay after the first failed attempt. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_millis(50);

/// The maximum delay between attempts.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// A node's current address, with the state of the reconnect back-off.
#[derive(Clone, Debug)]
pub(super) struct NodeAddress {
    /// `None` while the node should not be dialled.
    address: watch::Receiver<Option<SocketAddr>>,
    /// Signals that a connection without TLS may now be upgraded.
    tls_upgrade: watch::Receiver<()>,
    backoff: Duration,
}

impl NodeAddress {
    pub(super) const fn new(
        address: watch::Receiver<Option<SocketAddr>>,
        tls_upgrade: watch::Receiver<()>,
    ) -> Self {
        let backoff = BACKOFF_MIN;
        Self {
            address,
            tls_upgrade,
            backoff,
        }
    }

    /// Waits until the node has an address. Returns `None` once its entry in the member table is dropped.
    pub(super) async fn next(&mut self) -> Option<SocketAddr> {
        self.tls_upgrade.mark_unchanged();
        loop {
            let address = *self.address.borrow_and_update();
            if address.is_some() {
                return address;
            }
            self.address.changed().await.ok()?;
        }
    }

    /// Sleeps after a failed attempt. An update of the address ends the sleep early.
    pub(super) async fn back_off(&mut self) {
        _ = tokio::time::timeout(self.backoff, self.address.changed()).await;
        self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
    }

    /// Waits until reconnecting could add TLS. Never returns if the connection already has it.
    pub(super) async fn until_tls_upgrade(&mut self, is_tls: bool) {
        if is_tls || self.tls_upgrade.changed().await.is_err() {
            core::future::pending::<()>().await;
        }
    }

    /// Resets the back-off after a successful connection.
    pub(super) const fn reset_backoff(&mut self) {
        self.backoff = BACKOFF_MIN;
    }
}

/// The task that maintains the link from a shard to a node.
pub(super) struct Dial {
    pub(super) node: NodeId,
    pub(super) shard: ShardId,
    pub(super) node_address: NodeAddress,
    /// Notified when the shard has lost its connection.
    pub(super) lost: Arc<Notify>,
}

impl Dial {
    pub(super) async fn run(mut self, nodes: Arc<Nodes>, peer: Peer) {
        while let Some(address) = self.node_address.next().await {
            let connecting = self.connect(&nodes, address);
            let connected = tokio::time::timeout(HANDSHAKE_TIMEOUT, connecting).await;
            match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(connection) => {
                    let is_tls = connection.stream.is_tls();
                    let command = ClusterCommand::Connected(Box::new(connection));
                    if !nodes.connect(self.shard, command) {
                        continue;
                    }
                    nodes.set_open(peer, self.shard, Some(is_tls));
                    tokio::select! {
                        () = self.lost.notified() => {}
                        // The next connection replaces this one without losing messages.
                        () = self.node_address.until_tls_upgrade(is_tls) => {}
                    }
                    nodes.set_open(peer, self.shard, None);
                    self.node_address.reset_backoff();
                }
                Err(error) => {
                    nodes.own.tls.record_failure(address, &error);
                    debug!(code = "node_unreachable", node = %self.node, %address, %error, "A node can't be reached");
                    self.node_address.back_off().await;
                }
            }
        }
    }

    async fn connect(&self, nodes: &Arc<Nodes>, address: SocketAddr) -> io::Result<NodeConnection> {
        let socket = TcpStream::connect(address).await?;
        let identity = nodes.identity(self.shard);
        let peer =
            handshake::initiate(socket, &nodes.own, self.node, identity, Purpose::Link).await?;
        let partner = nodes.incarnation(&peer.identity);
        let partner = partner
            .ok_or_else(|| io::Error::other("the node can't be added to the member table"))?;
        peer.into_connection(partner)
    }
}
