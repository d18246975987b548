//! Token bucket rate limiters.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use wire_message::Instant;

/// A sustained rate with a burst on top.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// Units (messages or bytes) allowed in each period, at least 1.
    pub units: u64,
    /// The period.
    pub per: Duration,
    /// Bucket capacity in units, at least 1.
    pub burst: u64,
}

impl Rate {
    /// A rate with a period of one second.
    #[must_use]
    pub const fn per_second(units: u64, burst: u64) -> Self {
        Self {
            units,
            per: Duration::from_secs(1),
            burst,
        }
    }
}

/// The answer of [`Limiter::charge`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charge {
    /// Allowed, and the tokens were consumed.
    Passed,
    /// Denied without consuming tokens; retry at this time.
    Wait(Instant),
}

/// A token bucket in eight bytes: only the time at which it will be full again.
///
/// A request above the capacity passes when the bucket is full, and its deficit delays later requests. The sustained
/// rate thus holds for any request size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limiter {
    full_at: Instant,
}

impl Limiter {
    /// A full bucket.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            full_at: Instant::ZERO,
        }
    }

    /// Consumes `units` tokens if they are available.
    pub fn charge(&mut self, units: u64, rate: Rate, now: Instant) -> Charge {
        let refill_from = self.full_at.max(now);
        let capacity = nanos(rate.burst, rate);
        let needed = nanos(units.min(rate.burst), rate);
        // The available tokens are those accrued from `full_at - capacity` until now.
        let passes_at = Instant::from_nanos(
            self.full_at
                .as_nanos()
                .saturating_add(needed)
                .saturating_sub(capacity),
        );
        if passes_at > now {
            return Charge::Wait(passes_at);
        }
        let cost = nanos(units, rate);
        self.full_at = Instant::from_nanos(refill_from.as_nanos().saturating_add(cost));
        Charge::Passed
    }
}

/// A lock-free token bucket shared between threads.
#[derive(Debug, Default)]
pub struct SharedLimiter(AtomicU64);

impl SharedLimiter {
    /// As [`Limiter::charge`], for all threads together.
    pub fn charge(&self, units: u64, rate: Rate, now: Instant) -> Charge {
        let mut seen = self.0.load(Ordering::Relaxed);
        loop {
            let mut limiter = Limiter {
                full_at: Instant::from_nanos(seen),
            };
            if let Charge::Wait(until) = limiter.charge(units, rate, now) {
                return Charge::Wait(until);
            }
            let full_at = limiter.full_at.as_nanos();
            let order = Ordering::Relaxed;
            match self.0.compare_exchange_weak(seen, full_at, order, order) {
                Ok(_) => return Charge::Passed,
                Err(changed) => seen = changed,
            }
        }
    }
}

impl SharedLimiter {
    /// Whether the bucket is full.
    #[must_use]
    pub fn is_full(&self, now: Instant) -> bool {
        self.0.load(Ordering::Relaxed) <= now.as_nanos()
    }

    /// Whether [`Self::charge`] would pass now.
    #[must_use]
    pub fn has(&self, units: u64, rate: Rate, now: Instant) -> bool {
        let mut limiter = Limiter {
            full_at: Instant::from_nanos(self.0.load(Ordering::Relaxed)),
        };
        limiter.charge(units, rate, now) == Charge::Passed
    }

    /// Resets the bucket to full.
    pub fn refill(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// Consumes `units` tokens, on credit if necessary, and returns when the request may proceed; `None`: immediately.
    ///
    /// Waiters thus proceed in reservation order, and each is woken only once.
    pub fn reserve(&self, units: u64, rate: Rate, now: Instant) -> Option<Instant> {
        let (order, now) = (Ordering::Relaxed, now.as_nanos());
        let cost = nanos(units, rate);
        let taken = |full_at: u64| Some(full_at.max(now).saturating_add(cost));
        let (Ok(full_at) | Err(full_at)) = self.0.try_update(order, order, taken);
        let needed = nanos(units.min(rate.burst), rate);
        let passes_at = full_at.saturating_add(needed);
        let passes_at = passes_at.saturating_sub(nanos(rate.burst, rate));
        (passes_at > now).then_some(Instant::from_nanos(passes_at))
    }
}

/// Nanoseconds needed to accrue `units`, rounded up so that the rate is never exceeded.
fn nanos(units: u64, rate: Rate) -> u64 {
    let nanos = (u128::from(units) * rate.per.as_nanos()).div_ceil(u128::from(rate.units.max(1)));
    u64::try_from(nanos).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_millis(ms)
    }

