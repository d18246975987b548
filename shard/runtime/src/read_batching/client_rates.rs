//! Finds the clients that a delay would slow down, with a leaky bucket for each.

use std::time::Duration;

use wire_message::Instant;

/// Connections share this many buckets, and so need no memory of their own. Sharing can only make a slow client look fast.
const BUCKETS: usize = 4096;

/// What a request adds to its bucket, in multiples of the longest delay. For a slow client, the delay is thus at most a sixteenth
/// of the time between its requests.
const REQUEST: u32 = 16;

/// The same for acknowledgements that may or may not hold up deliveries. If they do, they come at nearly every tick.
const POSSIBLE_REQUEST: u32 = 2;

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

/// The request rates of a shard's clients.
pub(crate) struct ClientRates {
    /// When each bucket will be empty.
    empty_at: Box<[Instant]>,
    delay_max: Duration,
}

impl ClientRates {
    pub(crate) fn new(delay_max: Duration, now: Instant) -> Self {
        Self {
            empty_at: vec![now; BUCKETS].into(),
            delay_max,
        }
    }

    /// Records a read from the connection with this index. `is_awaited` says whether anything waits for it, if that is known.
    pub(crate) fn record(
        &mut self,
        connection: u32,
        is_awaited: Option<bool>,
        now: Instant,
    ) -> Pace {
        let empty_at = &mut self.empty_at[connection as usize % BUCKETS];
        let level = empty_at.since(now);
        let cost = is_awaited.map_or(POSSIBLE_REQUEST, |it| u32::from(it) * REQUEST);
        *empty_at = now + (level + self.delay_max * cost).min(self.delay_max * FULL);
        if level.is_zero() {
            Pace::Slow
        } else if level > self.delay_max * FAST {
            Pace::Fast
        } else {
            Pace::Between
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates() -> ClientRates {
        ClientRates::new(Duration::from_millis(2), Instant::ZERO)
    }

    #[test]
    fn a_client_is_fast_if_the_delay_is_a_large_part_of_its_cycle() {
        for (cycle_ms, is_awaited, delayed_reads) in [
            (2, Some(true), Some(7)),
            (20, Some(true), Some(17)),
            (32, Some(true), None),
            (2, Some(false), None),
            (2, None, Some(97)),
            (4, None, None),
        ] {
            let mut rates = rates();
            let is_fast = |read| {
                rates.record(7, is_awaited, Instant::from_millis(read * cycle_ms)) == Pace::Fast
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
        let mut record =
            |connection, ms| rates.record(connection, Some(true), Instant::from_millis(ms));
        for _ in 0..10_000 {
            record(1, 0);
        }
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
