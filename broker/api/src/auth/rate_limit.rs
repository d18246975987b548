//! Rate limits for requests and for failed authentication attempts.

use core::hash::BuildHasher as _;
use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::hash::RandomState;
use std::sync::Mutex;

use broker_control::locked;
use shard_session::{Charge, Limiter, Rate};
use tokio::time::Instant;

use crate::request::{ErrorCode, Problem};

/// The longest that a request is delayed. One that would wait longer is rejected.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Number of token buckets for failed attempts. Callers whose hashes collide share a bucket, and so get fewer attempts.
const FAILURE_BUCKETS: usize = 4096;

/// With a cost of ten per failure: a burst of ten, then one every ten seconds.
const FAILURE_RATE: Rate = Rate::per_second(1, 100);
const FAILURE_COST: u64 = 10;

/// The token buckets of the API's callers.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    start: Instant,
    /// The request rate per caller; `None` for unlimited.
    rate: Option<Rate>,
    /// Keyed by authenticated name, which bounds its size.
    requests: Mutex<BTreeMap<Box<str>, Limiter>>,
    hasher: RandomState,
    /// Indexed by a hash of address and name.
    failures: Mutex<Vec<Limiter>>,
}

fn too_many(message: &str) -> Problem {
    Problem::new(ErrorCode::TooManyRequests, message)
}

impl RateLimiter {
    pub(crate) fn new(rate: Option<Rate>) -> Self {
        Self {
            start: Instant::now(),
            rate,
            requests: Mutex::default(),
            hasher: RandomState::new(),
            failures: Mutex::new(vec![Limiter::new(); FAILURE_BUCKETS]),
        }
    }

    /// The monotonic time.
    pub(crate) fn now(&self) -> wire_message::Instant {
        wire_message::Instant::ZERO + self.start.elapsed()
    }

    /// Delays a request until the caller's rate allows it. Sequential requests are throttled; an excess of concurrent ones is
    /// rejected.
    pub(crate) async fn acquire(&self, caller: &str) -> Result<(), Problem> {
        let Some(rate) = self.rate else { return Ok(()) };
        let deadline = self.now() + WAIT_MAX;
        loop {
            let charge = {
                let mut requests = locked(&self.requests);
                let limiter = requests.entry(caller.into()).or_default();
                limiter.charge(1, rate, self.now())
            };
            match charge {
                Charge::Passed => return Ok(()),
                Charge::Wait(until) if until > deadline => {
                    return Err(too_many("the request rate exceeds `api.max_request_rate`"));
                }
                Charge::Wait(until) => {
                    let until = Duration::from_nanos(until.as_nanos());
                    tokio::time::sleep_until(self.start + until).await;
                }
            }
        }
    }

    /// Runs `verify`, unless this name has had too many failed attempts from this address.
    pub(crate) fn attempt<T>(
        &self,
        address: Option<IpAddr>,
        name: &str,
        verify: impl FnOnce() -> Option<T>,
    ) -> Result<Option<T>, Problem> {
        let hash = self.hasher.hash_one((address, name));
        let bucket = usize::try_from(hash % FAILURE_BUCKETS as u64).unwrap_or_default();
        let mut failures = locked(&self.failures);
        let mut limiter = failures[bucket];
        if limiter.charge(FAILURE_COST, FAILURE_RATE, self.now()) != Charge::Passed {
            return Err(too_many("too many wrong secrets: wait ten seconds"));
        }
        let found = verify();
        // Only failures are charged.
        if found.is_none() {
            failures[bucket] = limiter;
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn sequential_requests_are_throttled_and_bursts_rejected() {
        let rate = Rate::per_second(10, 10);
        let limiter = RateLimiter::new(Some(rate));
        let start = Instant::now();
        for _ in 0..30 {
            assert!(limiter.acquire("ada").await.is_ok());
        }
        let took = start.elapsed();
        assert!(
            took >= Duration::from_secs(2) && took < Duration::from_secs(3),
            "{took:?}"
        );
        assert!(limiter.acquire("bob").await.is_ok());
        let limiter = Arc::new(limiter);
        let acquire = |_| {
            let limiter = Arc::clone(&limiter);
            tokio::spawn(async move { limiter.acquire("ada").await.is_ok() })
        };
        let tasks: Vec<_> = (0..100).map(acquire).collect();
        let mut served = 0;
        for task in tasks {
            served += usize::from(task.await.expect("the task does not panic"));
        }
        // As many as the rate allows in one second.
        assert!((9..=11).contains(&served), "{served}");
    }

    #[tokio::test(start_paused = true)]
    async fn only_failed_attempts_count_towards_the_limit() {
        let limiter = RateLimiter::new(None);
        let attempt =
            |name: &str, secret: bool| limiter.attempt(None, name, || secret.then_some(()));
        for _ in 0..100 {
            assert_eq!(attempt("ada", true).ok(), Some(Some(())));
        }
        for _ in 0..10 {
            assert_eq!(attempt("ada", false).ok(), Some(None));
        }
        // The correct secret is rejected too, or guessing could continue.
        assert!(attempt("ada", true).is_err());
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert!(attempt("ada", true).is_ok());
    }
}
