//! Log level, configuration reload and store checkpoints.

use axum::Json;
use axum::http::StatusCode;
use broker_control::{BrokerHandle, CheckpointError};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::configs::{self, ConfigReport};
use crate::request::{AuditNames, Audited, Body, ErrorCode, Problem};

/// The log level
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LogLevel {
    /// `off`, `error`, `warning`, `info`, `debug` or `trace`, optionally followed by levels per module, as in `info,shard_runtime=debug`
    level: String,
}

impl Audited for LogLevel {}

/// A checkpoint to create
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WantedCopy)]
pub(crate) struct CheckpointRequest {
    /// Up to 64 letters, digits, dots, dashes and underscores
    name: String,
}

impl Audited for CheckpointRequest {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.name);
    }
}

/// A checkpoint
#[derive(Serialize, ToSchema)]
#[schema(as = StoreCopy)]
pub(crate) struct CheckpointView {
    /// Its directory on the broker's machine
    path: String,
    /// Size of its files in bytes
    bytes: u64,
    /// Estimated number of records
    records: u64,
}

impl From<CheckpointError> for Problem {
    fn from(error: CheckpointError) -> Self {
        let code = match error {
            CheckpointError::Busy | CheckpointError::Failed(_) => ErrorCode::ServiceUnavailable,
            CheckpointError::Exists(_) => ErrorCode::AlreadyExists,
            CheckpointError::Name => ErrorCode::BadRequest,
            CheckpointError::NoStore => ErrorCode::NotFound,
            CheckpointError::TooMany { .. } => ErrorCode::ExceedLimit,
        };
        Self::new(code, error.to_string())
    }
}

declare!(show_log_level: access = Viewer, scope = System, cluster = Local);
/// Show the log level
#[utoipa::path(get, path = "/log/level", tag = "Configuration", responses((status = 200, body = LogLevel)))]
pub(crate) async fn show_log_level(broker: BrokerHandle) -> Json<LogLevel> {
    let level = broker.log_level();
    Json(LogLevel { level })
}

declare!(change_log_level: access = Administrator, scope = System, cluster = Local);
/// Change the log level until the next restart
#[utoipa::path(put, path = "/log/level", tag = "Configuration", request_body = LogLevel, responses((status = 200, body = LogLevel)))]
pub(crate) async fn change_log_level(
    broker: BrokerHandle,
    Body(request): Body<LogLevel>,
) -> Result<Json<LogLevel>, Problem> {
    let changed = broker.set_log_level(request.level.trim());
    changed.map_err(Problem::bad_request)?;
    Ok(show_log_level(broker).await)
}

declare!(reload_config: access = Administrator, scope = System, cluster = Local, precondition = TagOf("/configs"));
/// Reload the configuration
#[utoipa::path(put, path = "/config/reload", tag = "Configuration", responses((status = 200, body = ConfigReport)))]
pub(crate) async fn reload_config(broker: BrokerHandle) -> Result<Json<ConfigReport>, Problem> {
    configs::report(broker.reload_config().await)
}

declare!(create_checkpoint: access = Administrator, scope = System, cluster = Local);
/// Create a checkpoint of all stored data
#[utoipa::path(put, path = "/store/checkpoints", operation_id = "copy_store", tag = "Archives", request_body = CheckpointRequest, responses((status = 201, body = CheckpointView)))]
pub(crate) async fn create_checkpoint(
    broker: BrokerHandle,
    Body(request): Body<CheckpointRequest>,
) -> Result<(StatusCode, Json<CheckpointView>), Problem> {
    let checkpoint = broker.create_checkpoint(request.name).await?;
    let checkpoint = CheckpointView {
        path: checkpoint.path.display().to_string(),
        bytes: checkpoint.bytes,
        records: checkpoint.records,
    };
    Ok((StatusCode::CREATED, Json(checkpoint)))
}
