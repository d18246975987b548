//! The audit log: API changes and client denials, in files of bounded size.

mod denial;

use core::cmp::Reverse;
use std::io;
use std::path::Path;
use std::sync::Arc;

use broker_control::BrokerHandle;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use store_model::UnixMillis;
use tokio::sync::{Mutex, mpsc};
use tracing::warn;
use utoipa::{IntoParams, ToSchema};

use denial::Denial;

use crate::auth::Role;
use crate::request::{LogFiles, Problem, time};

/// Size limit of the change log and of the denial log, about 30,000 changes. Full: the oldest entries are dropped.
const BYTES_MAX: u64 = 8 << 20;

/// Size limit of the separate log for other roles, whose requests therefore can't evict an administrator's changes.
const OTHERS_BYTES_MAX: u64 = 1 << 20;

/// Bytes per read.
const CHUNK_BYTES: usize = 1 << 20;

/// Capacity of the write queue. Full: the next request waits.
const QUEUE_MAX: usize = 256;

/// An attempted change
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct AuditEntry {
    /// Name of the API key or user
    pub(crate) source: String,
    /// IP address of the caller
    pub(crate) source_ip: String,
    pub(crate) http_method: String,
    /// The request path and query string
    pub(crate) http_request: String,
    /// The subjects of the change: configuration keys, clients, users, bans with their reasons, or rules. Never configuration values or
    /// passwords
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) names: Vec<String>,
    /// Number of further subjects that are not listed
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) more_names: u64,
    pub(crate) http_status_code: u16,
    /// `success` or `failure`
    pub(crate) operation_result: String,
    pub(crate) duration_ms: u64,
    /// Unix time in milliseconds
    pub(crate) created_at: u64,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A handle to the audit log.
#[derive(Clone, Debug)]
pub(crate) struct Audit {
    /// `None` without a data directory: changes then appear only in the broker's log.
    files: Option<AuditFiles>,
    entries: mpsc::Sender<(Role, AuditEntry)>,
    /// Serializes queries, because each loads the whole log into memory.
    pub(crate) reading: Arc<Mutex<()>>,
}

#[derive(Clone, Debug)]
struct AuditFiles {
    administrators: LogFiles,
    others: LogFiles,
    /// Separate from changes, so that a flood of denials can't evict them.
    denials: LogFiles,
}

impl AuditFiles {
    fn new(folder: &Path) -> Self {
        Self {
            administrators: LogFiles::new(folder, "audit", BYTES_MAX),
            others: LogFiles::new(folder, "audit-others", OTHERS_BYTES_MAX),
            denials: LogFiles::new(folder, "denials", BYTES_MAX),
        }
    }

    const fn for_role(&self, role: Role) -> &LogFiles {
        match role {
            Role::Administrator => &self.administrators,
            Role::Publisher | Role::Viewer => &self.others,
        }
    }
}

impl Audit {
    /// Opens the log in `folder` and spawns its writers on the current runtime.
    pub(crate) fn open(folder: Option<&Path>, broker: &BrokerHandle) -> Self {
        let files = folder.map(AuditFiles::new);
        if let Some(files) = &files {
            tokio::spawn(denial::write(files.denials.clone(), broker.denials()));
        }
        let (entries, queue) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(write(files.clone(), queue));
        Self {
            files,
            entries,
            reading: Arc::default(),
        }
    }

    /// Queues an entry for the log of the caller's role.
    pub(crate) async fn record(&self, role: Role, entry: AuditEntry) {
        // Fails only at shutdown.
        _ = self.entries.send((role, entry)).await;
    }

    /// The entries that match `query`, newest first.
    pub(crate) async fn read(&self, query: AuditQuery) -> Result<Vec<AuditRecord>, Problem> {
        let time_range = query.time_range()?;
        let Some(files) = self.files.clone() else {
            return Ok(Vec::new());
        };
        let read = tokio::task::spawn_blocking(move || {
            let mut all = Vec::new();
            if query.can_match(Kind::Change) {
                let mut changes = read(&files.others)?;
                changes.extend(read(&files.administrators)?);
                all.extend(changes.into_iter().map(AuditRecord::Change));
            }
            if query.can_match(Kind::Denial) {
                all.extend(read(&files.denials)?.into_iter().map(AuditRecord::Denial));
            }
            all.retain(|entry| query.matches(entry, time_range));
            all.sort_by_key(|entry| Reverse(entry.created_at()));
            Ok::<_, io::Error>(all)
        });
        Ok(read.await.map_err(io::Error::other)??)
    }
}

