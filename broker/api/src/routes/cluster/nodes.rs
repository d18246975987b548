//! Node status and cluster membership.

use axum::http::StatusCode;
use axum::{Extension, Json};
use broker_control::{
    Authenticated, BrokerHandle, MemberState, MemberView, NotReady, ResourceUsage, Snapshot,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::request::{PathParams, Problem};

/// A node. For one that does not respond, only the name and status are known
#[derive(Serialize, ToSchema)]
pub(crate) struct Node {
    #[serde(rename = "node")]
    name: String,
    #[serde(rename = "node_status")]
    status: NodeStatus,
    #[serde(flatten)]
    more: Option<NodeMetrics>,
}

/// Whether a node is running
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum NodeStatus {
    Running,
    Stopped,
}

/// The details of a node
#[derive(Serialize, ToSchema)]
#[schema(as = NodeFigures)]
struct NodeMetrics {
    /// Why load balancers should send no clients to it; missing while it is ready
    #[serde(skip_serializing_if = "Option::is_none")]
    not_ready: Option<NotReadyView>,
    /// The names of its critical alarms
    critical_alarms: Vec<Box<str>>,
    version: &'static str,
    /// The I/O backend in use: `io_uring` or `epoll`
    io: &'static str,
    /// Uptime in milliseconds
    uptime: u64,
    /// Sessions, connected and offline
    connections: u64,
    /// Connected clients
    live_connections: u64,
    /// Maximum number of open file descriptors
    max_fds: u64,
    /// Open file descriptors
    open_fds: u64,
    /// Resident memory in bytes
    memory_used: u64,
    /// Available memory in bytes: the machine's, or the cgroup's limit
    memory_total: u64,
    /// The usage of each limited resource that the node has
    usage: Vec<UsageView>,
    /// Always `Opensource`
    edition: &'static str,
    /// The machine's load average over one minute
    load1: f64,
    /// The load average over five minutes
    load5: f64,
    /// The load average over fifteen minutes
    load15: f64,
}

/// The used part of a resource, and its limit. Except for `connections`, both are in bytes
#[derive(Serialize, ToSchema)]
#[schema(as = ResourceUsage)]
struct UsageView {
    /// `connections`, `memory`, `disk`, `queues` (of sessions, on disk) or `buffer` (the fullest of an action)
    resource: &'static str,
    used: u64,
    /// Null if it is unlimited
    limit: Option<u64>,
    /// The listener or action whose limit this is, if any
    subject: Option<String>,
}

impl From<&ResourceUsage> for UsageView {
    fn from(usage: &ResourceUsage) -> Self {
        Self {
            resource: usage.resource.name(),
            used: usage.used,
            limit: usage.limit,
            subject: usage.subject.clone(),
        }
    }
}

/// Why a node is not ready
#[derive(Serialize, ToSchema)]
#[schema(as = NotReady)]
struct NotReadyView {
    /// Such as `starting`, `draining`, `no_majority`, `store_stalled` or `wrong_clock`
    code: &'static str,
    /// The cause and its remedy
    message: String,
}

impl From<NotReady> for NotReadyView {
    fn from(NotReady { code, message }: NotReady) -> Self {
        Self { code, message }
    }
}

impl From<&Snapshot> for Node {
    fn from(snapshot: &Snapshot) -> Self {
        let gauges = snapshot.gauges();
        let (load, memory_total) = BrokerHandle::machine();
        Self {
            name: snapshot.node.name.clone(),
            // A node that responds is running, even during an evacuation.
            status: NodeStatus::Running,
            more: Some(NodeMetrics {
                not_ready: snapshot.not_ready.clone().map(Into::into),
                critical_alarms: snapshot.critical_alarms.clone(),
                version: snapshot.node.version,
                io: snapshot.node.io.name(),
                uptime: u64::try_from(snapshot.uptime().as_millis()).unwrap_or(u64::MAX),
                connections: gauges.sessions,
                live_connections: gauges.live_connections,
                max_fds: snapshot.node.open_files_max,
                open_fds: snapshot.process.open_files,
                memory_used: snapshot.process.resident_bytes,
                memory_total,
                usage: snapshot.usage.iter().map(Into::into).collect(),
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
pub(crate) fn check(broker: &BrokerHandle, requested: Option<&str>) -> Result<(), Problem> {
    if requested.is_none_or(|requested| requested == broker.node().name) {
        return Ok(());
    }
    Err(Problem::not_found("no node has this name"))
}

async fn nodes(broker: &BrokerHandle) -> Vec<Node> {
    let snapshot = broker.snapshot().await;
    let cluster = broker.cluster();
    let others = cluster.iter().flat_map(|cluster| &cluster.members);
    let local = core::iter::once(Node::from(&snapshot));
    local.chain(others.map(Node::from)).collect()
}

/// The result of a health check
#[derive(Serialize, ToSchema)]
#[schema(as = Status)]
pub(crate) struct StatusView {
    /// Only for requests with an API key
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    /// Only for requests with an API key
    #[serde(skip_serializing_if = "Option::is_none")]
    not_ready: Option<NotReadyView>,
    #[serde(rename = "node_status")]
    status: NodeStatus,
}

declare!(status: access = Probe, scope = None, cluster = Local);
/// Health check: 200 if the broker accepts clients, otherwise 503. Needs no key
#[utoipa::path(get, path = "/status", tag = "Nodes", security(()), responses((status = 200, body = StatusView), (status = 503, body = StatusView)))]
pub(crate) async fn status(
    broker: BrokerHandle,
    is_authenticated: Option<Extension<Authenticated>>,
) -> (StatusCode, Json<StatusView>) {
    let (code, status) = if broker.is_ready() {
        (StatusCode::OK, NodeStatus::Running)
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, NodeStatus::Stopped)
    };
    let node = is_authenticated.map(|_| broker.node().name);
    let not_ready = node.as_ref().and(broker.not_ready()).map(Into::into);
    (
        code,
        Json(StatusView {
            node,
            not_ready,
            status,
        }),
    )
}

declare!(availability_check: access = Probe, scope = None, cluster = Local);
/// Health check for load balancers that were set up for EMQX: 503 while the node is drained. Needs no key
#[utoipa::path(get, path = "/load_rebalance/availability_check", tag = "Nodes", security(()), responses((status = 200, body = StatusView), (status = 503, body = StatusView)))]
pub(crate) async fn availability_check(broker: BrokerHandle) -> (StatusCode, Json<StatusView>) {
    status(broker, None).await
}

declare!(list_nodes: access = Viewer, scope = ClusterOperations, cluster = Gather(Nodes));
/// List the nodes, this one first
#[utoipa::path(get, path = "/nodes", tag = "Nodes", responses((status = 200, body = [Node])))]
pub(crate) async fn list_nodes(broker: BrokerHandle) -> Json<Vec<Node>> {
    Json(nodes(&broker).await)
}

declare!(show_node: access = Viewer, scope = ClusterOperations, cluster = NamedInPathIfUp);
/// Show a node
#[utoipa::path(get, path = "/nodes/{node}", tag = "Nodes", params(("node" = String, Path,)), responses((status = 200, body = Node)))]
pub(crate) async fn show_node(
    broker: BrokerHandle,
    PathParams(name): PathParams,
) -> Result<Json<Node>, Problem> {
    let mut nodes = nodes(&broker).await.into_iter();
    let node = nodes.find(|node| node.name == name).map(Json);
    node.ok_or_else(|| Problem::not_found("no node has this name"))
}

/// The cluster as this node sees it
#[derive(Serialize, ToSchema)]
#[schema(as = ClusterShape)]
pub(crate) struct ClusterSummary {
    /// Missing for a standalone broker
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<Box<str>>,
    /// This node
    #[serde(rename = "self")]
    own: String,
    /// Names of the nodes that are up, this one first
    nodes: Vec<String>,
    /// The other members, up or down
    members: Vec<Member>,
    /// The configuration's `version`, and the names of its `leader`, `voters` and `learners`; missing for a standalone broker
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    configuration: Option<broker_control::ConfigGroup>,
    /// The partitions' `count`, `shards`, `recommended_count` (null unless there are too few), `replicas`, `leaderless`, `suspended`, `unavailable`, `too_few_racks` (null, or their number), `under_replicated`, `in_sync_min`, `catching_up` and `balanced`, and for each of the `nodes` its `leaders`, `replicas` and `in_sync`; missing without a partition map
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    partitions: Option<broker_control::PartitionsView>,
    /// The feature `level`, and the `version` and `max_feature_level` of each of the `nodes` and of those that are `refused`, with the `reason`; null if unknown. It is missing for a standalone broker
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    features: Option<broker_control::FeaturesView>,
}

/// Another node of the cluster
#[derive(Serialize, ToSchema)]
struct Member {
    name: Box<str>,
    /// `up`; `down`: expected back; `gone`: forgotten
    state: &'static str,
    /// Seconds in this state
    since: u64,
    /// Its cluster address
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    /// Open links to it from this node's shards
    links_open: usize,
    /// Open links that use TLS
    links_tls: usize,
    /// Expected number of links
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

declare!(show_cluster: access = Viewer, scope = ClusterOperations, cluster = Local);
/// Show the cluster, which may consist of one node
#[utoipa::path(get, path = "/cluster", tag = "Nodes", responses((status = 200, body = ClusterSummary)))]
pub(crate) async fn show_cluster(broker: BrokerHandle) -> Json<ClusterSummary> {
    let (own, view) = (broker.node().name, broker.cluster());
    let members = view.iter().flat_map(|view| &view.members);
    let running = members
        .clone()
        .filter(|member| member.state == MemberState::Up);
    let running = running.map(|member| member.name.to_string());
    Json(ClusterSummary {
        name: view.as_ref().map(|view| view.cluster.clone()),
        nodes: core::iter::once(own.clone()).chain(running).collect(),
        members: members.map(Member::from).collect(),
        configuration: view.as_ref().map(|view| view.configuration.clone()),
        partitions: view.as_ref().and_then(|view| view.partitions.clone()),
        features: view.as_ref().map(|view| view.features.clone()),
        own,
    })
}

/// A running node, as EMQX describes a core node
#[derive(Serialize, ToSchema)]
pub(crate) struct CoreNode {
    core_node: String,
    /// Always empty: all nodes are equal
    replicant_nodes: Vec<String>,
}

declare!(show_topology: access = Viewer, scope = ClusterOperations, cluster = Local);
/// List the running nodes, in the form of EMQX's topology
#[utoipa::path(get, path = "/cluster/topology", tag = "Nodes", responses((status = 200, body = [CoreNode])))]
pub(crate) async fn show_topology(broker: BrokerHandle) -> Json<Vec<CoreNode>> {
    let Json(cluster) = show_cluster(broker).await;
    let row = |core_node| CoreNode {
        core_node,
        replicant_nodes: Vec::new(),
    };
    Json(cluster.nodes.into_iter().map(row).collect())
}
