//! The task that compares the process's memory with its budget, and reports the pressure to the shards.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use shard_engine::MemoryPressure;
use shard_runtime::Turns;
use shard_uring::HeapMeter;
use tokio::time::Instant;
use tracing::{info, warn};

use super::dispatcher::DispatcherHandle;
use super::usage::{Resource, ResourceUsage};
use crate::process;
use crate::sync::locked;

/// The percentage of the budget at which each pressure level begins, highest first.
const THRESHOLDS: [(MemoryPressure, u64); 2] =
    [(MemoryPressure::Critical, 90), (MemoryPressure::High, 80)];

/// A level ends this many percentage points below its threshold.
const HYSTERESIS: u64 = 5;

/// The assumed maximum growth rate. The next sample is due before a threshold could be passed.
const GROWTH_BYTES_PER_MS: u64 = 4 << 20;

/// The shortest and the longest time between samples.
const INTERVAL_MS: (u64, u64) = (10, 1_000);

/// The kernel's memory for an idle TCP socket with its file, inode and poll. The cgroup's own figure would include other
/// processes and reclaimable caches.
const SOCKET_BYTES: u64 = 4096;

/// Reusable memory may not suit the sizes that are needed next. It is deducted only as far as it and the resident memory
/// together stay below this percentage of the budget. So the levels begin at 95 % and 100 % of resident memory at the latest.
const DEDUCTION_PERCENT: u64 = 110;

/// The host's limit is read again after this time, or this much growth.
const LIMIT_INTERVAL: Duration = Duration::from_secs(10);
const LIMIT_GROWTH_BYTES: u64 = 16 << 20;

/// Without memory pressure, freed pages are returned to the kernel this often.
const COLLECT_INTERVAL: Duration = Duration::from_secs(5);

/// The memory that the process may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryBudget {
    /// Three quarters of the machine's or cgroup's current limit. The rest is for the kernel's sockets and page cache.
    Auto,
    /// A fixed size.
    Bytes(u64),
}

impl MemoryBudget {
    /// Its current size; `None` if the machine's memory is unknown.
    #[must_use]
    pub fn bytes(self) -> Option<u64> {
        self.on_host(process::machine().process_bytes_max)
    }

    fn on_host(self, host_bytes: u64) -> Option<u64> {
        match self {
            Self::Auto => (host_bytes > 0).then_some(host_bytes / 4 * 3),
            Self::Bytes(bytes) => Some(bytes),
        }
    }
}

/// The limit of the machine or cgroup, which changes when a container is resized.
struct HostLimit {
    bytes: u64,
    read_at: Instant,
    /// Resident bytes at that time.
    resident: u64,
}

impl HostLimit {
    fn current(&mut self, resident: u64) -> u64 {
        if self.read_at.elapsed() >= LIMIT_INTERVAL
            || resident >= self.resident + LIMIT_GROWTH_BYTES
        {
            self.bytes = process::memory_limit().unwrap_or(self.bytes);
            (self.read_at, self.resident) = (Instant::now(), resident);
        }
        self.bytes
    }
}

/// Memory that is freed but still resident, because it shares its pages with live data.
#[derive(Default)]
struct Reusable {
    /// The meter, and the resident bytes at its start. It runs only while resident memory alone would mean pressure.
    meter: Option<(HeapMeter, u64)>,
}

impl Reusable {
    fn measure(&mut self, resident: Usage) -> u64 {
        let before = if self.meter.is_some() {
            MemoryPressure::High
        } else {
            MemoryPressure::Normal
        };
        if pressure_at(resident.used, resident.budget, before) == MemoryPressure::Normal {
            self.meter = None;
            return 0;
        }
        let (meter, at_start) = self
            .meter
            .get_or_insert_with(|| (HeapMeter::start(), resident.used));
        let returned = at_start.saturating_sub(resident.used);
        meter.freed_bytes().saturating_sub(returned)
    }
}

/// Bytes in use, and their limit.
#[derive(Clone, Copy, Debug)]
struct Usage {
    used: u64,
    budget: u64,
}

impl Usage {
    /// Deducts reusable memory from resident memory.
    fn without(self, reusable: u64) -> Self {
        let deductible = percent_of(self.budget, DEDUCTION_PERCENT).saturating_sub(self.used);
        Self {
            used: self.used.saturating_sub(reusable.min(deductible)),
            ..self
        }
    }

    /// Bytes until the last threshold.
    const fn room(self) -> u64 {
        percent_of(self.budget, THRESHOLDS[0].1).saturating_sub(self.used)
    }

    /// The process's usage together with its sockets, against the limit of the machine or cgroup. A larger budget overrides that limit.
    fn with_sockets(self, sockets: u64, host_bytes: u64) -> Self {
        Self {
            used: self.used + sockets * SOCKET_BYTES,
            budget: host_bytes.max(self.budget),
        }
    }

    /// The one that uses the larger share of its limit.
    fn fuller(self, other: Self) -> Self {
        let scaled = |a: Self, b: Self| u128::from(a.used) * u128::from(b.budget);
        if scaled(other, self) > scaled(self, other) {
            other
        } else {
            self
        }
    }

