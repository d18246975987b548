//! Node evacuation and rebalancing.

use core::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use broker_control::{
    BrokerHandle, EvacuationError, EvacuationOrder, EvacuationState, EvacuationView,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::request::{Audited, Body, ErrorCode, PathParams, Problem};

/// Options of an evacuation or a rebalance
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[schema(as = Departure)]
pub(crate) struct EvacuationRequest {
    /// Sessions to move per second, connected or offline
    #[schema(minimum = 1, default = 500)]
    conn_evict_rate: u32,
    /// Seconds for which the health check fails before the first client is disconnected, so that load balancers notice
    #[schema(maximum = 3600, default = 60)]
    wait_health_check: u32,
    /// Server Reference for MQTT 5.0 clients; default: `cluster.server_reference`
    redirect_to: Option<Box<str>>,
    /// Tell clients that the move is permanent (0x9D, Server moved)
    permanent: bool,
}

impl Audited for EvacuationRequest {}

impl Default for EvacuationRequest {
    fn default() -> Self {
        Self {
            conn_evict_rate: 500,
            wait_health_check: 60,
            redirect_to: None,
            permanent: false,
        }
    }
}

/// The status of an evacuation or a rebalance
#[derive(Serialize, ToSchema)]
#[schema(as = DepartureStatus)]
pub(crate) struct EvacuationStatus {
    status: Switch,
    /// `evacuation`: all sessions move; `rebalance`: those above the node's share
    #[serde(skip_serializing_if = "Option::is_none")]
    process: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<Progress>,
    /// Connections and partitions still to be moved, if known
    #[serde(skip_serializing_if = "Option::is_none")]
    left: Option<u64>,
    /// Seconds since it started
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<u64>,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Switch {
    Disabled,
    Enabled,
}

/// The phase of an evacuation or a rebalance
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Progress {
    /// The health check fails, and no client has been disconnected yet
    Waiting,
    Leaving,
    Done,
}

impl From<Option<EvacuationView>> for EvacuationStatus {
    fn from(view: Option<EvacuationView>) -> Self {
        let state = |state| match state {
            EvacuationState::Done => Progress::Done,
            EvacuationState::Leaving => Progress::Leaving,
            EvacuationState::Waiting => Progress::Waiting,
        };
        Self {
            status: if view.is_some() {
                Switch::Enabled
            } else {
                Switch::Disabled
            },
            process: view.map(EvacuationView::process),
            state: view.map(|view| state(view.state)),
            left: view.and_then(|view| view.left),
            since: view.map(|view| view.since.as_secs()),
        }
    }
}

impl From<EvacuationError> for Problem {
    fn from(error: EvacuationError) -> Self {
        let code = match error {
            EvacuationError::Standalone | EvacuationError::Reference => ErrorCode::BadRequest,
            EvacuationError::NoTarget => ErrorCode::ServiceUnavailable,
            EvacuationError::InProgress => ErrorCode::AlreadyExists,
        };
        Self::new(code, error.to_string())
    }
}

/// Rejects any other node's name: a node can only evacuate itself.
fn check_local_node(broker: &BrokerHandle, name: &str) -> Result<(), Problem> {
    if broker.node().name == name {
        return Ok(());
    }
    let message =
        "this node has a different name; send the request to the node that is to be drained";
    Err(Problem::not_found(message))
}

/// Starts an evacuation of all sessions if `is_whole`, otherwise a rebalance.
fn start(
    broker: &BrokerHandle,
    name: &str,
    request: EvacuationRequest,
    is_whole: bool,
) -> Result<StatusCode, Problem> {
    check_local_node(broker, name)?;
    if request.conn_evict_rate == 0 || request.wait_health_check > 3600 {
        let message = "`conn_evict_rate` must be at least 1, and `wait_health_check` at most 3600";
        return Err(Problem::bad_request(message));
    }
    broker.evacuate(EvacuationOrder {
        is_whole,
        rate: request.conn_evict_rate,
        wait: Duration::from_secs(request.wait_health_check.into()),
        server_reference: request.redirect_to,
        is_permanent: request.permanent,
    })?;
    Ok(StatusCode::OK)
}

declare!(evacuate: access = Administrator, scope = ClusterOperations, cluster = NamedInPath);
/// Drain a node: move all its clients and sessions to other nodes, so that it can be taken out of the cluster
#[utoipa::path(post, path = "/load_rebalance/{node}/evacuation/start", tag = "Nodes", params(("node" = String, Path,)), request_body = EvacuationRequest, responses((status = 200, description = "Started")))]
pub(crate) async fn evacuate(
    broker: BrokerHandle,
    PathParams(name): PathParams,
    Body(request): Body<EvacuationRequest>,
) -> Result<StatusCode, Problem> {
    start(&broker, &name, request, true)
}

declare!(end_evacuation: access = Administrator, scope = ClusterOperations, cluster = NamedInPath);
/// Stop an evacuation. Partitions return to the node gradually
#[utoipa::path(post, path = "/load_rebalance/{node}/evacuation/stop", tag = "Nodes", params(("node" = String, Path,)), responses((status = 200, description = "Stopped; \
 the node accepts clients again")))]
pub(crate) async fn end_evacuation(
    broker: BrokerHandle,
    PathParams(name): PathParams,
) -> Result<StatusCode, Problem> {
    check_local_node(&broker, &name)?;
    let nothing = || Problem::not_found("no evacuation or rebalance is in progress on this node");
    broker
        .end_evacuation()
        .then_some(StatusCode::OK)
        .ok_or_else(nothing)
}

declare!(rebalance: access = Administrator, scope = ClusterOperations, cluster = NamedInPath);
/// Rebalance a node: move the sessions that exceed its share to other nodes
#[utoipa::path(post, path = "/load_rebalance/{node}/start", tag = "Nodes", params(("node" = String, Path,)), request_body = EvacuationRequest, responses((status = 200, description = "Started")))]
pub(crate) async fn rebalance(
    broker: BrokerHandle,
    PathParams(name): PathParams,
    Body(request): Body<EvacuationRequest>,
) -> Result<StatusCode, Problem> {
    start(&broker, &name, request, false)
}

declare!(end_rebalance: access = Administrator, scope = ClusterOperations, cluster = NamedInPath);
/// Stop a rebalance; the same as `evacuation/stop`
#[utoipa::path(post, path = "/load_rebalance/{node}/stop", tag = "Nodes", params(("node" = String, Path,)), responses((status = 200, description = "Stopped; \
 the node accepts clients again")))]
pub(crate) async fn end_rebalance(
    broker: BrokerHandle,
    PathParams(name): PathParams,
) -> Result<StatusCode, Problem> {
    end_evacuation(broker, PathParams(name)).await
}

declare!(evacuation_status: access = Viewer, scope = ClusterOperations, cluster = Local);
/// Show the status of this node's evacuation or rebalance
#[utoipa::path(get, path = "/load_rebalance/status", tag = "Nodes", responses((status = 200, body = EvacuationStatus)))]
pub(crate) async fn evacuation_status(broker: BrokerHandle) -> Json<EvacuationStatus> {
    let view = broker.cluster().and_then(|cluster| cluster.evacuation);
    Json(view.into())
}
