//! The audit log: who did what through the API, and which clients were denied.
//!
//! Each node records the requests that it receives, and keeps a copy of every other node's entries. So a query reads only local files.

mod denial;
mod replication;
mod store;
mod writer;

use core::cmp::Reverse;
use core::iter::Peekable;
use core::time::Duration;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use broker_control::{BrokerHandle, locked};
use broker_integration::Integration;
use serde::{Deserialize, Serialize};
use store_model::UnixMillis;
use tokio::sync::{Mutex as AsyncMutex, mpsc, oneshot, watch};
use utoipa::{IntoParams, ToSchema};

use self::denial::Denial;
use self::replication::Replicator;
pub(crate) use self::replication::{Batch, COPY_BYTES_MAX, COPY_PATH};
pub(crate) use self::store::Log;
use self::store::{Heads, Line, OWN, Store};
use self::writer::{Pending, QUEUE_MAX, Writer};
use crate::request::{Cursor, PageMeta, PageSpec, Problem, run_blocking, time};

/// How long a response waits for its entry to be written and copied.
const COPY_TIMEOUT: Duration = Duration::from_secs(1);

/// An attempted request to the API
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct AuditEntry {
    /// Name of the API key or user; empty for a login with an unknown name
    pub(crate) source: String,
    /// IP address of the caller
    pub(crate) source_ip: String,
    pub(crate) http_method: String,
    /// The request path and query string
    pub(crate) http_request: String,
    /// The subjects of the request: configuration keys, clients, users, bans with their reasons, rules or topics. Never configuration
    /// values, passwords or payloads
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) names: Vec<String>,
    /// Number of further subjects that are not listed
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) more_names: u64,
    /// 499 if the caller disconnected before the response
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

/// The store, if there is a data directory.
#[derive(Clone, Debug)]
struct SharedStore(Option<Arc<Mutex<Store>>>);

impl SharedStore {
    /// Runs `task` on a blocking thread. Without a store, the result is the default.
    async fn with<T: Default + Send + 'static>(
        &self,
        task: impl FnOnce(&mut Store) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let Some(store) = self.0.clone() else {
            return Ok(T::default());
        };
        tokio::task::spawn_blocking(move || task(&mut locked(&store))).await?
    }
}

/// A handle to the audit log.
#[derive(Clone, Debug)]
pub(crate) struct Audit {
    store: SharedStore,
    queue: mpsc::Sender<Pending>,
    /// See [`Replicator::copied`].
    copied: watch::Receiver<u64>,
    /// Serializes queries, because each opens all files.
    reading: Arc<AsyncMutex<()>>,
}

impl Audit {
    /// Opens the log in `folder` and spawns its tasks on the current runtime.
    pub(crate) fn open(
        folder: Option<&Path>,
        broker: &BrokerHandle,
        integration: &Integration,
    ) -> Self {
        let store = folder.map(|folder| Store::open(folder, broker.node().name));
        let store = SharedStore(store.map(|store| Arc::new(Mutex::new(store))));
        let (queue, pending) = mpsc::channel(QUEUE_MAX);
        let writer = Writer {
            broker: broker.clone(),
            integration: integration.clone(),
            store: store.clone(),
            written: watch::Sender::new(0),
        };
        let replicator = Replicator {
            broker: broker.clone(),
            store: store.clone(),
            written: writer.written.subscribe(),
            copied: watch::Sender::new(0),
        };
        let copied = replicator.copied.subscribe();
        tokio::spawn(writer.run(pending));
        tokio::spawn(replicator.run());
        tokio::spawn(denial::forward(broker.denials(), queue.clone()));
        Self {
            store,
            queue,
            copied,
            reading: Arc::default(),
        }
    }

    /// Records an entry. Unless it is about a message, this returns when another node has it too, or after [`COPY_TIMEOUT`].
    pub(crate) async fn record(&self, log: Log, entry: AuditEntry) {
        let waits = !matches!(log.kind(), Kind::Publish | Kind::Command);
        let (done, written) = waits.then(oneshot::channel).unzip();
        let entry = AuditRecord::Change(entry);
        // Fails only at shutdown.
        _ = self.queue.send(Pending { log, entry, done }).await;
        if let Some(written) = written {
            let mut copied = self.copied.clone();
            let is_copied = async {
                let sequence = written.await.unwrap_or(0);
                copied.wait_for(|copied| *copied >= sequence).await.is_ok()
            };
            _ = tokio::time::timeout(COPY_TIMEOUT, is_copied).await;
        }
    }

