//! Metrics under the names that EMQX gives them, for dashboards and alerts that were written for it.

use std::time::UNIX_EPOCH;

use broker_access::Purpose;

use super::family::Families;
use super::{Family, Kind};
use crate::access::Provider;
use crate::cluster::{ClusterView, MemberState};
use crate::monitoring::alarms::Expiry;
use crate::process;
use crate::shards::Snapshot;

/// The engine's counters and gauges whose names have another meaning in EMQX, and the names that they get here.
const RENAMED: [(&str, &str); 7] = [
    ("client.connect", "sockets.accepted"),
    ("client.subscribe", "subscriptions.added"),
    ("client.unsubscribe", "subscriptions.removed"),
    ("connections.count", "sockets.count"),
    ("connections.max", "sockets.max"),
    ("messages.forward", "messages.shards.forward"),
    ("routes.count", "route_cache.count"),
];

/// Those that mean what EMQX means by a further name.
const ALIASES: [(&str, &str); 12] = [
    ("authentication.success.anonymous", "client.auth.anonymous"),
    ("packets.connect.received", "client.connect"),
    ("packets.connect.received", "packets.connect"),
    ("packets.subscribe.received", "client.subscribe"),
    ("packets.unsubscribe.received", "client.unsubscribe"),
    ("sessions.count", "channels.count"),
    ("sessions.count", "connections.count"),
    ("sessions.max", "channels.max"),
    ("sessions.max", "connections.max"),
    ("subscriptions.count", "suboptions.count"),
    ("subscriptions.max", "suboptions.max"),
    ("topics.count", "routes.count"),
];

/// The dotted name, the description and the value of a counter or gauge.
type Metric = (&'static str, &'static str, u64);

/// A metric under each of its names.
fn named((own, help, value): Metric) -> impl Iterator<Item = Metric> {
    let renamed = RENAMED.iter().find(|it| it.0 == own);
    let aliases = ALIASES.iter().filter(move |it| it.0 == own).map(|it| it.1);
    let names = core::iter::once(renamed.map_or(own, |it| it.1)).chain(aliases);
    names.map(move |name| (name, help, value))
}

/// The counters of the API, `$SYS` and `emqx_*`. A name that EMQX has too has EMQX's meaning.
#[must_use]
pub fn dotted_counters(snapshot: &Snapshot) -> Vec<Metric> {
    snapshot.counters().iter().flat_map(named).collect()
}

/// The same for the gauges and their peaks.
#[must_use]
pub fn dotted_gauges(snapshot: &Snapshot) -> Vec<Metric> {
    let gauges = snapshot.gauges();
    let gauges = gauges.iter().chain(snapshot.peaks.highest());
    gauges.flat_map(named).collect()
}

/// When the first certificate of each listener expires.
pub(crate) fn of_certificates(mut expiries: Vec<Expiry>) -> Vec<Family> {
    expiries.retain(|it| !it.is_crl);
    expiries.sort_by_key(|it| (it.listener.clone(), it.validity.end));
    expiries.dedup_by_key(|it| it.listener.clone());
    let mut all = Families::default();
    let help = "When a listener's certificate expires, in Unix seconds";
    all.family("emqx_cert_expiry_at", Kind::Gauge, help);
    for expiry in expiries {
        let at = expiry.validity.end;
        if let Some((kind, name)) = expiry.listener.split_once(':') {
            let seconds = at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            all.sample(&[("listener_type", kind), ("listener_name", name)], seconds);
        }
    }
    all.0
}

/// The counters and gauges of a node.
pub(crate) fn of_node(snapshot: &Snapshot, cluster: Option<&ClusterView>) -> Vec<Family> {
    let mut all = Families::default();
    let name = |dotted: &str| format!("emqx_{}", dotted.replace('.', "_"));
    for (dotted, help, value) in dotted_counters(snapshot) {
        all.single(&name(dotted), Kind::Counter, help, value);
    }
    for (dotted, help, value) in dotted_gauges(snapshot) {
        all.single(&name(dotted), Kind::Gauge, help, value);
    }
    let members = cluster.iter().flat_map(|cluster| &cluster.members);
    let count = |state| members.clone().filter(|it| it.state == state).count() as u64;
    let uptime_ms = u64::try_from(snapshot.uptime().as_millis()).unwrap_or(u64::MAX);
    for (dotted, help, value) in [
        (
            "cluster.nodes.running",
            "Nodes that are up",
            1 + count(MemberState::Up),
        ),
        (
            "cluster.nodes.stopped",
            "Nodes that are down",
            count(MemberState::Down),
        ),
        (
            "vm.max_fds",
            "Maximum number of open file descriptors",
            snapshot.node.open_files_max,
        ),
        (
            "vm.total_memory",
            "Bytes of memory available to the process",
            process::machine().process_bytes_max,
        ),
        ("vm.uptime_ms", "Milliseconds since the start", uptime_ms),
        (
            "vm.used_memory",
            "Bytes of resident memory",
            snapshot.process.resident_bytes,
        ),
    ] {
        all.single(&name(dotted), Kind::Gauge, help, value);
    }
    all.0
}

/// The state and the counts of authenticators or of ACL sources, each with whether its backend is up.
pub(crate) fn of_access(purpose: Purpose, entries: &[(Provider, bool)]) -> Vec<Family> {
    let (prefix, label, allowed, denied) = match purpose {
        Purpose::Authentication => ("authn", "id", "success", "failed"),
        Purpose::Authorization => ("authz", "type", "allow", "deny"),
    };
    let mut all = Families::default();
    let mut family = |name: &str, kind, help: &str, read: fn(&Provider, bool) -> u64| {
        all.family(format!("emqx_{prefix}_{name}"), kind, help);
        for (entry, is_up) in entries {
            // Shards evaluate local rules without counting per source.
            let is_local = ["built_in_database", "file"].contains(&&*entry.kind);
            if kind == Kind::Gauge || !is_local {
                all.sample(&[(label, &entry.id)], read(entry, *is_up));
            }
        }
    };
    family("enable", Kind::Gauge, "1 if enabled", |it, _| {
        it.is_enabled.into()
    });
    family(
        "status",
        Kind::Gauge,
        "1 if enabled and reachable",
        |it, is_up| (it.is_enabled && is_up).into(),
    );
    family(allowed, Kind::Counter, "Requests allowed", |it, _| {
        it.stats().allowed
    });
    family(denied, Kind::Counter, "Requests denied", |it, _| {
        it.stats().denied
    });
    family("nomatch", Kind::Counter, "Requests passed on", |it, _| {
        it.stats().no_match
    });
    family("total", Kind::Counter, "Requests", |it, _| {
        let stats = it.stats();
        stats.allowed + stats.denied + stats.no_match
    });
    all.0
}
