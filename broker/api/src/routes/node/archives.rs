//! Backup archives, which are created online and restored at the next start.

pub(crate) mod upload;

use axum::body::Body as AnyBody;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use broker_control::{Archive, ArchiveError, BrokerHandle, PendingRestore, UNCONFIRMED};
use futures_lite::stream;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::configs::HOW_TO_CONFIRM;
use crate::request::{
    AuditNames, Audited, Body, ErrorCode, PageMeta, Parameters, PathParams, Problem, page_of, time,
};
use crate::routes::context::Context;

/// Chunk size of a download.
const CHUNK_BYTES: u64 = 1 << 20;

/// An archive
#[derive(Serialize, ToSchema)]
pub(crate) struct ArchiveView {
    filename: String,
    node: String,
    created_at: String,
    /// `created_at` in Unix seconds
    created_at_sec: u64,
    /// Size in bytes
    size: u64,
}

impl ArchiveView {
    fn new(node: String, archive: Archive) -> Self {
        Self {
            filename: archive.name,
            node,
            created_at: time::text(archive.at),
            created_at_sec: archive.at.0 / 1000,
            size: archive.bytes,
        }
    }
}

/// A restore that was chosen and has not run yet
#[derive(Serialize, ToSchema)]
#[schema(as = PendingRestore)]
#[expect(clippy::struct_excessive_bools, reason = "the fields of a response")]
pub(crate) struct RestoreView {
    filename: String,
    replace: bool,
    include_access: bool,
    discard_newer: bool,
    /// Newer data was acknowledged, so a start skips the restore until it is chosen again
    on_hold: bool,
    /// Human-readable description
    message: String,
}

impl From<PendingRestore> for RestoreView {
    fn from(restore: PendingRestore) -> Self {
        Self {
            message: restore.to_string(),
            filename: restore.filename,
            replace: restore.replace,
            include_access: restore.include_access,
            discard_newer: restore.discard_newer,
            on_hold: restore.on_hold,
        }
    }
}

/// A page of archives
#[derive(Serialize, ToSchema)]
pub(crate) struct ArchivesPage {
    data: Vec<ArchiveView>,
    /// The restore that was chosen and has not run yet
    pending_restore: Option<RestoreView>,
    meta: PageMeta,
}

/// Pagination parameters.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ArchivesQuery {
    /// Page number, from 1
    #[param(minimum = 1)]
    page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
}

/// The archive to restore
#[derive(Deserialize, ToSchema)]
#[schema(as = ChosenArchive)]
pub(crate) struct RestoreRequest {
    filename: String,
    /// Replace the run-time settings with those of the archive instead of merging them by key
    replace: Option<bool>,
    /// Also restore API keys, dashboard users, MQTT users, ACL rules, bans and access settings, so that deleted accounts and old passwords work again
    include_access: Option<bool>,
    /// Only report what the restore would keep and replace
    dry_run: Option<bool>,
    /// Restore even over data that is acknowledged from now on. Otherwise such data puts the restore on hold
    discard_newer: Option<bool>,
}

impl Audited for RestoreRequest {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.filename);
        for (flag, name) in [
            (self.dry_run, "dry_run"),
            (self.include_access, "include_access"),
        ] {
            if flag == Some(true) {
                names.add(name);
            }
        }
    }
}

/// What a restore will do
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct ImportReport {
    /// Human-readable description
    message: String,
    /// The settings that get another value
    settings_restored: Vec<String>,
    /// The settings that lose their run-time value
    settings_removed: Vec<String>,
    /// The settings that stay as they are, although the archive differs
    settings_kept: Vec<String>,
    /// The connectors, webhooks, ExHook servers and exporters of the restored broker
    outside_systems: Vec<String>,
    /// The archive is another broker's, so those stay on hold until `POST /data/confirm`
    unconfirmed_copy: bool,
}

/// The result of confirming a copy
#[derive(Serialize, ToSchema)]
pub(crate) struct CopyConfirmed {
    /// Human-readable description
    message: String,
}

