//! Liveness and readiness probes. They need no API key and reveal nothing but the result.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;

use crate::desk::Desk;

pub(crate) fn routes(desk: Desk) -> Router {
    Router::new()
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .with_state(desk)
}

/// Fails only if a shard is stuck, so that a node is not restarted while it is drained.
async fn live(State(desk): State<Desk>) -> (StatusCode, &'static str) {
    if desk.shards_answer().await {
        (StatusCode::OK, "live\n")
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "a shard does not respond\n",
        )
    }
}

async fn ready(State(desk): State<Desk>) -> (StatusCode, &'static str) {
    if desk.is_ready() {
        (StatusCode::OK, "ready\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    }
}
