//! `/audit`: reading the audit log.

use axum::{Extension, Json};
use serde::Serialize;
use store_model::UnixMillis;
use utoipa::ToSchema;

use crate::audit::{AuditQuery, AuditRecord};
use crate::middleware::ApiAuth;
use crate::request::{PageMeta, Parameters, Problem, page_of, time};

/// A change or a denial, with its time as text
#[derive(Serialize, ToSchema)]
pub(crate) struct AuditRow {
    #[serde(flatten)]
    entry: AuditRecord,
    /// `created_at` in RFC 3339
    time: String,
}

/// A page of changes and denials
#[derive(Serialize, ToSchema)]
pub(crate) struct AuditPage {
    data: Vec<AuditRow>,
    meta: PageMeta,
}

declare!(list_changes: access = Viewer, scope = Audit, cluster = Local);
/// List the audit log of changes and denials, the newest first
///
/// Refused changes are included; publishing is not. Similar denials of one client are combined into one entry per minute, with their count.
#[utoipa::path(get, path = "/audit", tag = "Audit", params(AuditQuery), responses((status = 200, body = AuditPage)))]
pub(crate) async fn list_changes(
    Extension(auth): Extension<ApiAuth>,
    Parameters(query): Parameters<AuditQuery>,
) -> Result<Json<AuditPage>, Problem> {
    let _reading = auth.audit.reading.lock().await;
    let (page, limit) = (query.page, query.limit);
    let entries = auth.audit.read(query).await?;
    let (entries, meta) = page_of(entries, page, limit)?;
    let row = |entry: AuditRecord| AuditRow {
        time: time::text(UnixMillis(entry.created_at())),
        entry,
    };
    Ok(Json(AuditPage {
        data: entries.into_iter().map(row).collect(),
        meta,
    }))
}