impl From<ArchiveError> for Problem {
    fn from(error: ArchiveError) -> Self {
        let code = match error {
            ArchiveError::Damaged(_) | ArchiveError::Name => ErrorCode::BadRequest,
            ArchiveError::Exists => ErrorCode::AlreadyExists,
            ArchiveError::Full => ErrorCode::ExceedLimit,
            ArchiveError::Missing | ArchiveError::NoStore => ErrorCode::NotFound,
            ArchiveError::Busy | ArchiveError::Failed(_) => ErrorCode::ServiceUnavailable,
        };
        Self::new(code, error.to_string())
    }
}

declare!(make_archive: access = Administrator, scope = System, cluster = Local);
/// Create a backup archive in the data directory: sessions, messages, users, rules, bans and configuration changes
///
/// The broker keeps running. There can be at most 10 archives, and each may take at most half of the free disk space.
#[utoipa::path(post, path = "/data/export", tag = "Archives", responses((status = 200, body = ArchiveView)))]
pub(crate) async fn make_archive(broker: BrokerHandle) -> Result<Json<ArchiveView>, Problem> {
    let now = time::text(time::now());
    let now = now.get(..23).unwrap_or_default().replace([':', '.'], "-");
    let archive = broker
        .create_archive(format!("skein-export-{now}.skein"))
        .await?;
    Ok(Json(ArchiveView::new(broker.node().name, archive)))
}

declare!(list_archives: access = Viewer, scope = System, cluster = Local);
/// List archives, the newest first
#[utoipa::path(get, path = "/data/files", tag = "Archives", params(ArchivesQuery), responses((status = 200, body = ArchivesPage)))]
pub(crate) async fn list_archives(
    broker: BrokerHandle,
    Parameters(query): Parameters<ArchivesQuery>,
) -> Result<Json<ArchivesPage>, Problem> {
    let (all, meta) = page_of(broker.archives().await?, query.page, query.limit)?;
    let node = broker.node().name;
    let view = |archive| ArchiveView::new(node.clone(), archive);
    Ok(Json(ArchivesPage {
        data: all.into_iter().map(view).collect(),
        pending_restore: broker.pending_restore().map(RestoreView::from),
        meta,
    }))
}

declare!(read_archive: access = Administrator, scope = System, cluster = Local, audited = Exports);
/// Download an archive; administrators only
#[utoipa::path(get, path = "/data/files/{filename}", tag = "Archives", params(("filename" = String, Path,)), responses((status = 200, body = String, content_type = "application/octet-stream")))]
pub(crate) async fn read_archive(
    broker: BrokerHandle,
    PathParams(name): PathParams,
) -> Result<Response, Problem> {
    let first = broker.read_archive(name.clone(), 0, CHUNK_BYTES).await?;
    let file = format!("attachment; filename=\"{name}\"");
    // An error aborts the response, so that a truncated archive does not look complete.
    let chunks = stream::try_unfold((first, 0), move |(chunk, position)| {
        let (broker, name) = (broker.clone(), name.clone());
        async move {
            if chunk.is_empty() {
                return Ok(None);
            }
            let position = position + chunk.len() as u64;
            let next = broker.read_archive(name, position, CHUNK_BYTES).await?;
            Ok::<_, ArchiveError>(Some((chunk, (next, position))))
        }
    });
    let kind = "application/octet-stream".to_owned();
    let head = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_DISPOSITION, file),
    ];
    Ok((head, AnyBody::from_stream(chunks)).into_response())
}

