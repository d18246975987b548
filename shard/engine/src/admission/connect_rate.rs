//! Connect rate limits per client and per address. Exceeding one refuses the CONNECT, but bans nobody.
//!
//! A client is identified by its ID and address, so that the same id elsewhere cannot use up its rate. The address as a whole is charged
//! after that. All shards share one table, because the clients of one address live on many shards.

use core::fmt;
use core::sync::atomic::{AtomicU64, Ordering};
use std::sync::OnceLock;

use shard_session::{Charge, Rate, SharedLimiter};
use wire_message::Instant;

use crate::limits::{CONNECT_RATE_GROUPS, CONNECT_RATES_PER_GROUP};

/// The connect rate buckets of clients and addresses, allocated on first use.
#[derive(Default)]
pub(super) struct ConnectRates(OnceLock<Box<[Bucket]>>);

#[derive(Debug, Default)]
struct Bucket {
    /// A keyed hash of the client or the address.
    key: AtomicU64,
    tokens: SharedLimiter,
}

impl ConnectRates {
    /// Whether the bucket for `key` has a token.
    pub(super) fn has(&self, key: u64, rate: Rate, now: Instant) -> bool {
        let table = self.0.get();
        let own = table.and_then(|table| find(group_of(table, key), key));
        own.is_none_or(|own| own.tokens.has(1, rate, now))
    }

    /// Takes a token from the bucket for `key`. Returns false if it is empty.
    ///
    /// Lock-free: if two shards claim the same slot at once, one charges the other's bucket.
    pub(super) fn charge(&self, key: u64, rate: Rate, now: Instant) -> bool {
        let slots = 0..CONNECT_RATE_GROUPS * CONNECT_RATES_PER_GROUP;
        let table = || slots.map(|_| Bucket::default()).collect();
        let group = group_of(self.0.get_or_init(table), key);
        let bucket = find(group, key).unwrap_or_else(|| {
            // A full bucket can be evicted without losing state.
            let free = group.iter().find(|it| it.tokens.is_full(now));
            let other = &group[slot(key >> 32, group.len())];
            let bucket = free.unwrap_or(other);
            bucket.key.store(key, Ordering::Relaxed);
            bucket.tokens.refill();
            bucket
        });
        bucket.tokens.charge(1, rate, now) == Charge::Passed
    }
}

/// The slots that may hold `key`.
fn group_of(table: &[Bucket], key: u64) -> &[Bucket] {
    let first = slot(key, CONNECT_RATE_GROUPS) * CONNECT_RATES_PER_GROUP;
    &table[first..first + CONNECT_RATES_PER_GROUP]
}

fn find(group: &[Bucket], key: u64) -> Option<&Bucket> {
    let mut group = group.iter();
    group.find(|it| it.key.load(Ordering::Relaxed) == key)
}

fn slot(hash: u64, slots: usize) -> usize {
    usize::try_from(hash % slots as u64).unwrap_or_default()
}

impl fmt::Debug for ConnectRates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectRates").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate::per_second(1, 3);

    fn at(s: u64) -> Instant {
        Instant::from_secs(s)
    }

    #[test]
    fn each_key_has_its_own_bucket() {
        let rates = ConnectRates::default();
        let passed = |key, s| (0..5).filter(|_| rates.charge(key, RATE, at(s))).count();
        let connected_at = [(7, 10), (8, 10), (7, 10), (7, 12), (8, 20)];
        assert_eq!(connected_at.map(|(key, s)| passed(key, s)), [3, 3, 0, 2, 3]);
    }

    #[test]
    fn an_empty_bucket_survives_churn_in_its_group() {
        let rates = ConnectRates::default();
        let groups = CONNECT_RATE_GROUPS as u64;
        for _ in 0..3 {
            assert!(rates.charge(7, RATE, at(10_000)));
        }
        for other in 1..1000 {
            // Successive keys that collide in one group.
            let now = at(10_000) + core::time::Duration::from_micros(other);
            assert!(!rates.charge(7, RATE, now), "{other}");
            let fast = Rate::per_second(1_000_000, 3);
            assert!(rates.charge(7 + other * groups, fast, now), "{other}");
        }
    }

    #[test]
    fn a_full_table_refuses_no_new_key() {
        let rates = ConnectRates::default();
        let slots = (CONNECT_RATE_GROUPS * CONNECT_RATES_PER_GROUP) as u64;
        assert!((1..3 * slots).all(|key| rates.charge(key, RATE, at(10))));
    }
}
