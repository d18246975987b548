//! Connect rate limits per client and per address. Exceeding one refuses the CONNECT, but bans nobody.
//!
//! A client is its id at its address, so that the same id elsewhere cannot use up its rate. The address as a whole is charged
//! after that. All shards share one table, because the clients of one address live on many shards.

use core::fmt;
use core::sync::atomic::{AtomicU64, Ordering};
use std::sync::OnceLock;

use shard_session::{Charge, Rate, SharedLimiter};
use wire_message::Instant;

use crate::limits::{CONNECT_RATE_GROUPS, CONNECT_RATES_PER_GROUP};

/// The connect rate buckets of clients and addresses. There is no table before the first one that is counted.
#[derive(Default)]
pub(super) struct ConnectRates(OnceLock<Box<[Counted]>>);

#[derive(Debug, Default)]
struct Counted {
    /// A secret hash of the client or the address.
    whose: AtomicU64,
    left: SharedLimiter,
}

impl ConnectRates {
    /// Whether `whose` has one left.
    pub(super) fn has(&self, whose: u64, rate: Rate, now: Instant) -> bool {
        let table = self.0.get();
        let own = table.and_then(|table| find(group_of(table, whose), whose));
        own.is_none_or(|own| own.left.has(1, rate, now))
    }

    /// Takes one of the connections that `whose` has left; false if there is none.
    ///
    /// Shards don't wait for each other: if two take the same place at the same moment, one of them counts for the other.
    pub(super) fn charge(&self, whose: u64, rate: Rate, now: Instant) -> bool {
        let places = 0..CONNECT_RATE_GROUPS * CONNECT_RATES_PER_GROUP;
        let table = || places.map(|_| Counted::default()).collect();
        let group = group_of(self.0.get_or_init(table), whose);
        let counted = find(group, whose).unwrap_or_else(|| {
            // Who has all of them left need not be remembered.
            let free = group.iter().find(|it| it.left.is_full(now));
            let other = &group[place(whose >> 32, group.len())];
            let counted = free.unwrap_or(other);
            counted.whose.store(whose, Ordering::Relaxed);
            counted.left.refill();
            counted
        });
        counted.left.charge(1, rate, now) == Charge::Passed
    }
}

/// Where `whose` may stand.
fn group_of(table: &[Counted], whose: u64) -> &[Counted] {
    let first = place(whose, CONNECT_RATE_GROUPS) * CONNECT_RATES_PER_GROUP;
    &table[first..first + CONNECT_RATES_PER_GROUP]
}

fn find(group: &[Counted], whose: u64) -> Option<&Counted> {
    let mut group = group.iter();
    group.find(|it| it.whose.load(Ordering::Relaxed) == whose)
}

fn place(hash: u64, places: usize) -> usize {
    usize::try_from(hash % places as u64).unwrap_or_default()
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
    fn each_has_a_rate_of_its_own() {
        let rates = ConnectRates::default();
        let passed = |whose, s| (0..5).filter(|_| rates.charge(whose, RATE, at(s))).count();
        let came = [(7, 10), (8, 10), (7, 10), (7, 12), (8, 20)];
        assert_eq!(came.map(|(whose, s)| passed(whose, s)), [3, 3, 0, 2, 3]);
    }

    #[test]
    fn who_has_to_wait_is_remembered_while_others_come_and_go() {
        let rates = ConnectRates::default();
        let groups = CONNECT_RATE_GROUPS as u64;
        for _ in 0..3 {
            assert!(rates.charge(7, RATE, at(10_000)));
        }
        for other in 1..1000 {
            // In the same group, and one after the other.
            let now = at(10_000) + core::time::Duration::from_micros(other);
            assert!(!rates.charge(7, RATE, now), "{other}");
            let fast = Rate::per_second(1_000_000, 3);
            assert!(rates.charge(7 + other * groups, fast, now), "{other}");
        }
    }

    #[test]
    fn of_more_than_there_is_room_for_nobody_waits_for_another() {
        let rates = ConnectRates::default();
        let places = (CONNECT_RATE_GROUPS * CONNECT_RATES_PER_GROUP) as u64;
        assert!((1..3 * places).all(|whose| rates.charge(whose, RATE, at(10))));
    }
}