declare!(delete_archive: access = Administrator, scope = System, cluster = Local);
/// Delete an archive
#[utoipa::path(delete, path = "/data/files/{filename}", tag = "Archives", params(("filename" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_archive(
    broker: BrokerHandle,
    PathParams(name): PathParams,
) -> Result<StatusCode, Problem> {
    broker.delete_archive(name).await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(schedule_restore: access = Administrator, scope = System, cluster = Local);
/// Schedule an archive to be restored at the broker's next start
///
/// A running broker can't restore, because its sessions are in use. The archive is verified now; the result of the restore is logged at the
/// next start. Its sessions, retained messages and settings replace those of the same name. Access control stays as it is, except that
/// an emptied list of authenticators or ACL sources returns.
#[utoipa::path(post, path = "/data/import", operation_id = "choose_archive", tag = "Archives", request_body = RestoreRequest, responses((status = 202, body = ImportReport)))]
pub(crate) async fn schedule_restore(
    broker: BrokerHandle,
    context: Context,
    Body(request): Body<RestoreRequest>,
) -> Result<(StatusCode, Json<ImportReport>), Problem> {
    if request.include_access == Some(true) && !context.caller.scopes.is_unrestricted() {
        let message = "a key with scopes may not change users or API keys";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    let restore = PendingRestore {
        filename: request.filename,
        replace: request.replace.unwrap_or_default(),
        include_access: request.include_access.unwrap_or_default(),
        discard_newer: request.discard_newer.unwrap_or_default(),
        on_hold: false,
    };
    let is_dry_run = request.dry_run.unwrap_or_default();
    let mut message = if is_dry_run {
        format!("dry run: {} is not scheduled", restore.filename)
    } else {
        restore.to_string()
    };
    let is_confirmed = context.is_confirmed;
    let (plan, is_copy) = broker
        .schedule_restore(restore, is_dry_run, is_confirmed)
        .await?;
    if let Ok(plan) = &plan
        && !plan.ended.is_empty()
        && !is_dry_run
        && !is_confirmed
    {
        let message = format!("{UNCONFIRMED}{}{HOW_TO_CONFIRM}", plan.ended.join("; "));
        return Err(Problem::new(ErrorCode::ConfirmationRequired, message));
    }
    message += "\nsessions, retained messages and files: replaced by those of the same name in the archive\n";
    let settings = match &plan {
        Ok(plan) => plan.to_string(),
        Err(reason) => format!(
            "all settings are kept, because those of the archive can't be restored: {reason}"
        ),
    };
    message += &settings;
    if is_copy {
        message += "\nThe archive is another broker's, so outside systems stay on hold until `skein data confirm`.";
    }
    if !broker.streams().is_empty() {
        message += "\nStreams and queues keep their messages. If restored settings remove one or lower its limits, \
                    an alarm is raised, and the messages are deleted after 24 hours.";
    }
    let mut report = ImportReport {
        message,
        unconfirmed_copy: is_copy,
        ..ImportReport::default()
    };
    if let Ok(plan) = plan {
        report.settings_restored = plan.restored;
        report.settings_removed = plan.removed;
        report.settings_kept = plan.kept;
        report.outside_systems = plan.outside;
    }
    Ok((StatusCode::ACCEPTED, Json(report)))
}

declare!(confirm_copy: access = Administrator, scope = System, cluster = Broadcast(First));
/// Confirm that this restored copy is the real broker
///
/// All its nodes restart. They then start their connectors, webhooks, ExHook servers and exporters, and send what their actions have
/// buffered. The status is 404 if no node is an unconfirmed copy.
#[utoipa::path(post, path = "/data/confirm", tag = "Archives", responses((status = 202, body = CopyConfirmed)))]
pub(crate) async fn confirm_copy(broker: BrokerHandle) -> Result<Response, Problem> {
    let delay = broker.confirm_copy().await?;
    let delay =
        delay.ok_or_else(|| Problem::not_found("this broker is not an unconfirmed copy"))?;
    let message = "confirmed: the broker restarts, and then connects to outside systems".to_owned();
    let body = Json(CopyConfirmed { message });
    Ok((StatusCode::ACCEPTED, Extension(delay), body).into_response())
}

declare!(cancel_restore: access = Administrator, scope = System, cluster = Local);
/// Cancel a scheduled restore
#[utoipa::path(delete, path = "/data/import", operation_id = "forget_chosen_archive", tag = "Archives", responses((status = 204, description = "Cancelled")))]
pub(crate) async fn cancel_restore(broker: BrokerHandle) -> Result<StatusCode, Problem> {
    let was_scheduled = broker.cancel_restore().await?;
    let nothing = || Problem::not_found("no restore is scheduled");
    was_scheduled
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(nothing)
}
