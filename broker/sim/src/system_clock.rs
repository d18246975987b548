//! A machine's wall clock, which can step, and how the runtime tells the engines of that.

use core::time::Duration;
use std::collections::BTreeSet;

use shard_engine::Engine;
use store_memory::Rng;
use store_model::WallClock;
use wire_message::Instant;

/// How often a shard compares the clock that it knows with the system's.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A shard keeps its clock after a step of at most this size, and only reports the error.
const TOLERANCE_MS: u64 = 1_000;

/// The steps of a run's wall clocks. Each machine's clock is either right or off by the same amount, and steps between the two.
#[derive(Debug)]
pub(crate) struct ClockSteps {
    /// Its own, so that the steps shift no other choice.
    rng: Rng,
    /// Zero in a run without steps.
    size_ms: i64,
    /// The machines whose clock is off.
    wrong: BTreeSet<usize>,
}

impl ClockSteps {
    /// The steps of a seed, which has none unless `is_drawn`.
    pub(crate) fn new(seed: u64, is_drawn: bool) -> Self {
        let mut rng = Rng::new(seed.rotate_left(32));
        // The larger ones are whole seconds, to which the runtime rounds them.
        let size_ms = rng.pick(&[400, -400, 2_000, -2_000, 3_000, -3_000]);
        Self {
            rng,
            size_ms: if is_drawn { size_ms } else { 0 },
            wrong: BTreeSet::new(),
        }
    }

    /// Makes it a run without steps.
    pub(crate) const fn disable(&mut self) {
        self.size_ms = 0;
    }

    /// The size of every step, which is also the most that steps add to the difference of two clocks.
    pub(crate) const fn size(&self) -> Duration {
        Duration::from_millis(self.size_ms.unsigned_abs())
    }

    /// Steps the clock of one of `machines` in `per_mille` of the calls. Returns the machine, and the step in milliseconds.
    pub(crate) fn draw(&mut self, machines: usize, per_mille: u32) -> Option<(usize, i64)> {
        if self.size_ms == 0 || !self.rng.chance(per_mille) {
            return None;
        }
        let machine = self.rng.below(machines);
        if self.wrong.remove(&machine) {
            return Some((machine, -self.size_ms));
        }
        self.wrong.insert(machine);
        Some((machine, self.size_ms))
    }

    /// The system clock of a machine, which would be `right` without steps.
    pub(crate) fn system_clock(&self, machine: usize, right: WallClock) -> WallClock {
        let error_ms = self.size_ms * i64::from(self.wrong.contains(&machine));
        WallClock::ahead_by(right.ahead_ms() + error_ms)
    }
}

/// The wall clock as one shard knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShardClock {
    known: WallClock,
    started: Instant,
    check_at: Instant,
}

impl ShardClock {
    /// The clock of a shard that starts `now`, in the time of its process.
    pub(crate) const fn new(known: WallClock, now: Instant) -> Self {
        Self {
            known,
            started: now,
            check_at: now,
        }
    }

    /// Compares it with the `system` clock if that is due, and updates the engine. Returns the new clock after a jump.
    pub(crate) fn check(
        &mut self,
        system: WallClock,
        engine: &mut Engine,
        now: Instant,
    ) -> Option<WallClock> {
        if now < self.check_at {
            return None;
        }
        self.check_at = now + CHECK_INTERVAL;
        let has_jumped = self.known.ahead_ms().abs_diff(system.ahead_ms()) > TOLERANCE_MS;
        if has_jumped {
            self.known = self.known.set_to(system, self.started, now);
            engine.set_clock(self.known);
        }
        engine.set_clock_error(system.ahead_ms() - self.known.ahead_ms());
        has_jumped.then_some(self.known)
    }
}
