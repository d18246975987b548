//! The disk budget: how far the tables may still grow.

use std::time::{Duration, Instant};

use store_model::{DiskPressure, DiskSpace};
use tracing::{info, warn};

use crate::Database;
use crate::limits::{HEADROOM_BYTES_MAX, SPACE_CHECK_INTERVAL};

/// With at least this much room, measurements are [`RELAXED_INTERVAL`] apart.
const AMPLE_BYTES: u64 = 4 << 30;
const RELAXED_INTERVAL: Duration = Duration::from_secs(1);

/// Compares the size of the tables with their limit, and the free space with the reserve.
#[derive(Debug)]
pub(crate) struct Budget {
    bytes_max: u64,
    /// The budget at the last measurement: the limit, or what the disk allows.
    bytes: u64,
    /// The largest budget that has had room.
    peak_bytes: Option<u64>,
    space: DiskSpace,
    /// `None` before the first measurement.
    due: Option<Instant>,
}

impl Budget {
    pub(crate) const fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            bytes: 0,
            peak_bytes: None,
            space: DiskSpace::UNLIMITED,
            due: None,
        }
    }

    /// How long an idle writer may sleep. Near the limit, it must notice what flushes take and compactions free.
    pub(crate) fn pause(&self) -> Option<Duration> {
        (self.space.room_bytes < AMPLE_BYTES).then_some(SPACE_CHECK_INTERVAL)
    }

    /// Measures if that is due, and returns the budget in bytes and what is left of it.
    pub(crate) fn poll(&mut self, database: &Database, now: Instant) -> Option<(u64, DiskSpace)> {
        if self.due.is_some_and(|due| now < due) {
            return None;
        }
        self.due = Some(now + SPACE_CHECK_INTERVAL);
        let free_bytes = database.free_bytes().unwrap_or(u64::MAX);
        if free_bytes < database.floor_bytes() {
            // No write passes, which the store reports as its state.
            return None;
        }
        let was_exhausted = self.space.pressure == DiskPressure::Exhausted;
        let used_bytes = database.tables_bytes();
        self.update(used_bytes, free_bytes, database.reserve_bytes());
        self.due = Some(now + self.pause().unwrap_or(RELAXED_INTERVAL));
        match (
            was_exhausted,
            self.space.pressure == DiskPressure::Exhausted,
        ) {
            (false, true) => warn!(
                code = "store_budget_exhausted",
                used_bytes,
                budget_bytes = self.bytes,
                free_bytes,
                "The disk budget is exhausted; new messages that must be stored are refused"
            ),
            (true, false) => info!(
                code = "store_budget_available",
                "The disk budget has room again"
            ),
            _ => {}
        }
        Some((self.bytes, self.space))
    }

    fn update(&mut self, used_bytes: u64, free_bytes: u64, reserve_bytes: u64) {
        let on_disk = used_bytes.saturating_add(free_bytes);
        self.bytes = on_disk.saturating_sub(reserve_bytes).min(self.bytes_max);
        let room = self.bytes.saturating_sub(used_bytes);
        let headroom = (self.bytes / 8).min(HEADROOM_BYTES_MAX);
        // Hysteresis: a level ends a little later than it began.
        let before = self.space.pressure;
        let margin = |level| if before >= level { headroom / 8 } else { 0 };
        let pressure = if room <= margin(DiskPressure::Exhausted) {
            DiskPressure::Exhausted
        } else if room <= headroom + margin(DiskPressure::High) {
            DiskPressure::High
        } else {
            DiskPressure::Normal
        };
        if pressure != DiskPressure::Exhausted {
            let step = (self.bytes / 16).checked_ilog2().unwrap_or(0);
            self.peak_bytes = self.peak_bytes.max(Some(self.bytes >> step << step));
        }
        self.space = DiskSpace {
            pressure,
            room_bytes: room.checked_ilog2().map_or(0, |bits| 1 << bits),
            budget_bytes: self.peak_bytes.unwrap_or(u64::MAX),
        };
    }
}

#[cfg(test)]
mod tests {
    use store_model::DiskPressure::{Exhausted, High, Normal};

    use super::*;

    #[test]
    fn the_limit_or_the_reserve_sets_the_pressure_with_hysteresis() {
        for (limit, disk) in [(640, 10_000), (u64::MAX, 1_640)] {
            let mut budget = Budget::new(limit);
            let levels = [559, 560, 639, 700, 630, 629, 550, 549].map(|used| {
                budget.update(used, disk - used, 1_000);
                budget.space.pressure
            });
            let expected = [Normal, High, High, Exhausted, Exhausted, High, High, Normal];
            assert_eq!(levels, expected);
            assert_eq!((budget.bytes, budget.space.room_bytes), (640, 64));
        }
    }

    #[test]
    fn the_shards_get_the_largest_budget_that_has_had_room() {
        let mut budget = Budget::new(u64::MAX);
        let reported = [10, 1_963, 1_500, 10, 3_000].map(|free| {
            budget.update(100, free, 1_000);
            budget.space.budget_bytes
        });
        assert_eq!(reported, [u64::MAX, 1_024, 1_024, 1_024, 2_048]);
    }
}