    #[test]
    fn eight_bytes() {
        assert_eq!(size_of::<Limiter>(), 8);
    }

    #[test]
    fn a_burst_passes_and_then_the_rate() {
        let rate = Rate::per_second(10, 5);
        let mut limiter = Limiter::new();
        for _ in 0..5 {
            assert_eq!(limiter.charge(1, rate, at(1_000)), Charge::Passed);
        }
        assert_eq!(limiter.charge(1, rate, at(1_000)), Charge::Wait(at(1_100)));
        assert_eq!(limiter.charge(1, rate, at(1_099)), Charge::Wait(at(1_100)));
        assert_eq!(limiter.charge(1, rate, at(1_100)), Charge::Passed);
        assert_eq!(limiter.charge(1, rate, at(1_100)), Charge::Wait(at(1_200)));
        assert_eq!(limiter.charge(2, rate, at(1_100)), Charge::Wait(at(1_300)));
    }

    #[test]
    fn several_threads_get_no_more_than_one_bucket_together() {
        let rate = Rate::per_second(1, 1_000);
        let limiter = SharedLimiter::default();
        let take = || (0..600).filter(|_| limiter.charge(1, rate, at(1_000)) == Charge::Passed);
        let passed: usize = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(|| take().count())).collect();
            let joined = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
            joined.map(|count| count.expect("it counts")).sum()
        });
        assert_eq!(passed, 1_000);
    }

    #[test]
    fn reservations_pass_in_order() {
        let rate = Rate::per_second(10, 2);
        let limiter = SharedLimiter::default();
        let passes: Vec<_> = (0..5)
            .map(|_| limiter.reserve(1, rate, at(1_000)))
            .collect();
        let later = |ms: u64| Some(at(1_000 + ms));
        assert_eq!(passes, [None, None, later(100), later(200), later(300)]);
        assert_eq!(limiter.reserve(5, rate, at(9_000)), None, "it is full");
        assert_eq!(limiter.reserve(1, rate, at(9_000)), Some(at(9_400)));
    }

    #[test]
    fn what_is_larger_than_the_bucket_passes_once_and_is_paid_off() {
        let rate = Rate::per_second(1_000, 100);
        let mut limiter = Limiter::new();
        assert_eq!(limiter.charge(5_000, rate, at(1_000)), Charge::Passed);
        assert_eq!(limiter.charge(1, rate, at(1_000)), Charge::Wait(at(5_901)));
        assert_eq!(
            limiter.charge(5_000, rate, at(5_901)),
            Charge::Wait(at(6_000))
        );
    }

    #[test]
    fn the_largest_numbers_do_not_overflow() {
        let rate = Rate::per_second(1, u64::MAX);
        let mut limiter = Limiter::new();
        assert_eq!(limiter.charge(u64::MAX, rate, at(1)), Charge::Passed);
        assert_eq!(
            limiter.charge(0, Rate::per_second(0, 0), at(1)),
            Charge::Wait(Instant::from_nanos(u64::MAX))
        );
    }

    proptest! {
        /// In any interval, at most the burst, the accrued tokens and one packet's overdraft pass.
        #[test]
        fn the_rate_holds(
            per_second in 1..2_000_u64, burst in 1..500_u64,
            steps in prop::collection::vec((0..300_u64, 0..700_u64), 1..200),
        ) {
            let rate = Rate::per_second(per_second, burst);
            let mut limiter = Limiter::new();
            let (mut now, mut passed, mut largest) = (at(0), 0, 0);
            for (sleep_ms, units) in steps {
                now = now + Duration::from_millis(sleep_ms);
                match limiter.charge(units, rate, now) {
                    Charge::Passed => {
                        passed += units;
                        largest = largest.max(units);
                    }
                    Charge::Wait(until) => {
                        prop_assert!(until > now);
                        let mut later = limiter;
                        prop_assert_eq!(later.charge(units, rate, until), Charge::Passed);
                    }
                }
                let brought = now.as_millis() * per_second / 1_000 + 1;
                prop_assert!(passed <= brought + burst + largest.saturating_sub(burst));
            }
        }
    }
}
