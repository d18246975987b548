//! Detection of stable memory usage.

use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::metrics;
use crate::process::Running;

/// Consecutive unchanged readings after which memory counts as stable.
const SAME_READINGS: u32 = 4;
pub(crate) const READ_EVERY: Duration = Duration::from_millis(200);

/// The load generator's metric label for its hold stage.
const HOLDS: &str = "stage=\"hold\"";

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

/// Monitors broker memory while the load generator holds connections.
pub(crate) struct Hold {
    /// The load generator's metrics address.
    metrics: SocketAddr,
    holds: bool,
    readings: Readings,
    next: Instant,
}

impl Hold {
    pub(crate) fn new(metrics: SocketAddr) -> Self {
        Self {
            metrics,
            holds: false,
            readings: Readings::default(),
            next: Instant::now(),
        }
    }

    /// Polls whether all clients are connected and memory is stable.
    pub(crate) fn is_over(&mut self, brokers: &[Running]) -> bool {
        if Instant::now() < self.next {
            return false;
        }
        self.next = Instant::now() + READ_EVERY;
        if !self.holds {
            let page = metrics::ask(self.metrics, "GET /metrics HTTP/1.0\r\n\r\n");
            // The endpoint is not up at first.
            self.holds = page.is_ok_and(|page| page.contains(HOLDS));
            return false;
        }
        let pids = brokers.iter().flat_map(Running::pids);
        // Skip processes that have exited.
        let bytes = pids.filter_map(|pid| resident_bytes(pid).ok());
        self.readings.add(bytes.sum())
    }
}

/// Anonymous resident bytes of a process. File-backed pages are excluded because the kernel evicts
/// them unpredictably.
///
/// # Errors
///
/// If it has ended.
pub(crate) fn resident_bytes(pid: u32) -> Result<u64> {
    let path = format!("/proc/{pid}/smaps_rollup");
    let text = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    anonymous(&text).with_context(|| format!("{path} does not tell it"))
}

/// Bytes in the line `Anonymous: 1234 kB`.
fn anonymous(rollup: &str) -> Option<u64> {
    let mut lines = rollup.lines();
    let line = lines.find_map(|line| line.strip_prefix("Anonymous:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_read_in_bytes() {
        let text = "55d0-7ffc ---p 00000000 00:00 0 [rollup]\nRss:  9 kB\nAnonymous:  5124 kB\n";
        assert_eq!(anonymous(text), Some(5124 * 1024));
        assert_eq!(anonymous("Rss: 1 kB\n"), None);
    }

    #[test]
    fn memory_is_at_rest_when_it_was_the_same_for_a_while() {
        let mut readings = Readings::default();
        let found = [1, 2, 2, 2, 3, 3, 3, 3, 3, 3].map(|bytes| readings.add(bytes));
        assert_eq!(found.iter().position(|at_rest| *at_rest), Some(8));
    }
}
