//! Import and export of all ACL rules as one file.

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, FromRequest, Request};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use broker_access::RuleList;
use broker_control::{BrokerHandle, MemoryAllowance, OnExisting, RulesChange};
use futures_lite::stream;
use serde::{Deserialize, Serialize};
use tokio::task::{JoinError, spawn_blocking};
use utoipa::{IntoParams, ToSchema};

use super::file::{FileFormat, RulesFile, read};
use super::{Existing, ManyRules, OwnRules, rules};
use crate::request::{ErrorCode, Parameters, Problem, Subjects, body_error, run_blocking};

/// Size limit of an import, enough for the maximum number of rules.
const FILE_BYTES_MAX: usize = 128 << 20;

/// Export options
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ExportQuery {
    /// File format; default: `json`
    #[param(inline)]
    format: Option<FileFormat>,
}

/// Import options
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ImportQuery {
    /// What to do if a client or user in the file already has rules; default: replace them
    #[param(inline)]
    existing: Option<Existing>,
    /// Validate and report the result without changing anything
    #[serde(default)]
    dry_run: bool,
}

/// The result of an import of ACL rules
#[derive(Serialize, ToSchema)]
pub(crate) struct ImportedRules {
    /// Rules in the file
    total: usize,
    /// Rules added. A rule that only changes its position counts as both added and removed
    added: usize,
    /// Rules removed
    removed: usize,
    /// What was ignored or may be unintended, each with its line
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    warnings: Vec<String>,
}

/// An uploaded rule file. Its owners are added to the request's audit entry.
pub(crate) struct UploadedFile {
    format: FileFormat,
    bytes: Bytes,
    subjects: Subjects,
}

impl<S: Send + Sync> FromRequest<S> for UploadedFile {
    type Rejection = Problem;

    async fn from_request(mut request: Request, state: &S) -> Result<Self, Problem> {
        let kind = request.headers().get(header::CONTENT_TYPE);
        let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        let kind = kind.split(';').next().unwrap_or_default().trim();
        let format = match &*kind.to_ascii_lowercase() {
            "application/json" => FileFormat::Json,
            "text/csv" => FileFormat::Csv,
            _ => {
                let message = "`content-type` must be `application/json` or `text/csv`";
                return Err(Problem::new(ErrorCode::UnsupportedMediaType, message));
            }
        };
        let subjects = request.extensions().get().cloned().unwrap_or_default();
        // The parts and their concatenation exist at the same time.
        let limit = FILE_BYTES_MAX.min(MemoryAllowance::bytes() / 2);
        DefaultBodyLimit::max(limit).apply(&mut request);
        let bytes = Bytes::from_request(request, state).await;
        let bytes = bytes.map_err(|rejection| {
            let status = rejection.status();
            let message = if status == StatusCode::PAYLOAD_TOO_LARGE && limit < FILE_BYTES_MAX {
                format!(
                    "`node.max_memory` now leaves room for a file of {} MiB",
                    limit >> 20
                )
            } else {
                rejection.body_text()
            };
            body_error(status, message)
        })?;
        Ok(Self {
            format,
            bytes,
            subjects,
        })
    }
}

impl UploadedFile {
    /// Returns the rule lists, the number of rules, and warnings.
    fn read(self) -> Result<(Vec<RuleList>, usize, Vec<String>), Problem> {
        let (lists, warnings) = read(self.format, &self.bytes).map_err(Problem::bad_request)?;
        if self.format == FileFormat::Csv && lists.is_empty() {
            return Err(Problem::bad_request("no rules found below the header"));
        }
        let lists = ManyRules(lists);
        self.subjects.record(&lists);
        let lists = lists.0.into_iter().map(OwnRules::into_list);
        let lists = lists.collect::<Result<Vec<_>, _>>();
        let lists = lists.map_err(Problem::bad_request)?;
        let total = lists.iter().map(|(_, _, rules)| rules.len()).sum();
        Ok((lists, total, warnings))
    }
}

/// Export all ACL rules
///
/// The export is a consistent snapshot.
#[utoipa::path(get, path = "/authorization/sources/built_in_database/export_rules", tag = "Rules", params(ExportQuery), responses((status = 200, content((Vec<OwnRules> = "application/json"), (String = "text/csv")))))]
pub(crate) async fn export_rules(
    broker: BrokerHandle,
    Parameters(query): Parameters<ExportQuery>,
) -> Result<Response, Problem> {
    let acl = rules(&broker).await?.dynamic_acl();
    let format = query.format.unwrap_or_default();
    let file = run_blocking(move || Ok(RulesFile::new(format, acl))).await?;
    let parts = stream::try_unfold(file, |mut file| async move {
        let (part, file) = spawn_blocking(move || (file.next_chunk(), file)).await?;
        Ok::<_, JoinError>((!part.is_empty()).then_some((part, file)))
    });
    let (kind, name) = match format {
        FileFormat::Csv => ("text/csv; charset=utf-8", "rules.csv"),
        FileFormat::Json => ("application/json", "rules.json"),
    };
    let name = format!("attachment; filename=\"{name}\"");
    let head = [
        (header::CONTENT_TYPE, kind.to_owned()),
        (header::CONTENT_DISPOSITION, name),
    ];
    Ok((head, Body::from_stream(parts)).into_response())
}

/// Import ACL rules atomically
///
/// The body is the output of `export_rules`, or has one JSON object per line. It replaces the rules of each client or user that it names,
/// unless `existing` says otherwise; other rules stay. Errors are reported with their line numbers.
#[utoipa::path(post, path = "/authorization/sources/built_in_database/import_rules", tag = "Rules", params(ImportQuery), request_body(content((Vec<OwnRules> = "application/json"), (String = "text/csv"))), responses((status = 200, body = ImportedRules)))]
pub(crate) async fn import_rules(
    broker: BrokerHandle,
    Parameters(query): Parameters<ImportQuery>,
    file: UploadedFile,
) -> Result<Json<ImportedRules>, Problem> {
    let rules = rules(&broker).await?;
    let (lists, total, warnings) = run_blocking(move || file.read()).await?;
    let on_existing = query.existing.map_or(OnExisting::Replace, OnExisting::from);
    let change = RulesChange::Set(lists, on_existing);
    let difference = if query.dry_run {
        run_blocking(move || rules.dry_run(change).map_err(Problem::from)).await?
    } else {
        broker.change_rules(change).await?.unwrap_or_default()
    };
    Ok(Json(ImportedRules {
        total,
        added: difference.added,
        removed: difference.removed,
        warnings,
    }))
}
