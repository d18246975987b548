//! The processes that are one broker.

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use broker_control::{Desk, Insider, MemberState, MemberView, Snapshot};
use serde::Serialize;
use utoipa::ToSchema;

use crate::input::Named;
use crate::problem::{ErrorCode, Problem};

/// A node. Of one that does not answer only name and state are known
#[derive(Serialize, ToSchema)]
pub(crate) struct Node {
    #[serde(rename = "node")]
    name: String,
    #[serde(rename = "node_status")]
    status: NodeStatus,
    #[serde(flatten)]
    more: Option<NodeFigures>,
}

/// Whether a node is there
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum NodeStatus {
    Running,
    Stopped,
}

/// What a node knows of itself
#[derive(Serialize, ToSchema)]
struct NodeFigures {
    version: &'static str,
    /// The I/O backend in use: `io_uring` or `epoll`
    io: &'static str,
    /// Milliseconds since the start
    uptime: u64,
    /// Sessions, with and without a client
    connections: u64,
    /// Clients that are there
    live_connections: u64,
    /// Open files that the process may have
    max_fds: u64,
    /// Open files that it has
    open_fds: u64,
    /// Bytes of memory that the process has
    memory_used: u64,
    /// Bytes of memory that it may have: the machine's, or its cgroup's limit
    memory_total: u64,
    /// Always `Opensource`
    edition: &'static str,
    /// The machine's load average over one minute
    load1: f64,
    /// Over five minutes
    load5: f64,
    /// Over fifteen minutes
    load15: f64,
}

impl From<&Snapshot> for Node {
    fn from(snapshot: &Snapshot) -> Self {
        let gauges = snapshot.gauges();
        let (load, memory_total) = Desk::machine();
        Self {
            name: snapshot.node.name.clone(),
            // It answers, also while it gives its clients away.
            status: NodeStatus::Running,
            more: Some(NodeFigures {
                version: snapshot.node.version,
                io: snapshot.node.io.name(),
                uptime: u64::try_from(snapshot.uptime().as_millis()).unwrap_or(u64::MAX),
                connections: gauges.sessions,
                live_connections: gauges.live_connections,
                max_fds: snapshot.node.open_files_max,
                open_fds: snapshot.process.open_files,
                memory_used: snapshot.process.resident_bytes,
                memory_total,
                edition: "Opensource",
                load1: load[0],
                load5: load[1],
                load15: load[2],
            }),
        }
    }
}

impl From<&MemberView> for Node {
    fn from(member: &MemberView) -> Self {
        Self {
            name: member.name.to_string(),
            status: match member.state {
                MemberState::Up => NodeStatus::Running,
                MemberState::Down | MemberState::Gone => NodeStatus::Stopped,
            },
            more: None,
        }
    }
}

/// Refuses a name that is not this node's. A request for another known node has been forwarded to it.
pub(crate) fn check(desk: &Desk, wanted: Option<&str>) -> Result<(), Problem> {
    if wanted.is_none_or(|wanted| wanted == desk.node().name) {
        return Ok(());
    }
    Err(Problem::new(ErrorCode::NotFound, "no node has this name"))
}

async fn nodes(desk: &Desk) -> Vec<Node> {
    let snapshot = desk.snapshot().await;
    let cluster = desk.cluster();
    let others = cluster.iter().flat_map(|cluster| &cluster.members);
    let here = core::iter::once(Node::from(&snapshot));
    here.chain(others.map(Node::from)).collect()
}

/// Whether a broker is there, for whoever wants to know
#[derive(Serialize, ToSchema)]
#[schema(as = Status)]
pub(crate) struct StatusView {
    /// For those with a key
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    #[serde(rename = "node_status")]
    status: NodeStatus,
}

