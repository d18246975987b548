//! An operator names a node of the cluster that this one has not found by itself.

use core::net::SocketAddr;
use core::time::Duration;
use std::io;

use cluster_link::NodeId;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tracing::info;

use super::dial::HANDSHAKE_TIME;
use super::gossip::GossipCommand;
use super::tls::TlsFailure;
use super::{Cluster, handshake};

/// How long a node that has answered may take to be up. Datagrams get lost, and are sent again after some seconds.
const MEETING_TIME: Duration = Duration::from_secs(12);

/// Addresses of a name that are tried.
const ADDRESSES_MAX: usize = 4;

/// Why this node has not joined another one.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// This broker is no node.
    #[error("this broker is not in a cluster: `cluster.key_file` is not set")]
    Alone,
    /// It is called otherwise than the other one's.
    #[error("the node at {address} belongs to the cluster `{theirs}`, and this one to `{own}`")]
    Cluster {
        /// Where it is.
        address: SocketAddr,
        /// The name of its cluster.
        theirs: Box<str>,
        /// The name of this node's.
        own: Box<str>,
    },
    /// It would have to look for others itself.
    #[error("the node at {0} has left its cluster; restart it first")]
    HasLeft(SocketAddr),
    /// The nodes can't trust each other.
    #[error("the node at {0} has a different cluster key: both need the same `cluster.key_file`")]
    Key(SocketAddr),
    /// This node is none any more.
    #[error("this node has left the cluster; it rejoins when it is restarted")]
    Left,
    /// Something is there, but nothing that can be joined.
    #[error("the server at {0} is not a cluster node, or runs an earlier version")]
    NoNode(SocketAddr),
    /// Nobody can join himself.
    #[error("{0} is this node itself")]
    Own(SocketAddr),
    /// One of the nodes has no certificate that the other one takes.
    #[error("TLS with the node at {address} failed: {trouble}")]
    Tls {
        /// Where it is.
        address: SocketAddr,
        /// What is wrong.
        trouble: TlsFailure,
    },
    /// Only half of what is sent arrives.
    #[error("the node at {0} is reachable over TCP but not over UDP: open the port for both")]
    Silent(SocketAddr),
    /// The name is none, or has no address.
    #[error("`{address}` can't be resolved as a host with a port, such as 10.0.0.2:7946: {source}")]
    Unknown {
        /// What was to be joined.
        address: String,
        /// What the system says.
        source: io::Error,
    },
    /// Nobody is there.
    #[error("no connection to {address}: {source}")]
    Unreachable {
        /// Where a node was to be.
        address: SocketAddr,
        /// What the system says.
        source: io::Error,
    },
}

/// A node that was joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// Its id.
    pub id: NodeId,
    /// Its name.
    pub name: Box<str>,
    /// Where it was found.
    pub address: SocketAddr,
}

impl Cluster {
    /// Joins the node at a name or address with a port, and with it all others that it knows. When this is over, it is up.
    ///
    /// # Errors
    ///
    /// [`JoinError`]; nothing has changed, but for [`JoinError::Silent`]: it is looked for from now on.
    pub async fn join(&self, address: &str) -> Result<Joined, JoinError> {
        if self.nodes.is_parted() {
            return Err(JoinError::Left);
        }
        let unknown = |source| JoinError::Unknown {
            address: address.to_owned(),
            source,
        };
        let addresses = lookup_host(address).await.map_err(unknown)?;
        let mut error = unknown(io::Error::other("the name resolves to no address"));
        for address in addresses.take(ADDRESSES_MAX) {
            match self.meet(address).await {
                Ok(joined) => return Ok(joined),
                Err(problem) => error = problem,
            }
        }
        Err(error)
    }

    async fn meet(&self, address: SocketAddr) -> Result<Joined, JoinError> {
        let own = &self.nodes.own;
        if address == own.address {
            return Err(JoinError::Own(address));
        }
        let unreachable = |source| JoinError::Unreachable { address, source };
        let connected = timeout(HANDSHAKE_TIME, TcpStream::connect(address)).await;
        let socket = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let asking = handshake::ask(socket.map_err(unreachable)?, own);
        let asked = timeout(HANDSHAKE_TIME, asking).await;
        // Whoever says nothing speaks something else.
        let said = asked.map_err(|_| JoinError::NoNode(address))?;
        let other = match said {
            Ok(Some(other)) => other,
            Ok(None) => return Err(JoinError::Key(address)),
            Err(error) => {
                let trouble = TlsFailure::of(&error).cloned();
                let error = trouble.map(|trouble| JoinError::Tls { address, trouble });
                return Err(error.unwrap_or(JoinError::NoNode(address)));
            }
        };
        if other.node == own.node {
            return Err(JoinError::Own(address));
        }
        if other.cluster != own.cluster {
            let (theirs, own) = (other.cluster, own.cluster.clone());
            return Err(JoinError::Cluster {
                address,
                theirs,
                own,
            });
        }
        if other.has_left {
            return Err(JoinError::HasLeft(address));
        }
        self.sources.send_modify(|sources| sources.name(address));
        // Without gossip this node is about to end.
        _ = self.commands.send(GossipCommand::Greet(address)).await;
        let mut known_peers = self.nodes.known_peers();
        let is_up = known_peers.wait_for(|known_peers| {
            let mut up = known_peers.iter().filter(|peer| peer.is_up);
            up.any(|peer| peer.id == other.node)
        });
        let is_up = timeout(MEETING_TIME, is_up).await;
        is_up.map_err(|_| JoinError::Silent(address)).map(drop)?;
        let (id, name) = (other.node, other.name);
        info!(code = "node_joined", node = %id, %name, %address, "Joined another node at an operator's request");
        Ok(Joined { id, name, address })
    }
}
