//! `/audit`: reading the audit log.

use axum::extract::{DefaultBodyLimit, FromRequest as _, Request};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Extension, Json};
use broker_control::FromNode;
use serde::Serialize;
use utoipa::ToSchema;

use crate::audit::{AuditQuery, AuditRow, Batch, COPY_BYTES_MAX, COPY_PATH};
use crate::cluster;
use crate::middleware::ApiAuth;
use crate::operation::{Routes, routes};
use crate::request::{PageMeta, Parameters, Problem};

/// A page of the audit log
#[derive(Serialize, ToSchema)]
pub(crate) struct AuditPage {
    data: Vec<AuditRow>,
    meta: PageMeta,
}

pub(crate) fn routes() -> Routes {
    let copy = post(receive_copy).layer(DefaultBodyLimit::max(COPY_BYTES_MAX));
    let declaration = declaration!(access = Node, scope = Unrestricted, cluster = Local);
    Routes::new()
        .routes(routes!(list_changes))
        .between_nodes(COPY_PATH, copy, declaration)
}

declare!(list_changes: access = Viewer, scope = Audit, cluster = Local);
/// List the audit log of all nodes, the newest first
///
/// It has changes, logins, publishes, commands and exports, also refused ones, and denials of clients. Similar denials of one client are
/// combined into one entry per minute, with their count. Only the last page has `meta.count`.
#[utoipa::path(get, path = "/audit", tag = "Audit", params(AuditQuery), responses((status = 200, body = AuditPage)))]
pub(crate) async fn list_changes(
    Extension(auth): Extension<ApiAuth>,
    Parameters(query): Parameters<AuditQuery>,
) -> Result<Json<AuditPage>, Problem> {
    let (data, meta) = auth.audit.read(query, cluster::is_node_only()).await?;
    Ok(Json(AuditPage { data, meta }))
}

/// Stores the entries that another node sends.
async fn receive_copy(
    Extension(auth): Extension<ApiAuth>,
    request: Request,
) -> Result<Response, Problem> {
    // Not even an administrator may write entries, also not through a node that forwards the request.
    if request.extensions().get::<FromNode>().is_none() || cluster::has_caller(&request) {
        return Err(Problem::not_found("there is no such path"));
    }
    let batch = Json::<Option<Batch>>::from_request(request, &()).await;
    let Json(batch) = batch.map_err(|it| Problem::bad_request(it.body_text()))?;
    Ok(Json(auth.audit.copy(batch).await?).into_response())
}
