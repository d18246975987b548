//! Shares the memory that the machine or cgroup has left among the busy workers.
//!
//! The OOM killer may end all processes of a container together, so the workers must not provoke it. Each call reserves the memory
//! limit of its worker, and waits while that does not fit beside the others.

#![expect(
    clippy::disallowed_methods,
    reason = "a measurement of the machine expires in real time"
)]

use core::time::Duration;
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use crate::limits::{WORKER_MEMORY_BYTES_MIN, WORKER_MEMORY_PERCENT_MAX};

/// How long a measurement is used. It takes longer than a short call.
const MEASUREMENT_LIFETIME: Duration = Duration::from_millis(250);

/// A lowered limit is a multiple of this, so that a process with that limit can be reused.
const STEP_BYTES: u64 = 32 << 20;

static WORKERS: WorkerMemory = WorkerMemory::new();

/// Limits all worker processes together. `bytes_left` measures the memory that this process leaves on its machine or in its cgroup.
/// Only the first call has an effect.
pub fn limit_worker_memory(bytes_left: fn() -> u64) {
    _ = WORKERS.bytes_left.set(bytes_left);
}

/// Waits until `bytes` fit beside the other busy workers. If there is none, it reserves less instead of waiting.
pub(crate) fn reserve(bytes: u64) -> Reservation<'static> {
    WORKERS.reserve(bytes)
}

/// The memory of one busy worker, until it is dropped.
pub(crate) struct Reservation<'a> {
    memory: &'a WorkerMemory,
    bytes: u64,
    since: Instant,
}

impl Reservation<'_> {
    /// The worker's memory limit.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The time since it was granted.
    pub(crate) fn age(&self) -> Duration {
        self.since.elapsed()
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut state = self.memory.state();
        state.reserved -= self.bytes;
        self.memory.wake(&state);
    }
}

struct WorkerMemory {
    bytes_left: OnceLock<fn() -> u64>,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    reserved: u64,
    measurement: Option<Measurement>,
    /// Calls are served in the order of their tickets, so that no rule starves.
    next_ticket: u64,
    served_ticket: u64,
}

#[derive(Clone, Copy)]
struct Measurement {
    /// Bytes for all busy workers.
    capacity: u64,
    at: Instant,
    /// Busy workers may have lowered it, so it is wrong once they have finished.
    had_workers: bool,
}

impl WorkerMemory {
    const fn new() -> Self {
        Self {
            bytes_left: OnceLock::new(),
            state: Mutex::new(State {
                reserved: 0,
                measurement: None,
                next_ticket: 0,
                served_ticket: 0,
            }),
            changed: Condvar::new(),
        }
    }

    fn reserve(&self, wanted: u64) -> Reservation<'_> {
        let mut state = self.state();
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        loop {
            if state.served_ticket == ticket
                && let Some(bytes) = grant(wanted, self.capacity(&mut state), state.reserved)
            {
                state.reserved += bytes;
                state.served_ticket += 1;
                self.wake(&state);
                return Reservation {
                    memory: self,
                    bytes,
                    since: Instant::now(),
                };
            }
            let woken = self.changed.wait_timeout(state, MEASUREMENT_LIFETIME);
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn capacity(&self, state: &mut State) -> u64 {
        let has_workers = state.reserved > 0;
        if let Some(last) = state.measurement
            && last.at.elapsed() < MEASUREMENT_LIFETIME
            && (has_workers || !last.had_workers)
        {
            return last.capacity;
        }
        let left = self.bytes_left.get().map_or(u64::MAX, |measure| measure());
        let capacity = left / 100 * WORKER_MEMORY_PERCENT_MAX;
        state.measurement = Some(Measurement {
            capacity,
            at: Instant::now(),
            had_workers: has_workers,
        });
        capacity
    }

    fn wake(&self, state: &State) {
        if state.served_ticket < state.next_ticket {
            self.changed.notify_all();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The memory limit of a further worker, or `None` if it must wait for another.
fn grant(wanted: u64, capacity: u64, reserved: u64) -> Option<u64> {
    if reserved + wanted <= capacity {
        return Some(wanted);
    }
    let lowered = capacity - capacity % STEP_BYTES;
    (reserved == 0).then_some(lowered.max(WORKER_MEMORY_BYTES_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_waits_for_the_others_and_alone_gets_what_is_left() {
        for (capacity, reserved, expected) in [
            (600, 0, Some(256)),
            (600, 256, Some(256)),
            (600, 512, None),
            (200, 0, Some(192)),
            (200, 192, None),
            (0, 0, Some(128)),
        ] {
            let granted = grant(256 << 20, capacity << 20, reserved << 20);
            assert_eq!(granted.map(|bytes| bytes >> 20), expected, "{capacity}");
        }
    }

    #[test]
    fn concurrent_calls_stay_within_what_is_left() {
        let memory = WorkerMemory::new();
        memory.bytes_left.set(|| 800 << 20).unwrap();
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    for _ in 0..100 {
                        let reservation = memory.reserve(256 << 20);
                        std::thread::yield_now();
                        assert_eq!(reservation.bytes(), 256 << 20);
                        assert!(memory.state().reserved <= 512 << 20);
                    }
                });
            }
        });
        assert_eq!(memory.state().reserved, 0);
    }
}
