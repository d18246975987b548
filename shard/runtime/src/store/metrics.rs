//! Store metrics.

use std::time::Duration;

use shard_engine::Histogram;
use store_model::{DiskPressure, Family, StoreState};
use store_rocks::{Space, Stats};

/// The store's state and its counters since startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreMetrics {
    /// The store's health. An exhausted disk budget counts as full.
    pub state: StoreState,
    /// The size that the tables may reach; 0 if it is not measured.
    pub budget_bytes: u64,
    /// Group commits written.
    pub groups: u64,
    /// Shard batches in those commits.
    pub batches: u64,
    /// Bytes that they appended to the write-ahead log.
    pub group_bytes: u64,
    /// Group commits for background maintenance.
    pub upkeep: u64,
    /// Syncs to disk.
    pub syncs: u64,
    /// Commit attempts that failed because the disk was full.
    pub full: u64,
    /// Read requests served.
    pub answers: u64,
    /// Read requests that failed with a disk error.
    pub unreadable: u64,
    /// Corrupt records quarantined.
    pub damaged: u64,
    /// Group commit latency.
    pub latency: GroupLatency,
    /// Space usage, or `None` if the disk cannot be read.
    pub space: Option<StoreSpace>,
}

/// The store's disk and memory usage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreSpace {
    /// Size of the current SST files.
    pub tables_bytes: u64,
    /// Estimated size of the live data in them. Compaction reclaims the rest.
    pub live_bytes: u64,
    /// Size of the write-ahead log.
    pub log_bytes: u64,
    /// Size of the memtables.
    pub memory_bytes: u64,
    /// Estimated bytes that await compaction.
    pub pending_compaction_bytes: u64,
    /// Running compactions.
    pub compactions: u64,
    /// Whether writes are stopped until compaction catches up.
    pub is_write_stopped: bool,
    /// Failed compactions and other background jobs.
    pub background_errors: u64,
    /// Estimated record count per column family.
    pub records: Vec<(&'static str, u64)>,
    /// The number of records in quarantine.
    pub quarantined: u64,
    /// Bytes that are free on the device.
    pub free_bytes: u64,
    /// Free bytes that the store must leave unused.
    pub reserve_bytes: u64,
}

/// Group commit latency, from dequeuing the first batch until the write completes, including the sync if one was
/// awaited.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupLatency {
    /// Cumulative counts by upper bound, in ascending order.
    pub up_to: Vec<(Duration, u64)>,
    /// The number of commits.
    pub count: u64,
    /// Their total duration, to two significant digits.
    pub sum: Duration,
    /// The same distribution with finer buckets.
    pub steps: Histogram,
}

/// Upper bounds of the latency buckets.
const BOUNDS_US: [u64; 15] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000, 30_000_000,
];

/// Converts the store's statistics to the public type.
pub(super) fn metrics(stats: &Stats, space: Option<&Space>) -> StoreMetrics {
    let is_exhausted =
        stats.state == StoreState::Healthy && stats.space.pressure == DiskPressure::Exhausted;
    StoreMetrics {
        state: if is_exhausted {
            StoreState::Full
        } else {
            stats.state
        },
        budget_bytes: stats.budget_bytes,
        groups: stats.groups,
        batches: stats.batches,
        group_bytes: stats.group_bytes,
        upkeep: stats.upkeep,
        syncs: stats.syncs,
        full: stats.full,
        answers: stats.answers,
        unreadable: stats.unreadable,
        damaged: stats.damaged,
        latency: latency(stats),
        space: space.map(self::space),
    }
}

fn space(space: &Space) -> StoreSpace {
    StoreSpace {
        tables_bytes: space.tables_bytes,
        live_bytes: space.live_bytes,
        log_bytes: space.log_bytes,
        memory_bytes: space.memory_bytes,
        pending_compaction_bytes: space.pending_compaction_bytes,
        compactions: space.compactions,
        is_write_stopped: space.is_write_stopped,
        background_errors: space.background_errors,
        records: Family::ALL
            .map(|family| (family.name(), space.records_of(family)))
            .into(),
        quarantined: space.quarantined,
        free_bytes: space.free_bytes,
        reserve_bytes: space.reserve_bytes,
    }
}

fn latency(stats: &Stats) -> GroupLatency {
    let mut up_to: Vec<_> = BOUNDS_US
        .map(|bound| (Duration::from_micros(bound), 0))
        .into();
    let (mut count, mut sum) = (0, Duration::ZERO);
    let mut steps = Histogram::default();
    for step in stats.group_latency_us.iter_recorded() {
        let groups = step.count_since_last_iteration();
        let took = Duration::from_micros(step.value_iterated_to());
        count += groups;
        steps.count(took, groups);
        sum += took.saturating_mul(u32::try_from(groups).unwrap_or(u32::MAX));
        for (_, within) in up_to.iter_mut().filter(|(bound, _)| took <= *bound) {
            *within += groups;
        }
    }
    GroupLatency {
        up_to,
        count,
        sum,
        steps,
    }
}
