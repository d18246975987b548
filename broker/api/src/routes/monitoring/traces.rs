//! `/trace`: recording packets to files.

mod spec;
mod store;

use core::convert::Infallible;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures_lite::stream;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

pub(crate) use self::spec::filter;
use self::spec::{Trace, TraceSpec};
pub(crate) use self::store::Traces;
use crate::request::{Body as JsonBody, Parameters, PathParams, Problem};

/// Chunk size of a download.
const CHUNK_BYTES: usize = 256 << 10;

/// Maximum number of log bytes per response.
const LOG_PART_BYTES_MAX: usize = 4 << 20;

/// The byte range to read from a trace log.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct LogQuery {
    /// Start offset: `position` of the previous response
    #[serde(default)]
    position: u64,
    /// Maximum number of bytes
    #[param(minimum = 1, maximum = 4_194_304, default = 1000)]
    bytes: Option<usize>,
}

/// A part of a trace's log
#[derive(Serialize, ToSchema)]
pub(crate) struct LogPart {
    meta: LogPosition,
    /// The log lines
    items: String,
}

/// The end position of a part of a log
#[derive(Serialize, ToSchema)]
#[schema(as = LogPlace)]
struct LogPosition {
    /// Offset of the next part. While the trace runs, its oldest lines may be dropped, which shifts offsets
    position: u64,
    /// Size of this part in bytes; 0: no more data for now
    bytes: usize,
}

declare!(list_traces: access = Viewer, scope = Monitoring, cluster = Gather(Traces));
/// List traces
#[utoipa::path(get, path = "/trace", tag = "Traces", responses((status = 200, body = [Trace])))]
pub(crate) async fn list_traces(
    Extension(traces): Extension<Traces>,
) -> Result<Json<Vec<Trace>>, Problem> {
    traces.list().map(Json)
}

declare!(start_trace: access = Administrator, scope = Monitoring, cluster = Broadcast(Traces));
/// Start a packet trace for a client, an address, a topic or an ACL rule
///
/// There can be 30 traces, and each keeps its newest 32 MB. Passwords are never recorded.
#[utoipa::path(post, path = "/trace", tag = "Traces", request_body = TraceSpec, responses((status = 200, body = Trace)))]
pub(crate) async fn start_trace(
    Extension(traces): Extension<Traces>,
    JsonBody(spec): JsonBody<TraceSpec>,
) -> Result<Json<Trace>, Problem> {
    traces.add(spec).await.map(Json)
}

declare!(delete_traces: access = Administrator, scope = Monitoring, cluster = Broadcast(Traces));
/// Stop all traces and delete their logs
#[utoipa::path(delete, path = "/trace", tag = "Traces", responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_traces(
    Extension(traces): Extension<Traces>,
) -> Result<StatusCode, Problem> {
    for name in traces.names() {
        traces.delete(&name).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

declare!(delete_trace: access = Administrator, scope = Monitoring, cluster = Broadcast(Traces));
/// Stop a trace and delete its log
#[utoipa::path(delete, path = "/trace/{name}", tag = "Traces", params(("name" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_trace(
    Extension(traces): Extension<Traces>,
    PathParams(name): PathParams,
) -> Result<StatusCode, Problem> {
    traces.delete(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(stop_trace: access = Administrator, scope = Monitoring, cluster = Broadcast(Traces));
/// Stop a trace and keep its log
#[utoipa::path(put, path = "/trace/{name}/stop", tag = "Traces", params(("name" = String, Path,)), responses((status = 200, body = Trace)))]
pub(crate) async fn stop_trace(
    Extension(traces): Extension<Traces>,
    PathParams(name): PathParams,
) -> Result<Json<Trace>, Problem> {
    traces.stop(&name).await.map(Json)
}

declare!(download_trace: access = Viewer, scope = Monitoring, cluster = Files, head = Some(Broadcast(Traces)), audited = Exports);
/// Download a trace's log, the oldest packet first
#[utoipa::path(get, path = "/trace/{name}/download", tag = "Traces", params(("name" = String, Path,)), responses((status = 200, body = String, content_type = "text/plain")))]
pub(crate) async fn download_trace(
    Extension(traces): Extension<Traces>,
    PathParams(name): PathParams,
) -> Result<Response, Problem> {
    let first = traces.read(&name, 0, CHUNK_BYTES).await?;
    let file = format!("attachment; filename=\"{name}.log\"");
    let chunks = stream::unfold((first, 0), move |(chunk, position)| {
        let (traces, name) = (traces.clone(), name.clone());
        async move {
            if chunk.is_empty() {
                return None;
            }
            let position = position + chunk.len() as u64;
            // If the trace is deleted meanwhile, the download ends here.
            let next = traces.read(&name, position, CHUNK_BYTES).await;
            Some((
                Ok::<_, Infallible>(chunk),
                (next.unwrap_or_default(), position),
            ))
        }
    });
    let head = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8".to_owned()),
        (header::CONTENT_DISPOSITION, file),
    ];
    Ok((head, Body::from_stream(chunks)).into_response())
}

declare!(read_trace: access = Viewer, scope = Monitoring, cluster = Local, head = Some(Broadcast(Traces)));
/// Read a part of a trace's log
#[utoipa::path(get, path = "/trace/{name}/log", tag = "Traces", params(("name" = String, Path,), LogQuery), responses((status = 200, body = LogPart)))]
pub(crate) async fn read_trace(
    Extension(traces): Extension<Traces>,
    PathParams(name): PathParams,
    Parameters(query): Parameters<LogQuery>,
) -> Result<Json<LogPart>, Problem> {
    let bytes = query.bytes.unwrap_or(1000);
    if !(1..=LOG_PART_BYTES_MAX).contains(&bytes) {
        let message = format!("`bytes` is not between 1 and {LOG_PART_BYTES_MAX}");
        return Err(Problem::bad_request(message));
    }
    let mut chunk = traces.read(&name, query.position, bytes).await?;
    // Return complete lines, unless the first is longer than the requested size.
    if let Some(end) = chunk.iter().rposition(|byte| *byte == b'\n') {
        chunk.truncate(end + 1);
    }
    Ok(Json(LogPart {
        meta: LogPosition {
            position: query.position + chunk.len() as u64,
            bytes: chunk.len(),
        },
        items: String::from_utf8_lossy(&chunk).into_owned(),
    }))
}
