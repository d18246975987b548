//! This process as a node of a cluster: it keeps in touch with the others and gives the shards their connections.
//!
//! Gossip says which nodes there are (`gossip.rs`). Every shard is to have a connection to every other node, which
//! is made here (`dial.rs`) and accepted here (`acceptor.rs`), sealed by TLS or with the cluster's key (`handshake.rs`), and then
//! belongs to a shard: no message passes through this thread. One more connection in each direction is for users, bans and rules, which
//! are the same everywhere (`replication.rs`). Requests
//! for the API and for the configuration log use connections of their own (`rpc.rs`). All that these tasks know together stands in [`Nodes`].

mod acceptor;
mod dial;
mod evacuation;
mod gossip;
mod handshake;
mod join;
mod local_node;
mod mailbox;
mod nodes;
mod replica;
mod replication;
mod rpc;
mod seeds;
mod stream;
mod tls;
mod view;

use core::net::SocketAddr;
use core::time::Duration;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use broker_consensus::{Consensus, State};
use cluster_link::NodeId;
use cluster_link::membership::{Keyring, Profile, ProfileTooLong, Settings};
use hyper::{Request, Response};
use shard_runtime::{ClusterPort, ClusterPorts};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::spawn_blocking;
use tracing::info;

use self::evacuation::Evacuations;
use self::gossip::{Gossip, GossipCommand};
use self::local_node::LocalNode;
use self::nodes::{Nodes, known_peers};
use self::rpc::Rpc;
use self::seeds::{SeedResolver, SeedSources};
use self::tls::Tls;
use crate::clock::wall_time;
use crate::shards::LiveAccess;

pub use self::evacuation::{EvacuationError, EvacuationOrder, EvacuationState, EvacuationView};
pub use self::join::{JoinError, Joined};
pub use self::nodes::DepartureError;
pub(crate) use self::replica::APPLIED;
pub use self::rpc::FromNode;
pub use self::seeds::{Discovery, read_seeds};
pub use self::tls::{ClusterTls, TlsFailure};
pub use self::view::{ClusterView, ConfigGroup, MemberState, MemberView};

/// Commands for the gossip that wait. Full: who wants to say more waits, or does not say it.
const COMMANDS_MAX: usize = 16;

/// What a node is started with.
#[derive(Debug)]
pub struct ClusterStart {
    /// The cluster's name.
    pub cluster: Box<str>,
    /// The node's name.
    pub name: Box<str>,
    /// Its id.
    pub node: NodeId,
    /// The number of this start, higher than all before.
    pub run: u64,
    /// Where it hears from other nodes, with datagrams and connections.
    pub bind: SocketAddr,
    /// Where they reach it, if not there.
    pub advertise: Option<SocketAddr>,
    /// Whether it may vote on the configuration.
    pub is_core: bool,
    /// The folder of the configuration log.
    pub consensus: PathBuf,
    /// Where to look for other nodes.
    pub discovery: Discovery,
    /// The file in which it remembers the others.
    pub known_peers: PathBuf,
    /// Its share of clients, relative to others: at least 1.
    pub weight: u16,
    /// The cluster's keys.
    pub keys: Keyring,
    /// Its certificate; `None`: connections are sealed with the cluster's key.
    pub tls: Option<ClusterTls>,
    /// 16 random bytes.
    pub salt: [u8; 16],
    /// How long a client waits for its session on a node that does not answer.
    pub session_wait: Duration,
    /// Where clients are to go that this node sends away; `None`: they have to know.
    pub server_reference: Option<Box<str>>,
}

