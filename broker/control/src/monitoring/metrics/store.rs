//! Metrics of the store.

use shard_runtime::{GroupLatency, StoreMetrics, StoreSpace};
use store_model::StoreState;

use super::{Distribution, Families, Kind, SampleValue};

/// Adds all metrics of the store.
pub(super) fn write(store: &StoreMetrics, all: &mut Families) {
    state(store.state, all);
    counters(store, all);
    latency(&store.latency, all);
    if let Some(found) = &store.space {
        space(found, all);
    }
}

fn state(now: StoreState, all: &mut Families) {
    let help = "1 for the current state of the store";
    all.family("skein_store_state", Kind::Gauge, help);
    for (state, text) in [
        (StoreState::Healthy, "healthy"),
        (StoreState::Full, "full"),
        (StoreState::Failed, "failed"),
    ] {
        all.sample(&[("state", text)], state == now);
    }
}

fn counters(store: &StoreMetrics, all: &mut Families) {
    for (name, help, value) in [
        ("groups", "Group commits", store.groups),
        (
            "batches",
            "Write batches from shards that were committed",
            store.batches,
        ),
        (
            "group_bytes",
            "Bytes written to the write-ahead log by group commits",
            store.group_bytes,
        ),
        (
            "upkeep",
            "Group commits of background maintenance",
            store.upkeep,
        ),
        ("syncs", "Syncs (fsync) of the write-ahead log", store.syncs),
        (
            "full",
            "Commit attempts that failed for lack of disk space",
            store.full,
        ),
        (
            "answers",
            "Read requests from shards that were answered",
            store.answers,
        ),
        ("unreadable", "Read requests that failed", store.unreadable),
        (
            "damaged",
            "Damaged records quarantined since startup",
            store.damaged,
        ),
    ] {
        let name = format!("skein_store_{name}_total");
        all.single(&name, Kind::Counter, help, value);
    }
}

fn latency(latency: &GroupLatency, all: &mut Families) {
    let help = "Duration of a group commit, from its first batch to the write, including fsync if one is needed";
    all.family("skein_store_group_latency_seconds", Kind::Histogram, help);
    let distribution = Distribution::of(&latency.up_to, latency.count, latency.sum, &latency.steps);
    all.sample(&[], SampleValue::Distribution(distribution));
}

fn space(space: &StoreSpace, all: &mut Families) {
    for (name, help, value) in [
        (
            "tables_bytes",
            "Size of the table (SST) files",
            space.tables_bytes,
        ),
        (
            "live_bytes",
            "Estimated size of the live data in table files",
            space.live_bytes,
        ),
        ("log_bytes", "Size of the write-ahead log", space.log_bytes),
        (
            "memory_bytes",
            "Size of the memtables: data that is in the write-ahead log but in no table yet",
            space.memory_bytes,
        ),
        (
            "pending_compaction_bytes",
            "Estimated bytes pending compaction",
            space.pending_compaction_bytes,
        ),
        ("compactions", "Running compactions", space.compactions),
        (
            "write_stopped",
            "1 while writes are stalled until compaction catches up",
            u64::from(space.is_write_stopped),
        ),
        (
            "quarantined",
            "Damaged records in quarantine, including those from earlier runs",
            space.quarantined,
        ),
        ("free_bytes", "Free disk space", space.free_bytes),
        (
            "reserve_bytes",
            "Free disk space that the store keeps in reserve",
            space.reserve_bytes,
        ),
    ] {
        let name = format!("skein_store_{name}");
        all.single(&name, Kind::Gauge, help, value);
    }
    let help = "Failed compactions and other background operations";
    let name = "skein_store_background_errors_total";
    all.single(name, Kind::Counter, help, space.background_errors);
    let help = "Estimated number of records, by column family";
    all.family("skein_store_records", Kind::Gauge, help);
    for (family, records) in &space.records {
        all.sample(&[("family", family)], *records);
    }
}
