//! Cluster membership, and the connections between this node's shards and other nodes.
//!
//! Gossip discovers the members (`gossip.rs`). Every shard needs a link to every other node. Links are opened (`dial.rs`),
//! accepted (`acceptor.rs`) and secured with TLS or the cluster key (`handshake.rs`) here, then handed to a shard, so no
//! message passes through this thread. One more connection in each direction replicates users, bans and rules
//! (`replication.rs`). Requests for the API and the configuration log use separate connections (`rpc.rs`). These tasks share
//! their state in [`Nodes`].

mod acceptor;
mod access_barrier;
mod departure;
mod dial;
mod evacuation;
mod first_copy;
#[cfg(test)]
mod golden_tests;
mod gossip;
mod handshake;
mod imports;
mod join;
mod level;
mod local_node;
mod mailbox;
mod nodes;
mod partitions;
mod readiness;
mod replica;
mod replication;
mod rpc;
mod seeds;
mod stream;
mod table_lock;
mod ticket_keys;
mod tls;
mod upgrade;
mod view;

use core::net::SocketAddr;

use core::time::Duration;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use broker_consensus::{Consensus, State};
use cluster_link::membership::{Keyring, Profile, ProfileTooLong, Settings};
use cluster_link::{FeatureLevel, LevelMismatch, NodeId, Release};
use hyper::{Request, Response};
use shard_runtime::{ClusterPort, ClusterPorts, ReplicatedMode, StoreHandle};
use shard_tls::TicketKeyring;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;

use self::access_barrier::AppliedPositions;
use self::evacuation::Evacuations;
use self::gossip::{Gossip, GossipCommand};
use self::level::LevelGate;
use self::local_node::LocalNode;
use self::nodes::{Nodes, known_peers};
use self::partitions::Partitions;
use self::rpc::Rpc;
use self::seeds::{SeedResolver, SeedSources};
use self::table_lock::TableLocks;
use self::tls::Tls;
use self::view::SummaryCache;
use crate::access::DynamicAccess;
use crate::clock::wall_time;
use crate::shards::LiveAccess;

pub use self::evacuation::{EvacuationError, EvacuationOrder, EvacuationState, EvacuationView};
pub use self::first_copy::set_aside_damaged_tables;
pub use self::join::{JoinError, Joined};
pub use self::level::RefusedNode;
pub use self::nodes::DepartureError;
pub use self::readiness::Unready;
pub use self::rpc::FromNode;
pub use self::seeds::{Discovery, read_seeds};
pub use self::table_lock::{Table, TableLock};
pub use self::tls::{ClusterTls, TlsFailure};
pub use self::upgrade::find_older_node;
pub use self::view::{
    ClusterView, ConfigGroup, FeaturesView, MemberState, MemberView, NodeFeatures, NodePartitions,
    PartitionsView,
};

/// Capacity of the gossip task's command queue. Full: the sender waits, or drops the command.
const COMMANDS_MAX: usize = 16;

/// The settings with which a node starts.
#[derive(Debug)]
pub struct ClusterStart {
    /// The cluster's name.
    pub cluster: Box<str>,
    /// The node's name.
    pub name: Box<str>,
    /// The node's ID.
    pub node: NodeId,
    /// The incarnation number, which grows with every start.
    pub run: u64,
    /// The address on which it listens for other nodes, over UDP and TCP.
    pub bind: SocketAddr,
    /// The address that other nodes use, if it differs from `bind`.
    pub advertise: Option<SocketAddr>,
    /// Whether it may vote on the configuration.
    pub is_core: bool,
    /// The folder of the configuration log.
    pub consensus: PathBuf,
    /// Where to look for other nodes.
    pub discovery: Discovery,
    /// The file that persists the list of peers.
    pub known_peers: PathBuf,
    /// Its share of clients, relative to others: at least 1.
    pub weight: u16,
    /// The cluster's keys.
    pub keys: Keyring,
    /// The TLS settings; with `None`, connections are encrypted with the cluster key.
    pub tls: Option<ClusterTls>,
    /// The session ticket keys of the listeners.
    pub ticket_keys: TicketKeyring,
    /// 16 random bytes.
    pub salt: [u8; 16],
    /// The default Server Reference for evacuated clients, if any.
    pub server_reference: Option<Box<str>>,
    /// The settings of session replication.
    pub replication: ReplicatedMode,
    /// The file that names the partition map to which the stored partitions belong.
    pub map_id: PathBuf,
    /// Whether its store is damaged. It then votes, but does not register in the partition map.
    pub is_damaged: bool,
    /// Its rack or availability zone.
    pub rack: String,
    /// See [`broker_consensus::MapSettings::recover_after`].
    pub recover_after: Option<Duration>,
    /// The highest feature level that it offers.
    pub max_level: FeatureLevel,
}

