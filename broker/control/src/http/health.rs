//! Liveness and readiness probes. They need no API key and reveal nothing but the result.

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;

use crate::admin::BrokerHandle;

pub(crate) fn routes(broker: BrokerHandle) -> Router {
    Router::new()
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .with_state(broker)
}

/// Fails only if a shard is stuck or the disk has failed, so that a node is not restarted while it is drained.
async fn live(broker: BrokerHandle) -> (StatusCode, &'static str) {
    if broker.has_disk_failed() {
        (StatusCode::SERVICE_UNAVAILABLE, "the disk has failed\n")
    } else if broker.are_shards_responsive().await {
        (StatusCode::OK, "live\n")
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "a shard does not respond\n",
        )
    }
}

/// Missing copies do not fail the check, or the loss of one node would take all out of the load balancer.
async fn ready(broker: BrokerHandle) -> (StatusCode, &'static str) {
    let partitions = broker.cluster().and_then(|it| it.partitions);
    if broker.join_progress().is_some() {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready, joining\n")
    } else if !broker.is_ready() {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    } else if partitions.is_some_and(|it| it.under_replicated > 0) {
        (StatusCode::OK, "ready, under-replicated\n")
    } else {
        (StatusCode::OK, "ready\n")
    }
}
