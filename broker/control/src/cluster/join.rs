//! Joining a node that an operator names, instead of one found by discovery.

use core::net::SocketAddr;
use core::time::Duration;
use std::io;

use cluster_link::link::Introduction;
use cluster_link::{FeatureLevel, LevelMismatch, NodeId, TooOld};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tracing::info;

use super::dial::HANDSHAKE_TIMEOUT;
use super::gossip::GossipCommand;
use super::tls::TlsFailure;
use super::{Cluster, handshake};

/// How long gossip may take to report a reachable node as up. Lost datagrams are resent after some seconds.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(12);

/// Maximum number of addresses tried for a host name.
const ADDRESSES_MAX: usize = 4;

/// Why joining another node failed.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The broker is standalone.
    #[error("this broker is not in a cluster: `cluster.key_file` is not set")]
    Standalone,
    /// The cluster names differ.
    #[error("the node at {address} belongs to the cluster `{theirs}`, and this one to `{own}`")]
    Cluster {
        /// The other node's address.
        address: SocketAddr,
        /// The other node's cluster name.
        theirs: Box<str>,
        /// This node's cluster name.
        own: Box<str>,
    },
    /// The other node has left its cluster.
    #[error("the node at {0} has left its cluster; restart it first")]
    HasLeft(SocketAddr),
    /// The cluster keys differ.
    #[error("the node at {0} has a different cluster key: both need the same `cluster.key_file`")]
    Key(SocketAddr),
    /// This node has left the cluster.
    #[error("this node has left the cluster; it rejoins when it is restarted")]
    Left,
    /// One node does not support the feature level of the other's cluster.
    #[error(transparent)]
    Level(#[from] LevelMismatch),
    /// The server does not speak the cluster protocol.
    #[error("the server at {0} is not a cluster node")]
    NoNode(SocketAddr),
    /// The address is this node's own.
    #[error("{0} is this node itself")]
    Own(SocketAddr),
    /// The TLS handshake failed.
    #[error("TLS with the node at {address} failed: {failure}")]
    Tls {
        /// The other node's address.
        address: SocketAddr,
        /// The cause of the failure.
        failure: TlsFailure,
    },
    /// The other node is too old for this one.
    #[error("the node at {address} is refused: {reason}")]
    TooOld {
        /// The other node's address.
        address: SocketAddr,
        /// The two versions, and the way to upgrade.
        reason: String,
    },
    /// TCP works, but gossip datagrams do not arrive.
    #[error("the node at {0} is reachable over TCP but not over UDP: open the port for both")]
    UdpUnreachable(SocketAddr),
    /// The address is malformed or does not resolve.
    #[error("`{address}` can't be resolved as a host with a port, such as 10.0.0.2:7946: {source}")]
    Unknown {
        /// The address as it was given.
        address: String,
        /// The resolver's error.
        source: io::Error,
    },
    /// The TCP connection failed.
    #[error("no connection to {address}: {source}")]
    Unreachable {
        /// The address that was dialled.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
}

/// A node that was joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// Its ID.
    pub id: NodeId,
    /// Its name.
    pub name: Box<str>,
    /// The address at which it was reached.
    pub address: SocketAddr,
}

impl Cluster {
    /// Joins the cluster of the node at `address`, given as `host:port`. Returns when gossip reports that node as up.
    ///
    /// # Errors
    ///
    /// [`JoinError`]. Nothing changes, except that after [`JoinError::UdpUnreachable`] the address remains a seed.
    pub async fn join(&self, address: &str) -> Result<Joined, JoinError> {
        if self.nodes.has_left() {
            return Err(JoinError::Left);
        }
        let unknown = |source| JoinError::Unknown {
            address: address.to_owned(),
            source,
        };
        let addresses = lookup_host(address).await.map_err(unknown)?;
        let mut error = unknown(io::Error::other("the name resolves to no address"));
        for address in addresses.take(ADDRESSES_MAX) {
            match self.join_address(address).await {
                Ok(joined) => return Ok(joined),
                Err(problem) => error = problem,
            }
        }
        Err(error)
    }

    /// The node at `address`, if it is another one of this cluster.
    pub(super) async fn identify(&self, address: SocketAddr) -> Result<Introduction, JoinError> {
        let own = &self.nodes.own;
        if address == own.address {
            return Err(JoinError::Own(address));
        }
        let unreachable = |source| JoinError::Unreachable { address, source };
        let connected = timeout(HANDSHAKE_TIMEOUT, TcpStream::connect(address)).await;
        let socket = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let introduction = own.introduction(false);
        let identifying = handshake::identify(
            socket.map_err(unreachable)?,
            &own.tls,
            (&introduction, &own.keys.sending),
        );
        let outcome = timeout(HANDSHAKE_TIMEOUT, identifying).await;
        // A server that does not reply speaks another protocol.
        let identity = outcome.map_err(|_| JoinError::NoNode(address))?;
        let other = match identity {
            Ok(Some(other)) => other,
            Ok(None) => return Err(JoinError::Key(address)),
            Err(error) => {
                let failure = TlsFailure::of(&error).cloned();
                let error = failure.map(|failure| JoinError::Tls { address, failure });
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
        Ok(other)
    }

    async fn join_address(&self, address: SocketAddr) -> Result<Joined, JoinError> {
        let (own, other) = (&self.nodes.own, self.identify(address).await?);
        if other.levels.supported < FeatureLevel::OLDEST {
            let own = own.level.release.version.clone();
            let too_old = TooOld::Release { own, other: None };
            let reason = format!("{too_old}; remove any `cluster.max_feature_level`");
            return Err(JoinError::TooOld { address, reason });
        }
        own.level.levels().check(other.levels)?;
        self.sources
            .send_modify(|sources| sources.add_manual(address));
        // If the gossip task has ended, the node is shutting down.
        _ = self.commands.send(GossipCommand::Announce(address)).await;
        let mut known_peers = self.nodes.known_peers();
        let is_up = known_peers.wait_for(|known_peers| {
            let mut up = known_peers.iter().filter(|peer| peer.is_up);
            up.any(|peer| peer.id == other.node)
        });
        tokio::select! {
            is_up = timeout(GOSSIP_TIMEOUT, is_up) => {
                is_up.map_err(|_| JoinError::UdpUnreachable(address)).map(drop)?;
            }
            reason = own.level.until_refused(other.node) => {
                self.sources.send_modify(|sources| sources.remove_manual(address));
                return Err(JoinError::TooOld { address, reason });
            }
        }
        let (id, name) = (other.node, other.name);
        info!(code = "node_joined", node = %id, %name, %address, "Joined another node at an operator's request");
        Ok(Joined { id, name, address })
    }
}
