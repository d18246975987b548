//! Connects one shard to one other node, again and again.

use core::net::SocketAddr;
use core::time::Duration;
use std::io;
use std::sync::Arc;

use cluster_link::{NodeId, Peer};
use shard_runtime::{ClusterOrder, NodeConnection};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tracing::debug;
use wire_message::ShardId;

use super::handshake::{self, Purpose};
use super::nodes::Nodes;

/// What a connection may take to stand.
pub(super) const HANDSHAKE_TIME: Duration = Duration::from_secs(3);

/// Pause after the first attempt that failed. Each further one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Where a node is, for those who connect to it again and again.
#[derive(Debug)]
pub(super) struct NodeAddress {
    /// None: it is not to be looked for.
    address: watch::Receiver<Option<SocketAddr>>,
    /// Told when a connection without TLS may be one with it from now on.
    secure: watch::Receiver<()>,
    pause: Duration,
}

impl NodeAddress {
    pub(super) const fn new(
        address: watch::Receiver<Option<SocketAddr>>,
        secure: watch::Receiver<()>,
    ) -> Self {
        let pause = PAUSE_MIN;
        Self {
            address,
            secure,
            pause,
        }
    }

    /// Waits until the node is to be looked for, and says where. `None`: nobody will know any more.
    pub(super) async fn next(&mut self) -> Option<SocketAddr> {
        self.secure.mark_unchanged();
        loop {
            let address = *self.address.borrow_and_update();
            if address.is_some() {
                return address;
            }
            self.address.changed().await.ok()?;
        }
    }

    /// Waits after an attempt that failed, but not if the node is somewhere else from now on.
    pub(super) async fn rest(&mut self) {
        _ = tokio::time::timeout(self.pause, self.address.changed()).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
    }

    /// Waits until it is worth while to make a connection anew that has no TLS.
    pub(super) async fn can_be_secure(&mut self, is_tls: bool) {
        if is_tls || self.secure.changed().await.is_err() {
            core::future::pending::<()>().await;
        }
    }

    /// The node could be reached.
    pub(super) const fn is_right(&mut self) {
        self.pause = PAUSE_MIN;
    }
}

/// Whom to connect with whom.
pub(super) struct Dial {
    pub(super) node: NodeId,
    pub(super) shard: ShardId,
    pub(super) node_address: NodeAddress,
    /// Told when the shard has lost its connection.
    pub(super) lost: Arc<Notify>,
}

impl Dial {
    pub(super) async fn run(mut self, nodes: Arc<Nodes>, peer: Peer) {
        while let Some(address) = self.node_address.next().await {
            let connecting = self.connect(&nodes, address);
            let connected = tokio::time::timeout(HANDSHAKE_TIME, connecting).await;
            match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(connection) => {
                    let is_tls = connection.stream.is_tls();
                    let order = ClusterOrder::Connected(Box::new(connection));
                    if !nodes.connect(self.shard, order) {
                        continue;
                    }
                    nodes.set_open(peer, self.shard, Some(is_tls));
                    tokio::select! {
                        () = self.lost.notified() => {}
                        // The next connection takes the place of this one, and nothing is lost.
                        () = self.node_address.can_be_secure(is_tls) => {}
                    }
                    nodes.set_open(peer, self.shard, None);
                    self.node_address.is_right();
                }
                Err(error) => {
                    nodes.own.tls.note(address, &error);
                    debug!(code = "node_unreachable", node = %self.node, %address, %error, "A node can't be reached");
                    self.node_address.rest().await;
                }
            }
        }
    }

    async fn connect(&self, nodes: &Arc<Nodes>, address: SocketAddr) -> io::Result<NodeConnection> {
        let socket = TcpStream::connect(address).await?;
        let greeting = nodes.greeting(self.shard);
        let peer = handshake::greet(socket, &nodes.own, greeting, Purpose::Link).await?;
        let is_right = peer.greeting.node == self.node;
        let partner = nodes.partner(&peer.greeting).filter(|_| is_right);
        let partner =
            partner.ok_or_else(|| io::Error::other("a different node is at this address"))?;
        peer.into_connection(partner)
    }
}