async fn write(files: Option<AuditFiles>, mut queue: mpsc::Receiver<(Role, AuditEntry)>) {
    while let Some((role, entry)) = queue.recv().await {
        let Some(files) = &files else { continue };
        if let Err(error) = files.for_role(role).record(&entry).await {
            warn!(code = "audit_not_written", %error, "Could not write a change to the audit log; it appears only in the broker's log");
        }
    }
}

fn read<T: DeserializeOwned>(files: &LogFiles) -> io::Result<Vec<T>> {
    let mut bytes = Vec::new();
    loop {
        let part = files.read(bytes.len() as u64, CHUNK_BYTES)?;
        if part.is_empty() {
            break;
        }
        bytes.extend(part);
    }
    // Skip partly written lines.
    let lines = bytes.split(|byte| *byte == b'\n').rev();
    Ok(lines
        .filter_map(|line| serde_json::from_slice(line).ok())
        .collect())
}

/// The kind of an audit log entry
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Change,
    Denial,
}

/// An attempted change, or a denial of a client's request
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = Remembered)]
pub(crate) enum AuditRecord {
    Change(AuditEntry),
    Denial(Denial),
}

impl AuditRecord {
    pub(crate) const fn created_at(&self) -> u64 {
        match self {
            Self::Change(change) => change.created_at,
            Self::Denial(denial) => denial.created_at,
        }
    }
}

/// Filters, all of which must match.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct AuditQuery {
    /// Page number, from 1
    #[param(minimum = 1)]
    pub(crate) page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    pub(crate) limit: Option<usize>,
    /// Only changes, or only denials
    #[param(inline)]
    kind: Option<Kind>,
    /// Denials of this client
    clientid: Option<String>,
    /// Changes by the API key or user with this name
    source: Option<String>,
    /// Such as `DELETE`
    http_method: Option<String>,
    /// Part of the request path
    http_request: Option<String>,
    /// `success` or `failure`
    operation_result: Option<String>,
    /// At or after this time, such as `2026-02-28T23:59:59Z`, or in Unix milliseconds
    gte_created_at: Option<String>,
    /// At or before this time
    lte_created_at: Option<String>,
}

/// Inclusive bounds of `created_at`.
type TimeRange = (Option<UnixMillis>, Option<UnixMillis>);

impl AuditQuery {
    fn time_range(&self) -> Result<TimeRange, Problem> {
        let first = time::parse_parameter("gte_created_at", self.gte_created_at.as_deref())?;
        let last = time::parse_parameter("lte_created_at", self.lte_created_at.as_deref())?;
        Ok((first, last))
    }

    /// Whether the filters can match entries of this kind.
    fn can_match(&self, kind: Kind) -> bool {
        let about_changes = self.source.is_some()
            || self.http_method.is_some()
            || self.http_request.is_some()
            || self.operation_result.is_some();
        let is_possible = match kind {
            Kind::Change => self.clientid.is_none(),
            Kind::Denial => !about_changes,
        };
        is_possible && self.kind.is_none_or(|expected| expected == kind)
    }

    fn matches(&self, entry: &AuditRecord, (first, last): TimeRange) -> bool {
        let is =
            |expected: &Option<String>, found: &str| expected.as_ref().is_none_or(|it| it == found);
        let part = self.http_request.as_ref();
        let created_at = entry.created_at();
        let fields_match = match entry {
            AuditRecord::Change(change) => {
                is(&self.source, &change.source)
                    && is(&self.http_method, &change.http_method)
                    && is(&self.operation_result, &change.operation_result)
                    && part.is_none_or(|part| change.http_request.contains(part.as_str()))
            }
            AuditRecord::Denial(denial) => is(&self.clientid, &denial.clientid),
        };
        fields_match
            && first.is_none_or(|time| created_at >= time.0)
            && last.is_none_or(|time| created_at <= time.0)
    }
}
