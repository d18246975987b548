//! Import and export of all ACL rules as one file.

use std::{io, thread};

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, FromRequest, Request};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use broker_access::DynamicRule;
use broker_control::{BrokerHandle, MemoryAllowance, OnExisting, RuleTexts, RulesChange};
use futures_lite::stream;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use utoipa::{IntoParams, ToSchema};

use super::file::{FileFormat, RulesFile, read};
use super::{Existing, ManyRules, OwnRules, require_source, unreadable};
use crate::request::import_file::import_text;
use crate::request::{ErrorCode, Parameters, Problem, Subjects, body_error, run_blocking};

/// Size limit of an import. A larger file is refused.
const FILE_BYTES_MAX: usize = 512 << 20;

/// The weight of the parsed rules that are collected before they are converted to text.
const GROUP_WEIGHT: usize = 2048;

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
    /// Store the rules even if no ACL source uses the built-in database yet
    #[serde(default)]
    staged: bool,
    /// Character encoding of a file without a byte order mark, such as `gbk`; default: `utf-8`
    encoding: Option<String>,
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
    fn read(self, encoding: Option<&str>) -> Result<(RuleTexts, usize, Vec<String>), String> {
        let text = import_text(&self.bytes, encoding)?;
        drop(self.bytes);
        let mut texts = RuleTexts::default();
        // In groups, so that the audit entry names the owners before their rules.
        let mut convert = |group: &mut ManyRules| {
            self.subjects.record(group);
            group.0.drain(..).try_for_each(|own| {
                let (scope, name, rules) = own.read()?;
                texts.push(scope, name, rules).map_err(|it| it.to_string())
            })
        };
        let (mut group, mut weight, mut total) = (ManyRules(Vec::new()), 0, 0);
        let warnings = read(self.format, &text, &mut |own| {
            let (_, _, rules) = own.read()?;
            total += rules.len();
            weight += 1 + rules.iter().map(DynamicRule::weight).sum::<usize>();
            group.0.push(own);
            if weight < GROUP_WEIGHT {
                return Ok(());
            }
            weight = 0;
            convert(&mut group)
        })?;
        convert(&mut group)?;
        if self.format == FileFormat::Csv && total == 0 {
            return Err("no rules found below the header".to_owned());
        }
        Ok((texts, total, warnings))
    }
}

declare!(export_rules: access = Viewer, scope = AccessControl, cluster = Local, audited = Exports);
/// Export all ACL rules
///
/// The export is a consistent snapshot.
#[utoipa::path(get, path = "/authorization/sources/built_in_database/export_rules", tag = "Rules", params(ExportQuery), responses((status = 200, content((Vec<OwnRules> = "application/json"), (String = "text/csv")))))]
pub(crate) async fn export_rules(
    broker: BrokerHandle,
    Parameters(query): Parameters<ExportQuery>,
) -> Result<Response, Problem> {
    let (rules, format) = (broker.rules(), query.format.unwrap_or_default());
    // Full: the export waits for the client. It has its own thread, so that a slow client holds up nothing else.
    let (chunks, mut receiver) = mpsc::channel(1);
    let export = move || {
        let mut file = RulesFile::new(format);
        let send = |chunk| chunks.blocking_send(chunk).map_err(io::Error::other);
        let exported = rules.for_each(|scope, name, rules| {
            file.push(scope, name, rules).map(Ok).map_or(Ok(()), send)
        });
        // The client may be gone.
        _ = send(exported.map(|()| file.finish()));
    };
    let thread = thread::Builder::new().name("acl-export".to_owned());
    thread.spawn(export).map_err(|error| unreadable(&error))?;
    let parts = stream::poll_fn(move |context| receiver.poll_recv(context));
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

declare!(import_rules: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Import ACL rules
///
/// The body is the output of `export_rules`, or has one JSON object per line. It replaces the rules of each client or user that it names,
/// unless `existing` says otherwise; other rules stay. Errors are reported with their line numbers, and change nothing.
/// A large file is written in batches, each atomically.
#[utoipa::path(post, path = "/authorization/sources/built_in_database/import_rules", tag = "Rules", params(ImportQuery), request_body(content((Vec<OwnRules> = "application/json"), (String = "text/csv"))), responses((status = 200, body = ImportedRules)))]
pub(crate) async fn import_rules(
    broker: BrokerHandle,
    Parameters(query): Parameters<ImportQuery>,
    file: UploadedFile,
) -> Result<Json<ImportedRules>, Problem> {
    require_source(&broker, query.staged).await?;
    let rules = broker.rules();
    let read = move || file.read(query.encoding.as_deref());
    let (lists, total, warnings) = run_blocking(|| read().map_err(Problem::bad_request)).await?;
    let on_existing = query.existing.map_or(OnExisting::Replace, OnExisting::from);
    let difference = if query.dry_run {
        run_blocking(move || rules.dry_run(lists, on_existing).map_err(Problem::from)).await?
    } else {
        let change = RulesChange::Import(lists, on_existing);
        broker.change_rules(change).await?.unwrap_or_default()
    };
    Ok(Json(ImportedRules {
        total,
        added: difference.added,
        removed: difference.removed,
        warnings,
    }))
}
