//! The task that compares the process's memory with its budget, and reports the pressure to the shards.

use core::time::Duration;

use shard_engine::MemoryPressure;
use tracing::{info, warn};

use super::dispatcher::DispatcherHandle;
use crate::process;

/// The percentage of the budget at which each pressure level begins, highest first.
const THRESHOLDS: [(MemoryPressure, u64); 2] =
    [(MemoryPressure::Critical, 90), (MemoryPressure::High, 80)];

/// A level ends this many percentage points below its threshold.
const HYSTERESIS: u64 = 5;

/// The assumed maximum growth rate. The next sample is due before a threshold could be passed.
const GROWTH_BYTES_PER_MS: u64 = 4 << 20;

/// The shortest and the longest time between samples.
const INTERVAL_MS: (u64, u64) = (10, 1_000);

/// The budget if none is configured. The rest is for the kernel's socket buffers and page cache.
#[must_use]
pub fn default_memory_budget() -> Option<u64> {
    let bytes = process::machine().process_bytes_max;
    (bytes > 0).then_some(bytes / 4 * 3)
}

/// Samples until the process ends.
pub(crate) async fn watch(dispatcher: DispatcherHandle, budget: u64) {
    let mut pressure = MemoryPressure::Normal;
    loop {
        let used = process::anonymous_bytes();
        let next = pressure_at(used, budget, pressure);
        if next != pressure {
            dispatcher.set_memory_pressure(next).await;
            if next > pressure {
                warn!(code = "memory_pressure", used, budget, pressure = ?next, "Memory is near `node.max_memory`: requests are refused");
            } else if next == MemoryPressure::Normal {
                info!(
                    code = "memory_recovered",
                    used, budget, "Memory is well below `node.max_memory` again"
                );
            }
            pressure = next;
        }
        if pressure > MemoryPressure::Normal {
            release_freed_memory();
        }
        let headroom = percent_of(budget, THRESHOLDS[1].1).saturating_sub(used);
        let interval_ms = (headroom / GROWTH_BYTES_PER_MS).clamp(INTERVAL_MS.0, INTERVAL_MS.1);
        tokio::time::sleep(Duration::from_millis(interval_ms)).await;
    }
}

/// mimalloc returns freed memory to the kernel only when it next takes or gives up a whole page of its own. A broker that refuses
/// everything does neither, and would stay at its limit for ever. A large block, never touched, is such a page.
fn release_freed_memory() {
    drop(core::hint::black_box(Vec::<u8>::with_capacity(8 << 20)));
}

fn pressure_at(used: u64, budget: u64, before: MemoryPressure) -> MemoryPressure {
    let holds = |(pressure, percent): &(MemoryPressure, u64)| {
        let percent = percent - if before >= *pressure { HYSTERESIS } else { 0 };
        used >= percent_of(budget, percent)
    };
    let found = THRESHOLDS.into_iter().find(holds);
    found.map_or(MemoryPressure::Normal, |(pressure, _)| pressure)
}

const fn percent_of(budget: u64, percent: u64) -> u64 {
    budget / 100 * percent
}

#[cfg(test)]
mod tests {
    use MemoryPressure::{Critical, High, Normal};

    use super::*;

    #[test]
    fn a_pressure_ends_below_where_it_began() {
        let mut pressure = Normal;
        for (used, expected) in [
            (799, Normal),
            (800, High),
            (899, High),
            (900, Critical),
            (850, Critical),
            (849, High),
            (750, High),
            (749, Normal),
            (2_000, Critical),
            (0, Normal),
        ] {
            pressure = pressure_at(used, 1_000, pressure);
            assert_eq!(pressure, expected, "{used}");
        }
    }
}