/// The node could not start; it is alone.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The address is taken or not ours.
    #[error("`cluster.bind`: can't listen on {address}")]
    Bind {
        /// Where we wanted to listen.
        address: SocketAddr,
        /// What the kernel said.
        source: io::Error,
    },
    /// The configuration log can't be opened.
    #[error("`node.data_dir`: open the folder `consensus`")]
    Consensus(#[source] io::Error),
    /// What the node says of itself is too long.
    #[error("`node.name`")]
    Profile(#[from] ProfileTooLong),
    /// The shards can't be heard.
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
    pub(crate) consensus: Consensus,
}

impl Cluster {
    /// Starts everything on the current tokio runtime. Nothing waits for other nodes. A new configuration log begins
    /// with `initial`, and `routes` answers the requests of other nodes.
    ///
    /// # Errors
    ///
    /// [`ClusterError`].
    pub(crate) async fn start(
        start: ClusterStart,
        ports: ClusterPorts,
        access: Arc<LiveAccess>,
        initial: State,
        routes: Router,
    ) -> Result<Self, ClusterError> {
        let (listener, socket, address) = bind(&start).await?;
        let shards = ports.ports.len();
        let figures = ports.ports.iter().map(ClusterPort::figures).collect();
        let (orders, to_carry) = mpsc::unbounded_channel();
        let mut profile = Profile::new(&start.name, address);
        profile.weight = weigh(start.weight);
        let own = LocalNode {
            cluster: start.cluster.clone(),
            name: start.name.clone(),
            node: start.node,
            run: start.run,
            address,
            session_wait: start.session_wait,
            keys: start.keys.clone(),
            tls: Tls::new(start.tls),
        };
        let (replications, to_share) = mpsc::unbounded_channel();
        let nodes = Nodes::new(own, profile.weight, shards, orders, replications, figures);
        let nodes = Arc::new(nodes);
        nodes.begin();
        mailbox::start(ports, to_carry, &nodes).map_err(ClusterError::Shards)?;
        let former = start.known_peers.clone();
        let former = spawn_blocking(move || known_peers::read(&former)).await;
        nodes.recall(former.unwrap_or_default());
        tokio::spawn(known_peers::keep(start.known_peers, Arc::clone(&nodes)));
        let rpc = Rpc::new(Arc::clone(&nodes));
        let consensus = replica::start(&rpc, (start.consensus, start.is_core), initial).await;
        let consensus = consensus.map_err(ClusterError::Consensus)?;
        let (commands, to_say) = mpsc::channel(COMMANDS_MAX);
        let evacuations = Arc::new(Evacuations::new(
            Arc::clone(&nodes),
            commands.clone(),
            start.server_reference,
            profile.weight,
        ));
        let settings = Settings {
            cluster: start.cluster,
            node: start.node,
            run: start.run,
            salt: start.salt,
            keys: start.keys,
            profile,
            seeds: Vec::new(),
            removed: Vec::new(),
        };
        let gossip = Gossip::new(settings, socket, Arc::clone(&nodes))?;
        let (sources, to_search) = watch::channel(SeedSources::new(start.discovery));
        let (found, addresses) = mpsc::channel(1);
        tokio::spawn(SeedResolver::new(to_search, Arc::clone(&nodes)).run(found));
        tokio::spawn(gossip.run(to_say, addresses));
        let routes = replica::routes(consensus.clone(), routes);
        tokio::spawn(acceptor::serve(listener, Arc::clone(&nodes), routes));
        tokio::spawn(replication::share(to_share, Arc::clone(&nodes), access));
        Ok(Self {
            nodes,
            commands,
            sources,
            evacuations,
            rpc,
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

    /// Whether this node has left the cluster.
    pub(crate) fn has_left(&self) -> bool {
        self.nodes.is_parted()
    }

    /// Where other nodes reach this one.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.nodes.own.address
    }

    /// What this node knows of the cluster.
    #[must_use]
    pub fn view(&self) -> ClusterView {
        let view = self.nodes.view();
        ClusterView {
            evacuation: self.evacuations.view(),
            configuration: replica::describe(&self.consensus, &view),
            ..view
        }
    }

    /// Has this node give its clients away. It is not ready from here on.
    ///
    /// # Errors
    ///
    /// [`EvacuationError`]; everybody stays.
    pub fn evacuate(&self, order: EvacuationOrder) -> Result<(), EvacuationError> {
        let voter = order.is_whole.then(|| self.consensus.clone());
        self.evacuations.begin(order, voter)
    }

    /// Ends that; false if this node does not do it. Who has been told to go may come back.
    #[must_use]
    pub fn end_evacuation(&self) -> bool {
        self.evacuations.end()
    }

    /// Whether clients are to use other nodes.
    #[must_use]
    pub fn is_evacuating(&self) -> bool {
        self.evacuations.view().is_some()
    }

    /// Looks for other nodes elsewhere from now on. Those that are known stay so.
    pub(crate) fn look_for_others(&self, discovery: Discovery) {
        self.sources.send_if_modified(|sources| {
            let is_news = sources.discovery != discovery;
            sources.discovery = discovery;
            is_news
        });
    }

    /// Changes which share of clients this node takes, relative to others.
    pub(crate) fn set_weight(&self, weight: u16) {
        self.evacuations.set_weight(weigh(weight));
    }

    /// Shows other certificates and goes by other rules from now on. Connections that have TLS go on as they are, and those
    /// without are made anew.
    pub(crate) fn set_tls(&self, tls: Option<ClusterTls>) {
        self.nodes.set_tls(tls);
    }

    /// Says goodbye, so that others need not find out that this node is gone.
    pub async fn leave(&self) {
        self.say(GossipCommand::Leave).await;
    }

    /// The same for a node that goes on alone, until it is started again.
    ///
    /// # Errors
    ///
    /// [`DepartureError::Left`].
    pub async fn part(&self) -> Result<(), DepartureError> {
        if self.nodes.is_parted() {
            return Err(DepartureError::Left);
        }
        info!(
            code = "node_left",
            "This node has left the cluster and runs standalone"
        );
        // Without a majority, the others remove this node when they can.
        _ = self.consensus.retire().await;
        self.say(GossipCommand::Part).await;
        Ok(())
    }

    /// Has all nodes forget those of this name or id that are away, and won't come back.
    ///
    /// # Errors
    ///
    /// [`DepartureError`]; they are waited for as before.
    pub fn remove(&self, name: &str) -> Result<(), DepartureError> {
        self.nodes.remove(name, wall_time())
    }

    async fn say(&self, command: impl FnOnce(oneshot::Sender<()>) -> GossipCommand) {
        let (said, is_said) = oneshot::channel();
        if self.commands.send(command(said)).await.is_ok() {
            // Fails only if the gossip is over already.
            _ = is_said.await;
        }
    }
}

/// The node's sockets, and the address at which the others reach them.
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

/// A weight as nodes tell it each other.
const fn weigh(weight: u16) -> u16 {
    weight.saturating_mul(Profile::WEIGHT)
}
