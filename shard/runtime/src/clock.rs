//! The monotonic clock of the shards, and its offset from wall time.

use std::time::{Duration, Instant as SystemInstant, SystemTime, UNIX_EPOCH};

use store_model::WallClock;
use wire_message::Instant;

/// The monotonic clock that all shards share. It starts at the current Unix time, so that timestamps stored by earlier
/// runs are representable, and ignores later changes to the system clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: SystemInstant,
    /// The clock's value at `start`.
    initial: Instant,
}

/// Minimum initial value, for machines whose system clock is unset. It is above zero because the engine may subtract
/// short durations.
const INITIAL_MIN: Instant = Instant::from_secs(1);

/// How often a shard checks the wall clock for jumps.
pub(crate) const WALL_CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Offsets up to this are ignored, because the two clocks are not read at the same instant.
const TOLERANCE_MS: i64 = 1_000;

/// The longest time in which both clocks must be read for a precise comparison.
const READING_MAX: Duration = Duration::from_millis(1);

impl Clock {
    /// A clock that starts now.
    pub(crate) fn new() -> Self {
        let unix = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Self {
            start: SystemInstant::now(),
            initial: INITIAL_MIN.max(Instant::ZERO + unix),
        }
    }

    pub(crate) fn now(self) -> Instant {
        self.initial + self.elapsed()
    }

    /// Returns the current wall clock if it has jumped relative to `known`, or if `known` is `None`.
    pub(crate) fn wall_update(self, known: Option<WallClock>) -> Option<WallClock> {
        let wall = self.wall();
        let Some(known) = known else {
            return Some(wall);
        };
        let has_jumped = known.ahead_ms().abs_diff(wall.ahead_ms()) > TOLERANCE_MS.unsigned_abs();
        has_jumped.then(|| known.set_to(wall, self.initial, self.now()))
    }

    /// How far the system clock is ahead of `known`, in milliseconds: the steps that are too small for [`Self::wall_update`].
    /// `None` if the thread was interrupted between the two clocks.
    pub(crate) fn wall_error_ms(self, known: WallClock) -> Option<i64> {
        let (before, unix, after) = (self.now(), SystemTime::now(), self.now());
        let unix = Instant::ZERO + unix.duration_since(UNIX_EPOCH).ok()?;
        let error_ms = unix.as_millis().cast_signed() - known.at(before).0.cast_signed();
        (after.since(before) <= READING_MAX).then_some(error_ms)
    }

    /// The system instant that corresponds to [`Instant::ZERO`]. If that is not representable, returns the start time,
    /// which is also the same on all shards and suffices for durations.
    pub(crate) fn zero(self) -> SystemInstant {
        let before = self.initial.since(Instant::ZERO);
        self.start.checked_sub(before).unwrap_or(self.start)
    }

    /// Time since the clock was created.
    pub(crate) fn elapsed(self) -> Duration {
        self.start.elapsed()
    }

    /// The current offset of wall time. It changes when the system clock is set or the machine is suspended.
    pub(crate) fn wall(self) -> WallClock {
        let unix = SystemTime::now().duration_since(UNIX_EPOCH);
        rounded_wall_clock(self.now(), unix.unwrap_or_default())
    }
}

/// The wall clock that reads about `unix` at `now`. The offset is rounded so that all shards and the store compute the
/// same one: copies of a message are identified by its arrival time in milliseconds.
fn rounded_wall_clock(now: Instant, unix: Duration) -> WallClock {
    let unix = (Instant::ZERO + unix).as_millis().cast_signed();
    let ahead = unix.saturating_sub(now.as_millis().cast_signed());
    WallClock::ahead_by((ahead + TOLERANCE_MS / 2).div_euclid(TOLERANCE_MS) * TOLERANCE_MS)
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;

    use super::*;

    #[test]
    fn timestamps_of_earlier_runs_are_representable() {
        const WEEK: Duration = Duration::from_hours(7 * 24);
        let clock = Clock::new();
        let now = clock.now();
        let stored = clock.wall().at(now - WEEK);
        assert_eq!(
            now.since(clock.wall().instant(stored)).as_secs(),
            WEEK.as_secs()
        );
    }

    #[test]
    fn wall_time_follows_a_system_clock_jump() {
        let now = Instant::from_secs(100_000);
        for unix_s in [90_000, 100_000, 186_400] {
            let wall = rounded_wall_clock(now, Duration::from_secs(unix_s));
            assert_eq!(wall.at(now), UnixMillis(unix_s * 1_000));
        }
        for almost in [99_999_500, 100_000_499] {
            let wall = rounded_wall_clock(now, Duration::from_millis(almost));
            assert_eq!(wall, WallClock::default());
        }
    }

    #[test]
    fn only_a_clock_jump_produces_an_update() {
        let clock = Clock::new();
        let wall = clock
            .wall_update(None)
            .expect("the first check is an update");
        assert_eq!(clock.wall_update(Some(wall)), None);
        let before = WallClock::ahead_by(wall.ahead_ms() - 90_000);
        let after = clock
            .wall_update(Some(before))
            .expect("90 s exceed the tolerance");
        assert_eq!(after.ahead_ms(), wall.ahead_ms());
    }

    #[test]
    fn a_step_below_the_tolerance_is_measured() {
        let clock = Clock::new();
        let error_ms = |ahead_ms| {
            let mut readings =
                (0..1_000).map(|_| clock.wall_error_ms(WallClock::ahead_by(ahead_ms)));
            readings
                .find_map(|it| it)
                .expect("one reading is uninterrupted")
        };
        assert!((error_ms(-400) - error_ms(0)).abs_diff(400) <= 3);
    }

    #[test]
    fn zero_maps_to_a_system_instant() {
        let clock = Clock::new();
        let now = clock.zero() + clock.now().since(Instant::ZERO);
        assert!(now >= clock.start && now <= SystemInstant::now());
    }
}
