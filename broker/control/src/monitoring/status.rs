//! The state of the broker, for people and for scripts.

use core::time::Duration;

use serde_json::json;
use shard_runtime::BoundListener;
use store_model::StoreState;

use crate::shards::Snapshot;

/// The state in a few lines.
#[must_use]
pub fn text(snapshot: &Snapshot) -> String {
    let (node, gauges) = (&snapshot.node, snapshot.gauges());
    let answered = snapshot.shards.iter().flatten().count();
    let mut lines = vec![
        line("node", &node.name),
        text_for_all(snapshot.ready),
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
    ];
    let listener = |listener: &BoundListener| {
        line(
            "listener",
            &format!("{} on {}", listener.name, listener.address),
        )
    };
    lines.extend(node.listeners.iter().map(listener));
    if node.listeners.iter().any(has_records) {
        let kernel = if node.kernel_tls { "could" } else { "can't" };
        let mode = format!("encrypted by the broker; the kernel {kernel} do it");
        lines.push(line("tls", &mode));
    }
    lines.concat()
}

/// Whether clients of a listener speak TLS with records, which a kernel could make. QUIC has packets instead.
#[must_use]
pub fn has_records(listener: &BoundListener) -> bool {
    matches!(listener.name.split_once(':'), Some(("ssl" | "wss", _)))
}

/// What anybody may know of it.
#[must_use]
pub fn text_for_all(is_ready: bool) -> String {
    line("status", &if is_ready { "running" } else { "not ready" })
}

/// What anybody may know after the store has failed.
pub(crate) fn text_failed() -> String {
    text_for_all(false) + &line("store", &"failed")
}

/// The same as a JSON object.
pub(crate) fn json_failed() -> String {
    format!("{:#}\n", json!({ "ready": false, "store": "failed" }))
}

fn line(name: &str, value: &dyn core::fmt::Display) -> String {
    format!("{name:<13}{value}\n")
}

/// The state of the store in a word.
fn store(snapshot: &Snapshot) -> &'static str {
    match snapshot.store.as_ref().map(|store| store.state) {
        None => "none",
        Some(StoreState::Failed) => "failed",
        Some(StoreState::Full) => "full",
        Some(StoreState::Healthy) => "healthy",
    }
}

/// The state as a JSON object.
#[must_use]
pub fn json(snapshot: &Snapshot) -> String {
    let (node, gauges) = (&snapshot.node, snapshot.gauges());
    let listeners = node.listeners.iter().map(|listener| {
        json!({
            "name": listener.name,
            "address": listener.address.to_string(),
            "port": listener.address.internet().map(|address| address.port()),
            "connections": listener.door.connections(),
            "tls_records_by": has_records(listener).then_some("broker"),
        })
    });
    let object = json!({
        "node": node.name,
        "ready": snapshot.ready,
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
        "open_files_max": node.open_files_max,
        "listeners": listeners.collect::<Vec<_>>(),
    });
    format!("{object:#}\n")
}

/// What anybody may know of it, as a JSON object.
#[must_use]
pub fn json_for_all(is_ready: bool) -> String {
    format!("{:#}\n", json!({ "ready": is_ready }))
}

/// As in `1d 2h 3m 4s`.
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
