//! Store statistics.

use std::time::Duration;

use hdrhistogram::Histogram;
use store_model::{DiskSpace, StoreState};

use crate::limits::LATENCY_US_MAX;

/// Counters since the store started.
#[derive(Clone, Debug)]
pub struct Stats {
    /// The store's health.
    pub state: StoreState,
    /// The size that the tables may reach; 0 if it is not measured.
    pub budget_bytes: u64,
    /// What is left of that.
    pub space: DiskSpace,
    /// Group commits of the shards' batches.
    pub groups: u64,
    /// Batches in them.
    pub batches: u64,
    /// Bytes that they added to the log.
    pub group_bytes: u64,
    /// Group commits written by garbage collection.
    pub upkeep: u64,
    /// Syncs, those that came with a group included.
    pub syncs: u64,
    /// Write attempts rejected by a full disk.
    pub full: u64,
    /// Reads served.
    pub answers: u64,
    /// Reads that failed with an I/O error.
    pub unreadable: u64,
    /// Records quarantined.
    pub damaged: u64,
    /// Time to commit a group, including the sync if it is urgent and any wait for disk space. In microseconds, to
    /// two significant digits.
    pub group_latency_us: Histogram<u64>,
}

impl Stats {
    pub(crate) fn new() -> Self {
        let latency = Histogram::new_with_bounds(1, LATENCY_US_MAX, 2);
        Self {
            state: StoreState::Healthy,
            budget_bytes: 0,
            space: DiskSpace::UNLIMITED,
            groups: 0,
            batches: 0,
            group_bytes: 0,
            upkeep: 0,
            syncs: 0,
            full: 0,
            answers: 0,
            unreadable: 0,
            damaged: 0,
            group_latency_us: latency.expect("the bounds are constants in range"),
        }
    }

    pub(crate) fn record_latency(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.group_latency_us.saturating_record(micros);
    }
}
