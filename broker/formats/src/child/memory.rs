//! Shares the memory that the machine or cgroup has left among the busy workers.
//!
//! The OOM killer may end all processes of a container together, so the workers must not provoke it. Each call reserves the memory
//! limit of its worker, and waits while that does not fit beside the others. One call always runs, and no limit is lowered: whether
//! an input succeeds must not depend on the node or the moment.

#![expect(
    clippy::disallowed_methods,
    reason = "a measurement of the machine expires in real time"
)]

use core::time::Duration;
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use crate::limits::WORKER_MEMORY_PERCENT_MAX;

/// How long a measurement is used. It takes longer than a short call.
const MEASUREMENT_LIFETIME: Duration = Duration::from_millis(250);

static WORKERS: WorkerMemory = WorkerMemory::new();

/// Limits all worker processes together. `bytes_left` measures the memory that this process leaves on its machine or in its cgroup.
/// Only the first call has an effect.
pub fn limit_worker_memory(bytes_left: fn() -> u64) {
    _ = WORKERS.bytes_left.set(bytes_left);
}

/// Waits until `bytes` fit beside the other busy workers, or there is none.
pub(crate) fn reserve(bytes: u64) -> Reservation<'static> {
    WORKERS.reserve(bytes)
}

/// Reserves `bytes` without waiting, so that a slow jq program does not hold up a change of the configuration.
pub(crate) fn reserve_now(bytes: u64) -> Reservation<'static> {
    WORKERS.grant(&mut WORKERS.state(), bytes)
}

/// The memory of one busy worker, until it is dropped.
pub(crate) struct Reservation<'a> {
    memory: &'a WorkerMemory,
    bytes: u64,
    since: Instant,
}

impl Reservation<'_> {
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

    fn reserve(&self, bytes: u64) -> Reservation<'_> {
        let mut state = self.state();
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        loop {
            if state.served_ticket == ticket && self.has_room(&mut state, bytes) {
                state.served_ticket += 1;
                self.wake(&state);
                return self.grant(&mut state, bytes);
            }
            let woken = self.changed.wait_timeout(state, MEASUREMENT_LIFETIME);
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn grant(&self, state: &mut State, bytes: u64) -> Reservation<'_> {
        state.reserved += bytes;
        Reservation {
            memory: self,
            bytes,
            since: Instant::now(),
        }
    }

    fn has_room(&self, state: &mut State, bytes: u64) -> bool {
        state.reserved == 0 || state.reserved + bytes <= self.capacity(state)
    }

    fn capacity(&self, state: &mut State) -> u64 {
        if let Some(last) = state.measurement
            && last.at.elapsed() < MEASUREMENT_LIFETIME
        {
            return last.capacity;
        }
        let left = self.bytes_left.get().map_or(u64::MAX, |measure| measure());
        let capacity = left / 100 * WORKER_MEMORY_PERCENT_MAX;
        state.measurement = Some(Measurement {
            capacity,
            at: Instant::now(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_worker_runs_even_if_no_memory_is_left() {
        let memory = WorkerMemory::new();
        memory.bytes_left.set(|| 0).unwrap();
        let reservation = memory.reserve(256 << 20);
        assert!(!memory.has_room(&mut memory.state(), 256 << 20));
        drop(reservation);
        assert!(memory.has_room(&mut memory.state(), 256 << 20));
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
                        assert!(memory.state().reserved <= 512 << 20);
                        drop(reservation);
                    }
                });
            }
        });
        assert_eq!(memory.state().reserved, 0);
    }
}
