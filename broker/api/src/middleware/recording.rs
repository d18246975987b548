//! Collects the audit entry of a request.

use core::net::IpAddr;

use axum::extract::Request;
use axum::http::uri::PathAndQuery;
use axum::response::Response;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::audit::{Audit, AuditEntry, Log};
use crate::auth::{Caller, Role};
use crate::operation::AuditedRequests;
use crate::request::{Subjects, time};

/// Length at which an audited path and query are truncated, so that a few requests can't evict all other entries.
const PATH_BYTES_MAX: usize = 1024;

/// The status that is recorded if the caller disconnects before the response, as in nginx.
const DISCONNECTED: u16 = 499;

/// The entry of a request in progress. It is also recorded if the request is cancelled.
pub(super) struct Recording {
    audit: Audit,
    audited: AuditedRequests,
    is_administrator: bool,
    subjects: Subjects,
    started: Instant,
    entry: Option<AuditEntry>,
}

impl Recording {
    /// Begins the entry, and lets the request's extractors and handler add to it.
    pub(super) fn start(
        audit: &Audit,
        audited: AuditedRequests,
        request: &mut Request,
        address: Option<IpAddr>,
    ) -> Self {
        let subjects = Subjects::default();
        request.extensions_mut().insert(subjects.clone());
        let (caller, uri) = (request.extensions().get::<Caller>(), request.uri());
        // The query of a login can have an authorization code.
        let target = uri.path_and_query();
        let target = target.filter(|_| audited != AuditedRequests::Logins);
        let target = target.map_or_else(|| uri.path(), PathAndQuery::as_str);
        let entry = AuditEntry {
            source: caller.map_or_else(String::new, |it| it.name.to_string()),
            source_ip: address.map_or_else(String::new, |address| address.to_string()),
            http_method: request.method().to_string(),
            http_request: target[..target.floor_char_boundary(PATH_BYTES_MAX)].to_owned(),
            ..AuditEntry::default()
        };
        Self {
            audit: audit.clone(),
            audited,
            is_administrator: caller
                .is_some_and(|it| it.role == Role::Administrator && it.tenant.is_none()),
            subjects,
            started: Instant::now(),
            entry: Some(entry),
        }
    }

    pub(super) const fn is_change(&self) -> bool {
        matches!(
            self.audited,
            AuditedRequests::UnlessSafe | AuditedRequests::Always
        )
    }

    /// Records the entry with the status of `response`.
    pub(super) async fn finish(mut self, response: Response) -> Response {
        if let Some((log, entry)) = self.complete(response.status().as_u16()) {
            self.audit.record(log, entry).await;
        }
        response
    }

    fn complete(&mut self, status: u16) -> Option<(Log, AuditEntry)> {
        let (entry, names) = (self.entry.take()?, self.subjects.take());
        let is_success = status < 400;
        let log = match (self.audited, self.is_administrator) {
            (AuditedRequests::Logins, _) if is_success => Log::Logins,
            (AuditedRequests::Logins, _) => Log::FailedLogins,
            (AuditedRequests::Publishes, _) => Log::Publishes,
            (AuditedRequests::Commands, true) => Log::Commands,
            (AuditedRequests::Commands, false) => Log::OtherCommands,
            (AuditedRequests::Exports, true) => Log::Exports,
            (AuditedRequests::Exports, false) => Log::OtherExports,
            (_, true) => Log::Changes,
            (_, false) => Log::OtherChanges,
        };
        let entry = AuditEntry {
            source: names.source.unwrap_or(entry.source),
            names: names.all,
            more_names: names.more,
            http_status_code: status,
            operation_result: if is_success { "success" } else { "failure" }.to_owned(),
            duration_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            created_at: time::now().0,
            ..entry
        };
        Some((log, entry))
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        if let Some((log, entry)) = self.complete(DISCONNECTED)
            && let Ok(runtime) = Handle::try_current()
        {
            let audit = self.audit.clone();
            runtime.spawn(async move { audit.record(log, entry).await });
        }
    }
}
