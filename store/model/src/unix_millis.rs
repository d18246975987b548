//! Wall time for timestamps that must survive a restart.

use wire_message::{Expiry, Instant};

/// A point in time, in milliseconds since 1970-01-01 00:00 UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixMillis(pub u64);

/// Stands for "never" where a point in time may be missing.
const NEVER: u64 = u64::MAX;

/// Converts between the monotonic process clock and wall time.
///
/// The offset changes when the wall clock is stepped or the machine is suspended, so owners refresh it periodically.
/// State in memory follows the process clock, while stored times stay valid after a restart. The process clock must
/// start high enough, because times before its zero cannot be represented. Timestamps written before a
/// [step](Self::set_to) are read correctly as long as there was only one step since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallClock {
    ahead_ms: i64,
    /// The offset before the last step.
    previous: Option<PreviousOffset>,
}

/// An offset that applied earlier in this run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PreviousOffset {
    ahead_ms: i64,
    /// Start of the range of wall times that only this offset produced.
    from: UnixMillis,
    until: UnixMillis,
}

impl WallClock {
    /// The clock for which [`Instant::ZERO`] is `at_zero`.
    #[must_use]
    pub const fn new(at_zero: UnixMillis) -> Self {
        Self::ahead_by(at_zero.0.cast_signed())
    }

    /// A clock with this signed offset from the process clock.
    #[must_use]
    pub const fn ahead_by(ahead_ms: i64) -> Self {
        Self {
            ahead_ms,
            previous: None,
        }
    }

    /// This clock after a step to `other` at `now`, in a process that began at `start`.
    #[must_use]
    pub fn set_to(self, other: Self, start: Instant, now: Instant) -> Self {
        let previous = PreviousOffset {
            ahead_ms: self.ahead_ms,
            from: self.at(start),
            until: self.at(now).min(other.at(now)),
        };
        Self {
            ahead_ms: other.ahead_ms,
            previous: Some(previous),
        }
    }

    /// The clock that applied when the timestamp `at` was written.
    pub(crate) fn when(self, at: UnixMillis) -> Self {
        let is_previous = |previous: &PreviousOffset| (previous.from..previous.until).contains(&at);
        let previous = self.previous.filter(is_previous);
        previous.map_or(self, |previous| Self::ahead_by(previous.ahead_ms))
    }

    /// The offset from the process clock, in milliseconds.
    #[must_use]
    pub const fn ahead_ms(self) -> i64 {
        self.ahead_ms
    }

    /// The wall time of `instant`, to the millisecond, rounded down.
    #[must_use]
    pub const fn at(self, instant: Instant) -> UnixMillis {
        UnixMillis(instant.as_millis().saturating_add_signed(self.ahead_ms))
    }

    /// The point on the process's clock; [`Instant::ZERO`] for everything before that.
    #[must_use]
    pub const fn instant(self, at: UnixMillis) -> Instant {
        Instant::from_millis(at.0.saturating_add_signed(self.ahead_ms.saturating_neg()))
    }

    /// The wall time of an expiry, rounded up to the millisecond; `None` is never.
    #[must_use]
    pub fn expires_at(self, expiry: Expiry) -> Option<UnixMillis> {
        let millis = expiry.instant()?.as_nanos().div_ceil(1_000_000);
        Some(UnixMillis(millis.saturating_add_signed(self.ahead_ms)))
    }

    /// The inverse of [`Self::expires_at`]; what expired before the start is past at once.
    #[must_use]
    pub fn expiry(self, at: Option<UnixMillis>) -> Expiry {
        at.map_or(Expiry::NEVER, |at| Expiry::at(self.instant(at)))
    }
}

impl UnixMillis {
    /// The form in records, where [`u64::MAX`] is "never".
    pub(crate) fn to_record(at: Option<Self>) -> u64 {
        at.map_or(NEVER, |at| at.0)
    }

    /// The inverse of [`Self::to_record`].
    pub(crate) fn from_record(at: u64) -> Option<Self> {
        (at != NEVER).then_some(Self(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));

    #[test]
    fn expiry_continues_across_a_restart() {
        let expiry = Expiry::at(Instant::from_secs(100));
        let stored = CLOCK.expires_at(expiry);
        assert_eq!(CLOCK.expiry(stored), expiry);
        let after_a_minute = WallClock::new(UnixMillis(1_700_000_060_000));
        assert_eq!(
            after_a_minute.expiry(stored),
            Expiry::at(Instant::from_secs(40))
        );
        let after_an_hour = WallClock::new(UnixMillis(1_700_003_600_000));
        assert!(after_an_hour.expiry(stored).is_past(Instant::ZERO));
    }

    #[test]
    fn a_wall_clock_may_be_behind_that_of_the_process() {
        let (behind, now) = (WallClock::ahead_by(-90_000), Instant::from_secs(100));
        assert_eq!(behind.at(now), UnixMillis(10_000));
        assert_eq!(behind.instant(UnixMillis(10_000)), now);
        assert_eq!(behind.at(Instant::ZERO), UnixMillis(0));
        let expiry = Expiry::at(now);
        assert_eq!(behind.expiry(behind.expires_at(expiry)), expiry);
    }

    #[test]
    fn timestamps_before_a_clock_step_use_the_previous_offset() {
        let (start, now) = (Instant::from_secs(1_000), Instant::from_secs(2_000));
        let wrong = WallClock::default();
        for ahead_s in [86_400, -600] {
            let right = wrong.set_to(WallClock::ahead_by(ahead_s * 1_000), start, now);
            for written in [start, Instant::from_secs(1_399)] {
                let at = wrong.at(written);
                assert_eq!(right.when(at).instant(at), written, "{ahead_s}");
            }
            // Ambiguous times, and those of another run, use the current offset.
            for at in [right.at(now), wrong.at(Instant::from_secs(999))] {
                assert_eq!(right.when(at), right, "{ahead_s}");
            }
        }
    }

    #[test]
    fn never_stays_never() {
        assert_eq!(CLOCK.expires_at(Expiry::NEVER), None);
        assert_eq!(CLOCK.expiry(None), Expiry::NEVER);
        assert_eq!(
            UnixMillis::from_record(UnixMillis::to_record(Some(UnixMillis(0)))),
            Some(UnixMillis(0))
        );
        assert_eq!(UnixMillis::from_record(UnixMillis::to_record(None)), None);
    }

    #[test]
    fn a_message_never_expires_early_for_being_stored() {
        let expiry = Expiry::at(Instant::from_nanos(1_000_001));
        assert_eq!(
            CLOCK.expiry(CLOCK.expires_at(expiry)),
            Expiry::at(Instant::from_millis(2))
        );
        assert_eq!(CLOCK.at(Instant::from_nanos(1_999_999)).0 % 10, 1);
    }
}