    /// Stores a batch from another node, if any, and returns how far this node's copies reach.
    pub(crate) async fn copy(&self, batch: Option<Batch>) -> Result<Heads, Problem> {
        let is_id = |text: &str| hex::decode(text).is_ok_and(|id| id.len() == 16);
        if batch.as_ref().is_some_and(|it| !is_id(&it.origin)) {
            return Err(Problem::bad_request("`origin` is not a node ID"));
        }
        let copied = self.store.with(move |store| {
            if let Some(batch) = batch {
                store.copy((&batch.origin, batch.log), batch.after, &batch.lines)?;
            }
            Ok(store.heads.clone())
        });
        Ok(copied.await?)
    }

    /// A page of the entries that match `query`, the newest first: of all nodes, unless `is_own_only`.
    pub(crate) async fn read(
        &self,
        query: AuditQuery,
        is_own_only: bool,
    ) -> Result<(Vec<AuditRow>, PageMeta), Problem> {
        let paging = PageSpec::<Cursor>::new(None, query.page, query.limit)?;
        let (time_range, query) = (query.time_range()?, Arc::new(query));
        let _reading = self.reading.lock().await;
        let filter = Arc::clone(&query);
        let logs = self.store.with(move |store| {
            let mut logs = Vec::new();
            let origins = store.heads.iter();
            for (origin, heads) in origins.filter(|(origin, _)| !is_own_only || *origin == OWN) {
                for log in heads.keys().filter(|log| filter.can_match(log.kind())) {
                    logs.push((*log, store.newest(origin, *log)?.peekable()));
                }
            }
            Ok(logs)
        });
        let mut logs = logs.await?;
        run_blocking(move || {
            let (mut rows, mut count) = (Vec::new(), 0);
            while count <= paging.skip as usize + paging.limit
                && let Some((log, line)) = take_newest(&mut logs)
            {
                let line = line?;
                if query.matches(&line.entry, time_range) {
                    count += 1;
                    if count > paging.skip as usize && rows.len() < paging.limit {
                        rows.push(AuditRow::new(log, line));
                    }
                }
            }
            // A summary of denials is recorded some time after the last of them.
            rows.sort_by_key(|row| Reverse(row.entry.created_at()));
            let mut meta = paging.counted(count);
            meta.count = meta.count.filter(|_| take_newest(&mut logs).is_none());
            Ok((rows, meta))
        })
        .await
    }
}

/// Takes the newest line of all `logs`, or the first error.
fn take_newest(
    logs: &mut [(Log, Peekable<impl Iterator<Item = io::Result<Line>>>)],
) -> Option<(Log, io::Result<Line>)> {
    let next = logs.iter_mut().filter_map(|(log, lines)| {
        let sequence = lines.peek()?.as_ref().map_or(u64::MAX, |it| it.sequence);
        Some((sequence, *log, lines))
    });
    let (_, log, lines) = next.max_by_key(|(sequence, ..)| *sequence)?;
    Some((log, lines.next()?))
}

/// The kind of an audit log entry
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Change,
    Denial,
    Login,
    Publish,
    Command,
    Export,
}

/// An entry of the audit log
#[derive(Serialize, ToSchema)]
pub(crate) struct AuditRow {
    #[schema(inline)]
    kind: Kind,
    /// The node that recorded it
    node: String,
    #[serde(flatten)]
    entry: AuditRecord,
    /// `created_at` in RFC 3339
    time: String,
}

impl AuditRow {
    fn new(log: Log, line: Line) -> Self {
        Self {
            kind: log.kind(),
            node: line.node,
            time: time::text(UnixMillis(line.entry.created_at())),
            entry: line.entry,
        }
    }
}

/// An attempted request to the API, or a denial of a client's request
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = Remembered)]
enum AuditRecord {
    Change(AuditEntry),
    Denial(Denial),
}

impl AuditRecord {
    const fn created_at(&self) -> u64 {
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
    page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
    /// Only entries of this kind
    #[param(inline)]
    kind: Option<Kind>,
    /// Denials of this client
    clientid: Option<String>,
    /// Requests of the API key or user with this name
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
        let about_requests = self.source.is_some()
            || self.http_method.is_some()
            || self.http_request.is_some()
            || self.operation_result.is_some();
        let is_possible = if kind == Kind::Denial {
            !about_requests
        } else {
            self.clientid.is_none()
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