    /// Bytes until the first threshold.
    const fn headroom(self) -> u64 {
        percent_of(self.budget, THRESHOLDS[1].1).saturating_sub(self.used)
    }
}

/// Samples until the process ends, and keeps the usage that decides the pressure in `latest`.
pub(crate) async fn watch(
    dispatcher: DispatcherHandle,
    shards: Vec<Arc<Turns>>,
    setting: MemoryBudget,
    latest: Arc<Mutex<Option<ResourceUsage>>>,
) {
    let mut host = HostLimit {
        bytes: process::machine().process_bytes_max,
        read_at: Instant::now(),
        resident: process::anonymous_bytes(),
    };
    let (mut pressure, mut reusable) = (MemoryPressure::Normal, Reusable::default());
    let mut collected_at = Instant::now();
    loop {
        let (used, sockets) = (process::anonymous_bytes(), process::sockets(&shards));
        let host_bytes = host.current(used);
        // While `/proc` can't be read, the pressure stays as it is.
        let Some(budget) = setting.on_host(host_bytes).filter(|_| used > 0) else {
            tokio::time::sleep(Duration::from_millis(INTERVAL_MS.1)).await;
            continue;
        };
        let resident = Usage { used, budget };
        let own = resident.without(reusable.measure(resident));
        // The OOM killer counts reusable memory too.
        let total = resident.with_sockets(sockets, host_bytes);
        let Usage { used, budget } = own.fuller(total);
        *locked(&latest) = Some(ResourceUsage::new(Resource::Memory, used, Some(budget)));
        let next = pressure_of(own, total, pressure);
        let ceiling = resident.used + own.room().min(total.room());
        process::set_memory_state(ceiling.min(own.budget), next >= MemoryPressure::Critical);
        if next != pressure {
            dispatcher.set_memory_pressure(next).await;
            if next > pressure {
                warn!(code = "memory_pressure", used, budget, sockets, pressure = ?next, "Memory is near `node.max_memory`: requests are refused");
            } else if next == MemoryPressure::Normal {
                info!(
                    code = "memory_recovered",
                    used, budget, "Memory is well below `node.max_memory` again"
                );
            }
            pressure = next;
        }
        if pressure > MemoryPressure::Normal
            || reusable.meter.is_some()
            || collected_at.elapsed() >= COLLECT_INTERVAL
        {
            // mimalloc returns freed memory to the kernel only while it is allocating, which an idle or refusing broker is not.
            mimalloc::collect(pressure > MemoryPressure::Normal);
            collected_at = Instant::now();
        }
        let headroom = resident.headroom().min(total.headroom());
        let interval_ms = (headroom / GROWTH_BYTES_PER_MS).clamp(INTERVAL_MS.0, INTERVAL_MS.1);
        tokio::time::sleep(Duration::from_millis(interval_ms)).await;
    }
}

/// A client that waits for its refusal holds a socket, so none is accepted when the host itself is nearly full.
fn pressure_of(own: Usage, total: Usage, before: MemoryPressure) -> MemoryPressure {
    let [own, total] = [own, total].map(|it| pressure_at(it.used, it.budget, before));
    if total == MemoryPressure::Critical {
        MemoryPressure::Exhausted
    } else {
        own.max(total)
    }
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
    (budget / 100).saturating_mul(percent)
}

#[cfg(test)]
mod tests {
    use MemoryPressure::{Critical, Exhausted, High, Normal};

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

    #[test]
    fn reusable_memory_never_lets_resident_memory_pass_the_budget() {
        for (used, reusable, expected) in [
            (820, 0, High),
            (820, 400, Normal),
            (949, 900, Normal),
            (950, 900, High),
            (1_000, 900, Critical),
            (2_000, 1_900, Critical),
        ] {
            let own = Usage {
                used,
                budget: 1_000,
            }
            .without(reusable);
            assert_eq!(
                pressure_at(own.used, own.budget, Normal),
                expected,
                "{used}"
            );
        }
    }

    #[test]
    fn sockets_count_against_the_host_and_not_against_the_budget() {
        for (used_mib, budget_mib, sockets, host_mib, expected) in [
            (20, 60, 10_000, 80, Normal),
            (20, 60, 12_000, 80, High),
            (20, 60, 14_000, 80, Exhausted),
            (50, 60, 0, 80, High),
            // A small budget on a large machine.
            (300, 1_024, 500_000, 16_384, Normal),
            (950, 1_024, 500_000, 16_384, Critical),
            // A budget that relies on swap, and an unknown host.
            (100, 200, 100, 80, Normal),
            (100, 200, 100, 0, Normal),
        ] {
            let own = Usage {
                used: used_mib << 20,
                budget: budget_mib << 20,
            };
            let usage = own.with_sockets(sockets, host_mib << 20);
            let pressure = pressure_of(own, usage, Normal);
            assert_eq!(pressure, expected, "{usage:?}");
        }
    }
}
