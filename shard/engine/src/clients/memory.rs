//! Load shedding near the process's memory limit.
//!
//! The control plane measures the whole process, which needs no per-message accounting, and sends
//! the pressure level to the shards. They refuse further growth and search for the largest
//! sessions.

use wire_message::{ClientId, Instant};

use super::Clients;
use super::timer::TimerId;
use crate::interface::MemoryPressure;
use crate::key::SessionKey;
use crate::limits::{SHORT_QUEUE_BYTES_MAX, SWEEP_WORK_MAX};

/// The first sweep sheds sessions that hold more than this; each further one goes down to a quarter.
const FIRST_THRESHOLD_BYTES: u64 = 64 << 20;

/// The pressure, and the search for large sessions.
#[derive(Debug, Default)]
pub(crate) struct MemoryGuard {
    pressure: MemoryPressure,
    /// `None`: no timer is armed.
    sweep: Option<Sweep>,
}

#[derive(Clone, Copy, Debug)]
struct Sweep {
    /// The index of the next session to look at.
    next: u32,
    threshold_bytes: u64,
}

impl MemoryGuard {
    pub(crate) const fn pressure(&self) -> MemoryPressure {
        self.pressure
    }

    /// A bound on the bytes of a queue in memory, lowered while memory is short.
    pub(crate) fn bound(&self, configured: u64) -> u64 {
        if self.pressure == MemoryPressure::Normal {
            configured
        } else {
            configured.min(SHORT_QUEUE_BYTES_MAX)
        }
    }
}

impl Clients {
    /// Applies a new pressure level from the control plane.
    pub(crate) fn set_pressure(&mut self, pressure: MemoryPressure) {
        self.memory.pressure = pressure;
        self.update_fast_path();
        if pressure > MemoryPressure::Normal && self.memory.sweep.is_none() {
            self.memory.sweep = Some(Sweep {
                next: 0,
                threshold_bytes: FIRST_THRESHOLD_BYTES,
            });
            self.timers.schedule(self.now, TimerId::Memory);
        }
    }

    /// Whether the pressure is at least `from`. Counts a refusal if so.
    pub(crate) fn lacks_memory(&mut self, from: MemoryPressure) -> bool {
        let is_refused = self.memory.pressure >= from;
        self.counters.memory_refused += u64::from(is_refused);
        is_refused
    }

    /// Whether a client is refused. One that replaces or resumes its session adds little.
    pub(crate) fn lacks_memory_for(&mut self, client: &ClientId) -> bool {
        if self.memory.pressure == MemoryPressure::Normal {
            return false;
        }
        let is_known = self.find(client.as_str()).is_some();
        let from = if is_known {
            MemoryPressure::Critical
        } else {
            MemoryPressure::High
        };
        self.lacks_memory(from)
    }

    /// Continues the scan for large sessions. Returns those above the current threshold.
    pub(crate) fn sweep_memory(&mut self, now: Instant) -> Vec<SessionKey> {
        let pressure = self.memory.pressure;
        let sweep = self.memory.sweep.take();
        let Some(mut sweep) = sweep.filter(|_| pressure > MemoryPressure::Normal) else {
            return Vec::new();
        };
        let (floor_bytes, pause) = pressure.sweep_limits();
        let (mut large, mut work, mut due) = (Vec::new(), 0, now);
        while work < SWEEP_WORK_MAX {
            let Some(key) = self.sessions.key_from(sweep.next) else {
                sweep.next = 0;
                sweep.threshold_bytes = floor_bytes.max(sweep.threshold_bytes / 4);
                due = now + pause;
                break;
            };
            sweep.next = key.index() + 1;
            let (bytes, deliveries) = self.held_by(key);
            work += 1 + deliveries;
            if bytes > sweep.threshold_bytes.max(floor_bytes) {
                large.push(key);
            }
        }
        self.memory.sweep = Some(sweep);
        self.timers.schedule(due, TimerId::Memory);
        large
    }

    /// Bytes that a session holds in its queue, in flight and unsent; and the number of deliveries in flight.
    fn held_by(&self, key: SessionKey) -> (u64, usize) {
        let Some(session) = self.sessions.get(key) else {
            return (0, 0);
        };
        let connection = session.connection.and_then(|key| self.connections.get(key));
        let unsent = connection.map_or(0, |connection| u64::from(connection.unsent));
        let in_flight = session.outbound.deliveries();
        let in_flight: u64 = in_flight.map(|it| it.message().cost_bytes() as u64).sum();
        // Unsent bytes mostly overlap with in-flight ones.
        (
            session.queue.bytes() + in_flight.max(unsent),
            session.outbound.len(),
        )
    }
}
