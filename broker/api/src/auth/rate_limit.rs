//! How fast requests may come, and guesses at secrets.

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

/// Time for which a request that comes too early is held. Longer: it is refused.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Places for those who send wrong secrets. Several may share one, and then have fewer tries.
const GUESSERS: usize = 4096;

/// Ten tries at once, and one more every ten seconds: each costs ten.
const GUESSES: Rate = Rate::per_second(1, 100);
const GUESS_COST: u64 = 10;

/// Who has asked how much lately.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    start: Instant,
    /// For each key; none: as fast as they come.
    rate: Option<Rate>,
    /// By the names of keys, so there are no more than those.
    askers: Mutex<BTreeMap<Box<str>, Limiter>>,
    hasher: RandomState,
    /// By address and name.
    guessers: Mutex<Vec<Limiter>>,
}

fn too_many(what: &str) -> Problem {
    Problem::new(ErrorCode::TooManyRequests, what)
}

impl RateLimiter {
    pub(crate) fn new(rate: Option<Rate>) -> Self {
        Self {
            start: Instant::now(),
            rate,
            askers: Mutex::default(),
            hasher: RandomState::new(),
            guessers: Mutex::new(vec![Limiter::new(); GUESSERS]),
        }
    }

    /// The time by a clock that is never set.
    pub(crate) fn now(&self) -> wire_message::Instant {
        wire_message::Instant::ZERO + self.start.elapsed()
    }

    /// Holds a request until it is its turn. One after the other is slowed down, many at once are refused.
    pub(crate) async fn turn(&self, asker: &str) -> Result<(), Problem> {
        let Some(rate) = self.rate else { return Ok(()) };
        let deadline = self.now() + WAIT_MAX;
        loop {
            let charge = {
                let mut askers = locked(&self.askers);
                let limiter = askers.entry(asker.into()).or_default();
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

    /// Looks at a secret with `look`, unless too many wrong ones have come for this name from there.
    pub(crate) fn guess<T>(
        &self,
        address: Option<IpAddr>,
        name: &str,
        look: impl FnOnce() -> Option<T>,
    ) -> Result<Option<T>, Problem> {
        let hash = self.hasher.hash_one((address, name));
        let place = usize::try_from(hash % GUESSERS as u64).unwrap_or_default();
        let mut guessers = locked(&self.guessers);
        let mut limiter = guessers[place];
        if limiter.charge(GUESS_COST, GUESSES, self.now()) != Charge::Passed {
            return Err(too_many("too many wrong secrets: wait ten seconds"));
        }
        let found = look();
        // Only wrong ones are paid for.
        if found.is_none() {
            guessers[place] = limiter;
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_after_the_other_is_slowed_down_and_many_at_once_are_refused() {
        let rate = Rate::per_second(10, 10);
        let limiter = RateLimiter::new(Some(rate));
        let start = Instant::now();
        for _ in 0..30 {
            assert!(limiter.turn("ada").await.is_ok());
        }
        let took = start.elapsed();
        assert!(
            took >= Duration::from_secs(2) && took < Duration::from_secs(3),
            "{took:?}"
        );
        assert!(limiter.turn("bob").await.is_ok());
        let limiter = Arc::new(limiter);
        let turn = |_| {
            let limiter = Arc::clone(&limiter);
            tokio::spawn(async move { limiter.turn("ada").await.is_ok() })
        };
        let crowd: Vec<_> = (0..100).map(turn).collect();
        let mut served = 0;
        for turn in crowd {
            served += usize::from(turn.await.expect("it ends"));
        }
        // Those that find their turn within a second.
        assert!((9..=11).contains(&served), "{served}");
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_secrets_are_few_and_right_ones_cost_nothing() {
        let limiter = RateLimiter::new(None);
        let guess = |name: &str, secret: bool| limiter.guess(None, name, || secret.then_some(()));
        for _ in 0..100 {
            assert_eq!(guess("ada", true).ok(), Some(Some(())));
        }
        for _ in 0..10 {
            assert_eq!(guess("ada", false).ok(), Some(None));
        }
        // Even the right one, or guessing could go on.
        assert!(guess("ada", true).is_err());
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert!(guess("ada", true).is_ok());
    }
}