/// Whether the broker takes clients: 503 if not. Needs no key
#[utoipa::path(get, path = "/status", tag = "Nodes", security(()), responses((status = 200, body = StatusView), (status = 503, body = StatusView)))]
pub(crate) async fn status(
    State(desk): State<Desk>,
    insider: Option<Extension<Insider>>,
) -> (StatusCode, Json<StatusView>) {
    let (code, status) = if desk.is_ready() {
        (StatusCode::OK, NodeStatus::Running)
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, NodeStatus::Stopped)
    };
    let node = insider.map(|_| desk.node().name);
    (code, Json(StatusView { node, status }))
}

/// The same for load balancers that were set up for EMQX: 503 while the node is drained. Needs no key
#[utoipa::path(get, path = "/load_rebalance/availability_check", tag = "Nodes", security(()), responses((status = 200, body = StatusView), (status = 503, body = StatusView)))]
pub(crate) async fn availability_check(desk: State<Desk>) -> (StatusCode, Json<StatusView>) {
    status(desk, None).await
}

/// List the nodes, the one that is asked first
#[utoipa::path(get, path = "/nodes", tag = "Nodes", responses((status = 200, body = [Node])))]
pub(crate) async fn list_nodes(State(desk): State<Desk>) -> Json<Vec<Node>> {
    Json(nodes(&desk).await)
}

/// Show a node
#[utoipa::path(get, path = "/nodes/{node}", tag = "Nodes", params(("node" = String, Path,)), responses((status = 200, body = Node)))]
pub(crate) async fn show_node(
    State(desk): State<Desk>,
    Named(name): Named,
) -> Result<Json<Node>, Problem> {
    let mut nodes = nodes(&desk).await.into_iter();
    let node = nodes.find(|node| node.name == name).map(Json);
    node.ok_or_else(|| Problem::new(ErrorCode::NotFound, "no node has this name"))
}

/// The cluster, as the node that is asked knows it
#[derive(Serialize, ToSchema)]
pub(crate) struct ClusterShape {
    /// Missing if the broker is alone
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<Box<str>>,
    /// The node that is asked
    #[serde(rename = "self")]
    own: String,
    /// Names of the nodes that are there, the one that is asked first
    nodes: Vec<String>,
    /// What that one knows of the others, whether they are there or not
    members: Vec<Member>,
    /// The configuration's `version`, and the names of its `leader`, `voters` and `learners`; missing if the broker is alone
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    configuration: Option<broker_control::ConfigGroup>,
}

/// Another node of the cluster
#[derive(Serialize, ToSchema)]
struct Member {
    name: Box<str>,
    /// `up`; `down`: it is waited for; `gone`: nothing is kept for it
    state: &'static str,
    /// Seconds for which that has been so
    since: u64,
    /// Where it is looked for
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    /// Shards of the node that is asked with a connection to it
    links_open: usize,
    /// Those of them whose connection has TLS
    links_tls: usize,
    /// All of them
    links: usize,
    takes_clients: bool,
    /// Its share of the clients, relative to other nodes
    weight: u16,
}

impl From<&MemberView> for Member {
    fn from(member: &MemberView) -> Self {
        Self {
            name: member.name.clone(),
            state: member.state.name(),
            since: member.since.as_secs(),
            address: member.address.map(|address| address.to_string()),
            links_open: member.links_open,
            links_tls: member.links_tls,
            links: member.links,
            takes_clients: member.takes_clients,
            weight: member.weight,
        }
    }
}

/// Show the cluster, which may be one node
#[utoipa::path(get, path = "/cluster", tag = "Nodes", responses((status = 200, body = ClusterShape)))]
pub(crate) async fn show_cluster(State(desk): State<Desk>) -> Json<ClusterShape> {
    let (own, view) = (desk.node().name, desk.cluster());
    let members = view.iter().flat_map(|view| &view.members);
    let there = members
        .clone()
        .filter(|member| member.state == MemberState::Up);
    let there = there.map(|member| member.name.to_string());
    Json(ClusterShape {
        name: view.as_ref().map(|view| view.cluster.clone()),
        nodes: core::iter::once(own.clone()).chain(there).collect(),
        members: members.map(Member::from).collect(),
        configuration: view.as_ref().map(|view| view.configuration.clone()),
        own,
    })
}
