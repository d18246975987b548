//! The status page, as text and as JSON.

use core::time::Duration;

use serde_json::json;
use shard_runtime::BoundListener;
use store_model::StoreState;

use crate::shards::Snapshot;

/// The full status as text.
#[must_use]
pub fn text(snapshot: &Snapshot) -> String {
    let (node, gauges) = (&snapshot.node, snapshot.gauges());
    let answered = snapshot.shards.iter().flatten().count();
    let mut lines = vec![
        line("node", &node.name),
        public_text(snapshot.ready),
        problems(snapshot),
        line("version", &node.version),
        line("uptime", &duration(snapshot.uptime())),
        line(
            "shards",
            &format!("{answered} of {} answer", snapshot.shards.len()),
        ),
        line("io", &node.io),
        line("store", &store(snapshot)),
        line("connections", &gauges.connections),
        line("sessions", &gauges.sessions),
        line("queued", &queued(snapshot)),
    ];
    for usage in &snapshot.usage {
        lines.push(line(
            "usage",
            &format!("{:<13}{usage}", usage.resource.name()),
        ));
    }
    let listener = |listener: &BoundListener| {
        line(
            "listener",
            &format!("{} on {}", listener.name, listener.address),
        )
    };
    lines.extend(node.listeners.iter().map(listener));
    if node.listeners.iter().any(uses_tls_records) {
        let kernel = if node.kernel_tls { "could" } else { "can't" };
        let mode = format!("encrypted by the broker; the kernel {kernel} do it");
        lines.push(line("tls", &mode));
    }
    lines.extend(snapshot.unconfirmed.iter().map(|it| line("copy", it)));
    lines.concat()
}

fn queued(snapshot: &Snapshot) -> String {
    let all = snapshot.queued_messages();
    match snapshot.queued_for_bridges {
        0 => all.to_string(),
        bridges => format!("{all}, of which {bridges} for bridges"),
    }
}

/// Why the node is not ready, and its critical alarms.
fn problems(snapshot: &Snapshot) -> String {
    let reason = snapshot
        .not_ready
        .iter()
        .map(|it| line("reason", &it.message));
    let alarms = snapshot
        .critical_alarms
        .iter()
        .map(|it| line("critical", it));
    reason.chain(alarms).collect()
}

/// Whether a listener uses TLS records, which kernel TLS could encrypt. QUIC has no records.
#[must_use]
pub fn uses_tls_records(listener: &BoundListener) -> bool {
    matches!(listener.name.split_once(':'), Some(("ssl" | "wss", _)))
}

/// The status for unauthenticated callers, as text.
#[must_use]
pub fn public_text(is_ready: bool) -> String {
    line("status", &if is_ready { "running" } else { "not ready" })
}

/// The status for unauthenticated callers after a store failure, as text.
pub(crate) fn text_failed() -> String {
    public_text(false) + &line("store", &"failed")
}

/// Like [`text_failed`], as JSON.
pub(crate) fn json_failed() -> String {
    format!("{:#}\n", json!({ "ready": false, "store": "failed" }))
}

fn line(name: &str, value: &dyn core::fmt::Display) -> String {
    format!("{name:<13}{value}\n")
}

/// The name of the store's state.
fn store(snapshot: &Snapshot) -> &'static str {
    match snapshot.store.as_ref().map(|store| store.state) {
        None => "none",
        Some(StoreState::Failed) => "failed",
        Some(StoreState::Full) => "full",
        Some(StoreState::Healthy) => "healthy",
    }
}

/// The full status as JSON.
#[must_use]
pub fn json(snapshot: &Snapshot) -> String {
    let (node, gauges) = (&snapshot.node, snapshot.gauges());
    let listeners = node.listeners.iter().map(|listener| {
        json!({
            "name": listener.name,
            "address": listener.address.to_string(),
            "port": listener.address.internet().map(|address| address.port()),
            "connections": listener.limiter.connections(),
            "tls_records_by": uses_tls_records(listener).then_some("broker"),
        })
    });
    let usage = snapshot.usage.iter().map(|it| {
        json!({"resource": it.resource.name(), "used": it.used, "limit": it.limit, "subject": it.subject})
    });
    let object = json!({
        "node": node.name,
        "ready": snapshot.ready,
        "not_ready": snapshot.not_ready.as_ref().map(|it| json!({"code": it.code, "message": it.message})),
        "critical_alarms": snapshot.critical_alarms,
        "version": node.version,
        "kernel": node.kernel,
        "kernel_tls": node.kernel_tls,
        "uptime_s": snapshot.uptime().as_secs(),
        "shards": snapshot.shards.len(),
        "shards_answering": snapshot.shards.iter().flatten().count(),
        "io": node.io.name(),
        "store": store(snapshot),
        "connections": gauges.connections,
        "live_connections": gauges.live_connections,
        "sessions": gauges.sessions,
        "subscriptions": gauges.subscriptions,
        "queued_messages": snapshot.queued_messages(),
        "queued_for_bridges": snapshot.queued_for_bridges,
        "usage": usage.collect::<Vec<_>>(),
        "unconfirmed_copy": snapshot.unconfirmed.is_some(),
        "open_files_max": node.open_files_max,
        "listeners": listeners.collect::<Vec<_>>(),
    });
    format!("{object:#}\n")
}

/// The status for unauthenticated callers, as JSON.
#[must_use]
pub fn public_json(is_ready: bool) -> String {
    format!("{:#}\n", json!({ "ready": is_ready }))
}

/// Formats a duration like `1d 2h 3m 4s`.
#[must_use]
pub fn duration(time: Duration) -> String {
    let seconds = time.as_secs();
    let parts = [
        (seconds / 86_400, "d"),
        (seconds / 3600 % 24, "h"),
        (seconds / 60 % 60, "m"),
        (seconds % 60, "s"),
    ];
    let first = parts
        .iter()
        .position(|(count, _)| *count > 0)
        .unwrap_or(parts.len() - 1);
    let parts = parts[first..]
        .iter()
        .map(|(count, unit)| format!("{count}{unit}"));
    parts.collect::<Vec<_>>().join(" ")
}
