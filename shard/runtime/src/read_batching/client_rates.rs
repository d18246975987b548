//! Finds the clients that a delay would slow down, with a leaky bucket for each.

use std::time::Duration;

use shard_engine::ConnectionKey;
use wire_message::Instant;

/// The buckets are in a set-associative cache, so an idle connection needs no memory. Full: a set's emptiest bucket is replaced.
const SETS: usize = 1024;
const WAYS: usize = 4;

/// What a request adds to its bucket, in multiples of the longest delay. For a slow client, the delay is thus at most an eighth
/// of the time between its requests.
const REQUEST: u32 = 8;

/// The level above which a client is fast. It allows for a device's first packets.
const FAST: u32 = 6 * REQUEST;

/// The highest level, which bounds how long a client stays fast after its last request.
const FULL: u32 = 32 * REQUEST;

/// How often a client sends requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// Its input may wait for a tick.
    Slow,
    /// It is treated as before, so that it does not switch back and forth.
    Between,
    /// Its input is read at once.
    Fast,
}

#[derive(Clone, Copy)]
struct Bucket {
    connection: u64,
    empty_at: Instant,
}

/// The request rates of a shard's clients.
pub(crate) struct ClientRates {
    sets: Box<[[Bucket; WAYS]]>,
    delay_max: Duration,
}

impl ClientRates {
    pub(crate) fn new(delay_max: Duration, now: Instant) -> Self {
        let empty = Bucket {
            connection: u64::MAX,
            empty_at: now,
        };
        Self {
            sets: vec![[empty; WAYS]; SETS].into(),
            delay_max,
        }
    }

    /// Records a read from a connection. `is_awaited` says whether anything waits for it, if that is known.
    pub(crate) fn record(
        &mut self,
        connection: ConnectionKey,
        is_awaited: Option<bool>,
        tick_interval: Duration,
        now: Instant,
    ) -> Pace {
        let unit = self.delay_max;
        let empty_at = &mut self.bucket(connection).empty_at;
        let level = empty_at.since(now);
        let cost = match is_awaited {
            Some(true) => unit * REQUEST,
            Some(false) => Duration::ZERO,
            // If these acknowledgements hold up deliveries, they come at nearly every tick.
            None => tick_interval * 3 / 2,
        };
        *empty_at = now + (level + cost).min(unit * FULL);
        if level.is_zero() {
            Pace::Slow
        } else if level > unit * FAST {
            Pace::Fast
        } else {
            Pace::Between
        }
    }

    fn bucket(&mut self, key: ConnectionKey) -> &mut Bucket {
        let (set, connection) = (&mut self.sets[key.index() as usize % SETS], key.to_bits());
        let own_or_emptiest = set
            .iter_mut()
            .min_by_key(|it| (it.connection != connection, it.empty_at));
        let bucket = own_or_emptiest.expect("a set has buckets");
        if bucket.connection != connection {
            *bucket = Bucket {
                connection,
                empty_at: Instant::ZERO,
            };
        }
        bucket
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(2);

    fn key(index: u64) -> ConnectionKey {
        ConnectionKey::from_bits(1 << 32 | index)
    }

    fn rates() -> ClientRates {
        ClientRates::new(Duration::from_millis(4), Instant::ZERO)
    }

    #[test]
    fn a_client_is_fast_if_the_delay_is_a_large_part_of_its_cycle() {
        for (cycle_ms, is_awaited, delayed_reads) in [
            (2_u64, Some(true), Some(7)),
            (20, Some(true), Some(17)),
            (32, Some(true), None),
            (2, Some(false), None),
            (2, None, Some(193)),
            (4, None, None),
        ] {
            let mut rates = rates();
            let is_fast = |read: u64| {
                rates.record(
                    key(7),
                    is_awaited,
                    TICK,
                    Instant::from_millis(read * cycle_ms),
                ) == Pace::Fast
            };
            assert_eq!(
                (0..1000).position(is_fast),
                delayed_reads,
                "{cycle_ms} {is_awaited:?}"
            );
        }
    }

    #[test]
    fn a_fast_client_becomes_slow_after_a_pause_and_leaves_others_slow() {
        let mut rates = rates();
        let mut record = |connection, ms| {
            rates.record(key(connection), Some(true), TICK, Instant::from_millis(ms))
        };
        for _ in 0..10_000 {
            record(1, 0);
        }
        assert!((3..100_000).all(|other| record(other, 0) == Pace::Slow));
        assert_eq!(
            [
                record(2, 0),
                record(1, 500),
                record(1, 1000),
                record(1, 1100)
            ],
            [Pace::Slow, Pace::Fast, Pace::Between, Pace::Slow]
        );
    }
}
