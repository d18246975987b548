//! The HTTP endpoint.
//!
//! | request | answer |
//! | --- | --- |
//! | `GET /status` | the state as text, `?format=json` as JSON; 503 while the broker is not ready or gives its clients away, and after the store has failed. To those without a key nothing else |
//! | `GET /health/live`, `GET /health/ready` | probes, outside the guard: see `http/health.rs` |
//! | `GET /metrics` | all figures as Prometheus text, or in its binary form for who accepts that |
//! | `GET /cluster` | the nodes of the cluster as text, `?format=json` as JSON; 404 if the broker is alone |
//! | `GET /log/level` | the log level in force |
//! | `PUT /log/level` | the body is the new level; 400 if there is no such level |
//! | `PUT /config/reload` | reads the configuration again and changes the listeners; says what has changed, or 409 and why nothing has |
//! | `PUT /store/checkpoints` | copies the store; the body is the name of the copy. 201 with a JSON object |
//!
//! This is for people with a terminal; programs find the same below `/api/v5`. What is refused is so in the form that it has there:
//! `{"code": ..., "message": ...}`.
//!
//! All of them are behind the guard that the control side was started with, and so is what that adds; anybody who gets here may ask the
//! first. Web pages are kept out but for some: see `http/cors.rs`.

mod connections;
mod cors;
mod health;
mod tls;

use axum::extract::RawQuery;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use axum::{Extension, Router};
use serde_json::json;
use shard_runtime::SharedTls;
use tokio::net::TcpListener;

use self::tls::TlsListener;
use crate::admin::{Authenticated, BrokerHandle, Guard};
use crate::backup::CheckpointError;
use crate::monitoring::{metrics, status};

pub use self::cors::CorsPolicy;

const TEXT: &str = "text/plain; charset=utf-8";

/// All routes, behind `guard`.
pub(crate) fn router(broker: BrokerHandle, guard: Guard) -> Router {
    let guarded = Router::new()
        .route("/status", get(status_page))
        .route("/metrics", get(metrics_page))
        .route("/cluster", get(cluster_page))
        .route("/log/level", get(log_level).put(change_log_level))
        .route("/config/reload", put(reload_config))
        .route("/store/checkpoints", put(copy_store))
        .with_state(broker.clone());
    // What there is not is no secret: it is told to everybody, by the unguarded router.
    guard(broker.clone(), guarded).merge(health::routes(broker))
}

/// Serves until the runtime ends.
pub(crate) async fn serve((listener, tls): (TcpListener, Option<SharedTls>), router: Router) {
    connections::probe(&listener);
    match tls {
        Some(tls) => connections::serve(TlsListener::new(listener, tls), router).await,
        None => connections::serve(listener, router).await,
    }
}

async fn status_page(
    broker: BrokerHandle,
    is_authenticated: Option<Extension<Authenticated>>,
    RawQuery(query): RawQuery,
) -> Response {
    let is_ready = broker.is_ready();
    let snapshot = match is_authenticated {
        Some(_) => Some(broker.snapshot().await),
        None => None,
    };
    let code = if is_ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let (kind, body) = match (wants_json(query), snapshot) {
        (true, None) if broker.has_store_failed() => ("application/json", status::json_failed()),
        (false, None) if broker.has_store_failed() => (TEXT, status::text_failed()),
        (true, Some(snapshot)) => ("application/json", status::json(&snapshot)),
        (true, None) => ("application/json", status::json_for_all(is_ready)),
        (false, Some(snapshot)) => (TEXT, status::text(&snapshot)),
        (false, None) => (TEXT, status::text_for_all(is_ready)),
    };
    (code, [(header::CONTENT_TYPE, kind)], body).into_response()
}

async fn metrics_page(broker: BrokerHandle, headers: HeaderMap) -> Response {
    let families = broker.scrape().await;
    let accepted = headers.get_all(header::ACCEPT).iter();
    let accepted: Vec<_> = accepted.filter_map(|value| value.to_str().ok()).collect();
    if metrics::wants_protobuf(&accepted.join(",")) {
        let kind = [(header::CONTENT_TYPE, metrics::PROTOBUF_TYPE)];
        return (kind, metrics::protobuf(&families)).into_response();
    }
    let kind = [(header::CONTENT_TYPE, metrics::CONTENT_TYPE)];
    (kind, metrics::text(&families)).into_response()
}

async fn cluster_page(broker: BrokerHandle, RawQuery(query): RawQuery) -> Response {
    let Some(view) = broker.cluster() else {
        let why = "this broker is not in a cluster: `cluster.key_file` is not set";
        return refused(StatusCode::NOT_FOUND, "NOT_FOUND", why);
    };
    let (kind, body) = if wants_json(query) {
        ("application/json", view.json())
    } else {
        (TEXT, view.text())
    };
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}

fn wants_json(query: Option<String>) -> bool {
    query.is_some_and(|query| query.split('&').any(|pair| pair == "format=json"))
}

async fn log_level(broker: BrokerHandle) -> String {
    broker.log_level() + "\n"
}

async fn change_log_level(broker: BrokerHandle, body: String) -> Response {
    match broker.set_log_level(body.trim()) {
        Ok(()) => (broker.log_level() + "\n").into_response(),
        Err(why) => refused(StatusCode::BAD_REQUEST, "BAD_REQUEST", &why),
    }
}

async fn reload_config(broker: BrokerHandle) -> Response {
    match broker.reload_config().await {
        Ok(report) => (report + "\n").into_response(),
        Err(why) => refused(StatusCode::CONFLICT, "UPDATE_FAILED", &why),
    }
}

async fn copy_store(broker: BrokerHandle, name: String) -> Response {
    match broker.copy_store(name.trim().to_owned()).await {
        Ok(copy) => {
            let path = copy.path.display().to_string();
            let said = json!({ "path": path, "bytes": copy.bytes, "records": copy.records });
            let body = format!("{said:#}\n");
            let kind = [(header::CONTENT_TYPE, "application/json")];
            (StatusCode::CREATED, kind, body).into_response()
        }
        Err(error) => {
            let (status, code) = code(&error);
            refused(status, code, &error.to_string())
        }
    }
}

const fn code(error: &CheckpointError) -> (StatusCode, &'static str) {
    match error {
        CheckpointError::Name => (StatusCode::BAD_REQUEST, "BAD_REQUEST"),
        CheckpointError::NoStore => (StatusCode::NOT_FOUND, "NOT_FOUND"),
        CheckpointError::Exists(_) => (StatusCode::CONFLICT, "ALREADY_EXISTS"),
        CheckpointError::TooMany { .. } => (StatusCode::PAYLOAD_TOO_LARGE, "EXCEED_LIMIT"),
        CheckpointError::Busy | CheckpointError::Failed(_) => {
            (StatusCode::SERVICE_UNAVAILABLE, "SERVICE_UNAVAILABLE")
        }
    }
}

/// Why something is refused, as all of the API tells it.
fn refused(status: StatusCode, code: &str, why: &str) -> Response {
    let problem = json!({ "code": code, "message": why });
    let kind = [(header::CONTENT_TYPE, "application/json")];
    (status, kind, format!("{problem}\n")).into_response()
}
