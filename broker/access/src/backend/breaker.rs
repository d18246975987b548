//! A circuit breaker for backends.

use core::time::Duration;

use wire_message::Instant;

/// Number of consecutive failures that opens the breaker.
const FAILURES_MAX: u32 = 5;

/// The initial pause, doubled after each failed trial request.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Idle time before a health check of a reachable backend.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// Idle time before a health check of a backend that is not known to be reachable.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Blocks requests to a failing backend. After each pause, one trial request decides whether the
/// breaker closes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Breaker {
    failures: u32,
    pause: Duration,
    /// The end of the current pause.
    open_until: Instant,
    /// Whether a trial request is in flight.
    is_half_open: bool,
    /// Whether the last request or health check succeeded.
    is_reachable: bool,
    /// Whether a request has failed since the last answer, with no failed health check to explain
    /// it.
    has_failed_request: bool,
}

impl Breaker {
    /// Whether a request may be sent now. If the breaker is open, that request becomes the trial.
    pub fn permits(&mut self, now: Instant) -> bool {
        if !self.is_open() {
            return true;
        }
        let has_elapsed = self.open_until <= now;
        if has_elapsed {
            // Block other requests until the trial is answered or another pause has passed.
            self.open_until = now + self.pause;
            self.is_half_open = true;
        }
        has_elapsed
    }

    /// Whether requests are blocked now. Does not start a trial.
    #[must_use]
    pub fn is_blocking(&self, now: Instant) -> bool {
        self.is_open() && self.open_until > now
    }

    /// Records the result of a request. Any answer counts as success.
    pub fn record(&mut self, is_answered: bool, now: Instant) {
        if is_answered {
            *self = Self {
                is_reachable: true,
                ..Self::default()
            };
            return;
        }
        self.has_failed_request = true;
        self.fail(now);
    }

    /// Records the result of a health check. If requests fail although the backend is reachable, a
    /// successful check only permits a trial.
    pub fn record_health_check(&mut self, is_reachable: bool, now: Instant) {
        if !is_reachable {
            // The outage explains the failed requests.
            self.has_failed_request = false;
            self.fail(now);
        } else if self.has_failed_request {
            (self.is_reachable, self.is_half_open, self.open_until) = (true, false, now);
        } else {
            self.record(true, now);
        }
    }

    fn fail(&mut self, now: Instant) {
        self.is_reachable = false;
        self.failures = self.failures.saturating_add(1);
        // Requests already in flight when the breaker opened do not extend the pause.
        if self.failures == FAILURES_MAX || core::mem::take(&mut self.is_half_open) {
            self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            self.open_until = now + self.pause;
        }
    }

    /// The idle time from `now` after which a health check is due.
    #[must_use]
    pub fn check_after(&self, now: Instant) -> Duration {
        if self.is_reachable {
            CHECK_INTERVAL
        } else if self.is_open() {
            self.open_until.since(now).max(RECHECK_INTERVAL)
        } else {
            RECHECK_INTERVAL
        }
    }

    /// Whether the breaker is open or half-open.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.failures >= FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_while_requests_fail() {
        let mut breaker = Breaker::default();
        let mut sent = Vec::new();
        for second in 0..200 {
            let now = Instant::from_secs(second);
            if breaker.permits(now) {
                sent.push(second);
                // Each request takes this long to time out.
                breaker.record(false, now + Duration::from_millis(1500));
            }
        }
        assert_eq!(sent[..5], [0, 1, 2, 3, 4]);
        let pauses: Vec<_> = sent[5..].windows(2).map(|two| two[1] - two[0]).collect();
        assert!(pauses.is_sorted() && pauses.last() > Some(&29), "{sent:?}");
        let now = Instant::from_secs(300);
        assert!(
            breaker.permits(now) && !breaker.permits(now),
            "only one trial request"
        );
        breaker.record(true, now);
        assert!(breaker.permits(now) && breaker.permits(now) && !breaker.is_open());
    }

    /// A health check should detect an outage before a client does.
    #[test]
    fn an_unhealthy_backend_is_checked_sooner() {
        let (mut breaker, now) = (Breaker::default(), Instant::from_secs(1));
        assert_eq!(breaker.check_after(now), RECHECK_INTERVAL);
        breaker.record(true, now);
        assert_eq!(breaker.check_after(now), CHECK_INTERVAL);
        for _ in 0..FAILURES_MAX {
            assert!(breaker.check_after(now) > Duration::ZERO);
            breaker.record(false, now);
        }
        // The check is due when the pause ends.
        let pause = breaker.check_after(now);
        assert_eq!(pause, PAUSE_MIN);
        assert!(breaker.is_blocking(now) && !breaker.is_blocking(now + pause));
        assert_eq!(breaker.check_after(now + 2 * pause), RECHECK_INTERVAL);
    }

    #[test]
    fn a_reachable_but_failing_backend_gets_one_trial() {
        let (mut breaker, now) = (Breaker::default(), Instant::from_secs(1));
        for _ in 0..FAILURES_MAX {
            breaker.record_health_check(true, now);
            breaker.record(false, now);
        }
        assert!(breaker.is_open());
        let later = now + PAUSE_MIN;
        assert!(breaker.permits(later) && !breaker.permits(later));
        breaker.record_health_check(true, later);
        assert!(breaker.is_open() && breaker.check_after(later) == CHECK_INTERVAL);
        assert!(breaker.permits(later) && !breaker.permits(later));
        breaker.record(true, later);
        assert!(!breaker.is_open());
    }

    #[test]
    fn a_health_check_closes_the_breaker_after_an_outage() {
        let (mut breaker, now) = (Breaker::default(), Instant::from_secs(1));
        breaker.record(false, now);
        for _ in 0..FAILURES_MAX {
            breaker.record_health_check(false, now);
        }
        assert!(breaker.is_open());
        breaker.record_health_check(true, now);
        assert!(!breaker.is_open());
    }

    #[test]
    fn intermittent_failures_do_not_open_the_breaker() {
        let mut breaker = Breaker::default();
        for number in 0..100 {
            breaker.record(number % 5 == 4, Instant::ZERO);
            assert!(breaker.permits(Instant::ZERO));
        }
    }
}
