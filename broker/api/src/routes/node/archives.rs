//! Backup archives, which are created online and restored in a restart.

pub(crate) mod upload;

use axum::body::Body as AnyBody;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use broker_control::{
    Archive, ArchiveError, BrokerHandle, EntryCounts, MemberState, RestorePreview, RestoreReason,
    RestoreRequest, UNCONFIRMED,
};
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

/// A page of archives
#[derive(Serialize, ToSchema)]
pub(crate) struct ArchivesPage {
    data: Vec<ArchiveView>,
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

/// What has happened
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = RestoreReason)]
pub(crate) enum Reason {
    /// Something was deleted or changed. Access control stays as it is
    Mistake,
    /// This broker has lost its data. Everything returns
    LostDisk,
    /// A backup is tested. Everything returns, in an unconfirmed copy
    Drill,
    /// This standby takes over. Everything returns, in a copy that waits for `POST /data/confirm`
    LostSite,
}

impl From<Reason> for RestoreReason {
    fn from(reason: Reason) -> Self {
        match reason {
            Reason::Mistake => Self::Mistake,
            Reason::LostDisk => Self::LostDisk,
            Reason::Drill => Self::Drill,
            Reason::LostSite => Self::LostSite,
        }
    }
}

/// The archive to restore
#[derive(Deserialize, ToSchema)]
pub(crate) struct ChosenArchive {
    filename: String,
    /// Required, except for a dry run
    reason: Option<Reason>,
    /// Also return API keys, dashboard users, MQTT users, ACL rules, bans, tenants, listeners and the other access settings to the
    /// state of the archive, so that deleted accounts and old passwords work again
    include_access: Option<bool>,
    /// Only report what would return
    dry_run: Option<bool>,
    /// In place of `reason`: `lost_site` if a broker without run-time settings, sessions and MQTT users gets another's archive, and
    /// otherwise `mistake`
    discard_newer: Option<bool>,
}

impl Audited for ChosenArchive {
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
        if let Some(reason) = self.reason {
            let reason = serde_json::json!(RestoreReason::from(reason));
            names.add(reason.as_str().unwrap_or_default());
        }
    }
}

/// What becomes of the archived entries that differ from the present ones
#[derive(Serialize, ToSchema)]
pub(crate) struct RestoredEntries {
    /// They are added, or replace the present entry
    restored: u64,
    /// They were deleted since, and do not return
    still_deleted: u64,
    /// They were changed since, and keep their present value
    kept: u64,
}

impl From<EntryCounts> for RestoredEntries {
    fn from(counts: EntryCounts) -> Self {
        Self {
            restored: counts.restored,
            still_deleted: counts.still_deleted,
            kept: counts.kept,
        }
    }
}

/// What a restore returns, and what not
#[derive(Serialize, ToSchema)]
pub(crate) struct ImportReport {
    /// Human-readable description
    message: String,
    /// The settings that get another value
    settings_restored: Vec<String>,
    /// The settings that lose their run-time value
    settings_removed: Vec<String>,
    /// The settings that stay as they are, although the archive differs
    settings_kept: Vec<String>,
    /// Those of `settings_kept` that stay deleted
    settings_still_deleted: Vec<String>,
    /// The settings whose archived values belong to one node, such as its addresses
    settings_left_out: Vec<String>,
    /// Why none of the archive's settings return
    settings_error: Option<String>,
    users: RestoredEntries,
    acl_rules: RestoredEntries,
    bans: RestoredEntries,
    /// The tenants whose limits or state change
    tenants_changed: Vec<String>,
    /// The archived sessions of removed devices and tenants, which do not return
    sessions_left_out: usize,
    /// The protection that ends, which needs confirmation
    warnings: Vec<String>,
    /// The connectors, webhooks, ExHook servers and exporters of the restored broker
    outside_systems: Vec<String>,
    /// The broker will be an unconfirmed copy, so those stay on hold until `POST /data/confirm`
    unconfirmed_copy: bool,
}

impl ImportReport {
    fn new(message: String, preview: RestorePreview) -> Self {
        Self {
            message,
            settings_restored: preview.settings.restored,
            settings_removed: preview.settings.removed,
            settings_kept: preview.settings.kept,
            settings_still_deleted: preview.settings.still_deleted,
            settings_left_out: preview.settings.left_out,
            settings_error: preview.settings_error,
            users: preview.users.into(),
            acl_rules: preview.acl_rules.into(),
            bans: preview.bans.into(),
            tenants_changed: preview.tenants_changed,
            sessions_left_out: preview.sessions_left_out,
            warnings: preview.settings.ended,
            outside_systems: preview.settings.outside,
            unconfirmed_copy: preview.is_copy,
        }
    }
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
            ArchiveError::Damaged(_) | ArchiveError::Name | ArchiveError::Refused(_) => {
                ErrorCode::BadRequest
            }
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

declare!(restore_archive: access = Administrator, scope = System, cluster = Local);
/// Restore an archive
///
/// The broker verifies the archive, answers with what will return, and restarts by itself to restore it. The archive's sessions with
/// their queues, retained messages and settings replace those of the same name. The result is logged.
#[utoipa::path(post, path = "/data/import", operation_id = "choose_archive", tag = "Archives", request_body = ChosenArchive, responses((status = 202, body = ImportReport)))]
pub(crate) async fn restore_archive(
    broker: BrokerHandle,
    context: Context,
    Body(chosen): Body<ChosenArchive>,
) -> Result<Response, Problem> {
    let mut request = RestoreRequest {
        reason: chosen.reason.map(RestoreReason::from),
        include_access: chosen.include_access == Some(true),
    };
    let preview = broker.preview_restore(chosen.filename.clone(), request);
    let preview = preview.await?;
    if preview.restores_access() && !context.caller.scopes.is_unrestricted() {
        let message = "a key with scopes may not change users or API keys";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    let mut lines = preview.to_string();
    if !broker.streams().is_empty() {
        lines += "Streams and queues keep their messages. If restored settings remove one or lower its limits, \
                  an alarm is raised, and the messages are deleted after 24 hours.\n";
    }
    if chosen.dry_run == Some(true) {
        let report = ImportReport::new(lines + "dry run: nothing is restored", preview);
        return Ok((StatusCode::ACCEPTED, Json(report)).into_response());
    }
    if request.reason.is_none() && chosen.discard_newer != Some(true) {
        let message =
            "a restore replaces newer data and restarts the broker, so it needs a `reason`";
        return Err(Problem::bad_request(message));
    }
    let ended = &preview.settings.ended;
    if !ended.is_empty() && !context.is_confirmed {
        let message = format!("{UNCONFIRMED}{}{HOW_TO_CONFIRM}", ended.join("; "));
        return Err(Problem::new(ErrorCode::ConfirmationRequired, message));
    }
    request.reason = Some(preview.reason);
    let delay = broker.restore(chosen.filename, request).await?;
    let report = ImportReport::new(lines + "The broker restarts now, and restores it.", preview);
    Ok((StatusCode::ACCEPTED, Extension(delay), Json(report)).into_response())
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
    let mut message =
        "confirmed: the broker restarts, and then connects to outside systems".to_owned();
    let members = broker.cluster().map_or_default(|it| it.members);
    for member in members.iter().filter(|it| it.state == MemberState::Down) {
        message.extend([
            "\nnode ",
            &*member.name,
            " is down: run `skein data confirm` on it too, when it is back",
        ]);
    }
    let body = Json(CopyConfirmed { message });
    Ok((StatusCode::ACCEPTED, Extension(delay), body).into_response())
}