/// Why the cluster node could not start.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The address is in use or not local.
    #[error("`cluster.bind`: can't listen on {address}")]
    Bind {
        /// The configured address.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
    /// The configuration log can't be opened.
    #[error("`node.data_dir`: open the folder `consensus`")]
    Consensus(#[source] io::Error),
    /// The stored feature level is above the configured maximum.
    #[error("`cluster.max_feature_level`")]
    Level(#[from] LevelMismatch),
    /// The store has partitions of an unknown map.
    #[error("`node.data_dir`: the store holds partitions, but the ID of their map can't be read")]
    MapId(#[source] io::Error),
    /// The import sources can't be listed.
    #[error("`node.data_dir`: read the folder `imports`")]
    Imports(#[source] io::Error),
    /// The node's gossip profile is too long.
    #[error("`node.name`")]
    Profile(#[from] ProfileTooLong),
    /// The shards' notifier can't be registered with the runtime.
    #[error("connect to the shards")]
    Shards(#[source] io::Error),
}

/// A running node. It ends with the tokio runtime that it was started on.
#[derive(Debug)]
pub struct Cluster {
    nodes: Arc<Nodes>,
    commands: mpsc::Sender<GossipCommand>,
    sources: watch::Sender<SeedSources>,
    evacuations: Arc<Evacuations>,
    rpc: Arc<Rpc>,
    summary: SummaryCache,
    table_locks: Arc<TableLocks>,
    pub(crate) consensus: Consensus,
}

impl Cluster {
    /// Spawns the node's tasks on the current tokio runtime, without waiting for other nodes. A new configuration log begins
    /// with `initial`, and `routes` serves the requests of other nodes.
    ///
    /// # Errors
    ///
    /// [`ClusterError`].
    pub(crate) async fn start(
        mut start: ClusterStart,
        mut ports: ClusterPorts,
        store: Option<StoreHandle>,
        access: Arc<LiveAccess>,
        initial: State,
        mut routes: Router,
    ) -> Result<Self, ClusterError> {
        let (listener, socket, address) = bind(&start).await?;
        let partitions = Partitions::open(&start, ports.proposals.take(), store).await?;
        let shards = ports.ports.len();
        let metrics = ports.ports.iter().map(ClusterPort::metrics).collect();
        let (sender, shard_commands) = mpsc::unbounded_channel();
        let profile = profile(&start, address);
        let own = local_node(&mut start, &profile);
        let (replications, replication_receiver) = mpsc::unbounded_channel();
        let nodes = Nodes::new(own, profile.weight, shards, sender, replications, metrics);
        let nodes = Arc::new(nodes);
        nodes.begin();
        mailbox::start(ports, shard_commands, &nodes).map_err(ClusterError::Shards)?;
        let previous = start.known_peers.clone();
        let previous = spawn_blocking(move || known_peers::read(&previous)).await;
        nodes.restore_peers(previous.unwrap_or_default());
        tokio::spawn(known_peers::persist(start.known_peers, Arc::clone(&nodes)));
        let rpc = Rpc::new(Arc::clone(&nodes));
        let member = (start.consensus, start.is_core, start.recover_after);
        let consensus = replica::start(&rpc, member, initial).await?;
        if let Some(partitions) = partitions {
            routes = partitions.add_routes(&rpc, access.dispatcher.clone(), routes);
            partitions.start(&nodes, &consensus, access.dynamic.gate.clone());
        }
        let (commands, command_receiver) = mpsc::channel(COMMANDS_MAX);
        let evacuations = Arc::new(Evacuations::new(
            Arc::clone(&nodes),
            commands.clone(),
            start.server_reference,
            profile.weight,
        ));
        let settings = Settings {
            // Gossip keys are derived from this, so nodes before link version 3 never become members.
            cluster: format!("{}/3", start.cluster).into(),
            node: start.node,
            run: start.run,
            salt: start.salt,
            keys: start.keys,
            profile,
            seeds: Vec::new(),
            removed: Vec::new(),
        };
        let gossip = Gossip::new(settings, socket, Arc::clone(&nodes))?;
        let (sources, source_receiver) = watch::channel(SeedSources::new(start.discovery));
        let (found, addresses) = mpsc::channel(1);
        tokio::spawn(SeedResolver::new(source_receiver, Arc::clone(&nodes)).run(found));
        tokio::spawn(gossip.run(command_receiver, addresses));
        let routes = ticket_keys::start(&rpc, start.ticket_keys, routes);
        let routes = replica::routes(consensus.clone(), routes);
        let applied = AppliedPositions::default();
        let table_locks = TableLocks::new(Arc::clone(&rpc), applied.clone());
        let routes = Arc::clone(&table_locks).routes(applied.clone().routes(routes));
        tokio::spawn(acceptor::serve(listener, Arc::clone(&nodes), routes));
        let replicate = replication::run(replication_receiver, Arc::clone(&nodes), access, applied);
        tokio::spawn(replicate);
        Ok(Self {
            nodes,
            commands,
            sources,
            evacuations,
            rpc,
            summary: SummaryCache::default(),
            table_locks,
            consensus,
        })
    }

    /// Sends a request to another node.
    pub(crate) async fn send(
        &self,
        node: NodeId,
        request: Request<Body>,
    ) -> io::Result<Response<Body>> {
        self.rpc.send(node, request).await
    }

    /// See [`BrokerHandle::lock_table`](crate::BrokerHandle::lock_table).
    pub(crate) async fn lock_table(&self, table: Table, access: &DynamicAccess) -> TableLock {
        self.table_locks.lock(table, access).await
    }

    /// Whether this node has left the cluster.
    pub(crate) fn has_left(&self) -> bool {
        self.nodes.has_left()
    }

    /// This node's advertised address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.nodes.own.address
    }

    /// This node's view of the cluster.
    #[must_use]
    pub fn view(&self) -> ClusterView {
        let view = self.nodes.view();
        ClusterView {
            evacuation: self.evacuations.view(),
            partitions: self
                .nodes
                .map()
                .map(|map| self.summary.view(map, self.nodes.reachable(), &view)),
            configuration: replica::describe(&self.consensus, &view),
            ..view
        }
    }

    /// See [`BrokerHandle::live_nodes`](crate::BrokerHandle::live_nodes).
    pub(crate) fn live_nodes(&self) -> Option<(String, Vec<NodeId>)> {
        let current = self.consensus.applied()?.state.partitions.clone()?;
        let mut live: Vec<_> = current.map.live_nodes().map(|it| it.member.node).collect();
        let reachable = self.nodes.reachable();
        let reached = live.iter().filter(|id| reachable.contains(*id)).count();
        // The map that a node has stored before its restart is outdated.
        if 2 * reached <= live.len() || !readiness::is_registered(&self.nodes, &current.map) {
            live.clear();
        }
        Some((format!("{:012x}", current.origin() >> 16), live))
    }

    /// Starts moving clients to other nodes. This node immediately reports that it is not ready.
    ///
    /// # Errors
    ///
    /// [`EvacuationError`]; no client is moved.
    pub fn evacuate(&self, order: EvacuationOrder) -> Result<(), EvacuationError> {
        // Only a full evacuation gives up the Raft vote; a rebalance keeps it.
        let voter = order.is_whole.then(|| self.consensus.clone());
        self.evacuations.begin(order, voter)
    }

    /// Stops the evacuation, and returns whether there was one. Redirected clients may reconnect.
    #[must_use]
    pub fn end_evacuation(&self) -> bool {
        self.evacuations.end()
    }

    /// Whether this node can serve persistent clients, and is not being evacuated or rebalanced.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.unready().is_none() && self.evacuations.view().is_none()
    }

    /// Why this node can't serve persistent clients, if it can't.
    #[must_use]
    pub fn unready(&self) -> Option<Unready> {
        *self.nodes.unready.borrow()
    }

    /// Whether this node has found in the last hour that its data directory is an old copy.
    #[must_use]
    pub fn was_rolled_back(&self) -> bool {
        self.nodes
            .rolled_back_at
            .borrow()
            .is_some_and(|at| at.elapsed() < Duration::from_hours(1))
    }

    /// Replaces the discovery settings. Known members are kept.
    pub(crate) fn set_discovery(&self, discovery: Discovery) {
        self.sources.send_if_modified(|sources| {
            let is_changed = sources.discovery != discovery;
            sources.discovery = discovery;
            is_changed
        });
    }

    /// Changes which share of clients this node takes, relative to others.
    pub(crate) fn set_weight(&self, weight: u16) {
        self.evacuations.set_weight(scale_weight(weight));
    }

    /// Replaces the TLS settings. Connections with TLS are kept, and those without are reopened.
    pub(crate) fn set_tls(&self, tls: Option<ClusterTls>) {
        self.nodes.set_tls(tls);
    }

    /// Removes the down nodes with this name or ID from the whole cluster.
    ///
    /// # Errors
    ///
    /// [`DepartureError`]; the membership is unchanged.
    pub fn remove(&self, name: &str) -> Result<(), DepartureError> {
        if !self.nodes.has_left() && readiness::lacks_majority(&self.nodes, &self.consensus) {
            return Err(DepartureError::NoMajority);
        }
        self.nodes.remove(name, wall_time())
    }
}

/// Binds the node's sockets, and returns them with the advertised address.
async fn bind(start: &ClusterStart) -> Result<(TcpListener, UdpSocket, SocketAddr), ClusterError> {
    let address = start.bind;
    let failed = |source| ClusterError::Bind { address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    let socket = UdpSocket::bind(bound).await.map_err(failed)?;
    let mut advertised = start.advertise.unwrap_or(bound);
    if advertised.port() == 0 {
        advertised.set_port(bound.port());
    }
    Ok((listener, socket, advertised))
}

/// What this node announces by gossip.
fn profile(start: &ClusterStart, address: SocketAddr) -> Profile {
    let mut profile = Profile::new(&start.name, address);
    profile.weight = scale_weight(start.weight);
    release(start).announce(&mut profile);
    profile
}

fn release(start: &ClusterStart) -> Release {
    Release {
        version: env!("CARGO_PKG_VERSION").into(),
        level: start.max_level.min(FeatureLevel::LATEST),
    }
}

/// Describes this node, and takes the TLS settings out of `start`.
fn local_node(start: &mut ClusterStart, profile: &Profile) -> LocalNode {
    LocalNode {
        cluster: start.cluster.clone(),
        name: start.name.clone(),
        node: start.node,
        run: start.run,
        address: profile.address,
        level: LevelGate::new(release(start)),
        keys: start.keys.clone(),
        tls: Tls::new(start.tls.take()),
        replication: start.replication,
    }
}

/// Scales a configured weight to the unit used in gossip.
const fn scale_weight(weight: u16) -> u16 {
    weight.saturating_mul(Profile::WEIGHT)
}
