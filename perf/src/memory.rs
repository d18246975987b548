//! Resident memory of processes, and detection of when it is stable.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::MemoryMaps;

use crate::metrics::Metrics;
use crate::process::Running;

/// Consecutive unchanged readings after which memory counts as stable.
const SAME_READINGS: u32 = 4;
pub(crate) const READ_EVERY: Duration = Duration::from_millis(200);

/// Successive memory readings.
#[derive(Debug, Default)]
pub(crate) struct Readings {
    last: u64,
    same: u32,
}

impl Readings {
    /// Adds a reading and returns whether memory is stable.
    pub(crate) fn add(&mut self, bytes: u64) -> bool {
        self.same = if bytes == self.last { self.same + 1 } else { 0 };
        self.last = bytes;
        self.same >= SAME_READINGS
    }
}

/// Monitors broker memory while the load generator holds idle connections.
pub(crate) struct HoldMonitor {
    generator_metrics: SocketAddr,
    /// `None` until all clients are connected.
    readings: Option<Readings>,
}

impl HoldMonitor {
    pub(crate) fn new(generator_metrics: SocketAddr) -> Self {
        Self {
            generator_metrics,
            readings: None,
        }
    }

    /// Waits for the next reading, and returns whether all clients are connected and memory is stable.
    pub(crate) fn is_stable(&mut self, brokers: &[Running]) -> bool {
        thread::sleep(READ_EVERY);
        if let Some(readings) = &mut self.readings {
            return readings.add(resident_bytes(brokers));
        }
        // The endpoint is not up at first.
        let metrics = Metrics::scrape(self.generator_metrics);
        if metrics.is_ok_and(|it| it.0.contains("stage=\"hold\"")) {
            self.readings = Some(Readings::default());
        }
        false
    }
}

/// Anonymous resident bytes of the brokers' live processes. File-backed pages are excluded,
/// because the kernel evicts them unpredictably.
pub(crate) fn resident_bytes<'a>(brokers: impl IntoIterator<Item = &'a Running>) -> u64 {
    let read = |pid: u32| {
        let rollup = MemoryMaps::from_file(format!("/proc/{pid}/smaps_rollup")).ok()?;
        rollup.0.first()?.extension.map.get("Anonymous").copied()
    };
    let pids = brokers.into_iter().flat_map(Running::pids);
    pids.filter_map(read).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_stable_after_repeated_equal_readings() {
        let mut readings = Readings::default();
        let found = [1, 2, 2, 2, 3, 3, 3, 3, 3, 3].map(|bytes| readings.add(bytes));
        assert_eq!(found.iter().position(|is_stable| *is_stable), Some(8));
    }
}
