//! Decides how long an action waits between two reads of its buffer, so that many clients' messages share a wake-up.

use core::time::Duration;

/// The load of one period decides the wait in the next.
const PERIOD: Duration = Duration::from_millis(100);

/// How many messages a wait should collect. More would save next to nothing.
const BATCH: u32 = 32;

/// Messages in a period from which the wait would be shorter than a timer's millisecond. Full: there is no wait.
const KEYS_MAX: usize = 100 * BATCH as usize;

/// The recent load of an action. It reads no clock.
#[derive(Debug)]
pub(super) struct Linger {
    max: Duration,
    wait: Duration,
    /// The start of the period.
    since: Duration,
    /// The client of each message since then.
    keys: Vec<u64>,
}

impl Linger {
    pub(super) const fn new(max: Duration, now: Duration) -> Self {
        Self {
            max,
            wait: Duration::ZERO,
            since: now,
            keys: Vec::new(),
        }
    }

    /// Takes the keys of the messages that were read, and returns the wait before the next read.
    pub(super) fn after_read(
        &mut self,
        keys: impl ExactSizeIterator<Item = u64>,
        now: Duration,
    ) -> Duration {
        if self.max.is_zero() {
            return Duration::ZERO;
        }
        let is_backlog = keys.len() > 2 * BATCH as usize;
        let room = KEYS_MAX - self.keys.len();
        self.keys.extend(keys.take(room));
        let elapsed = now.saturating_sub(self.since);
        if elapsed >= PERIOD {
            self.wait = self.useful_wait(elapsed).unwrap_or_default();
            self.since = now;
            self.keys.clear();
        }
        if is_backlog {
            Duration::ZERO
        } else {
            self.wait
        }
    }

    fn useful_wait(&mut self, elapsed: Duration) -> Option<Duration> {
        let count = Some(self.keys.len()).filter(|it| *it < KEYS_MAX)?;
        let gap = elapsed.checked_div(count.try_into().ok()?)?;
        self.keys.sort_unstable();
        self.keys.dedup();
        // Clients that send several messages in a period may be waiting for the result of each.
        let are_independent = self.keys.len() * 2 > count;
        (are_independent && gap <= self.max).then(|| self.max.min(gap * BATCH))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: Duration = Duration::from_millis(5);
    const SECOND: Duration = Duration::from_secs(1);

    /// The state and the longest wait after a second in which `clients` take turns to send `rate` messages.
    fn run(clients: u32, rate: u32) -> (Linger, Duration) {
        let mut linger = Linger::new(MAX, Duration::ZERO);
        let read =
            |it: u32| linger.after_read([u64::from(it % clients)].into_iter(), SECOND * it / rate);
        let longest = (1..=rate).map(read).max().unwrap();
        (linger, longest)
    }

    #[test]
    fn the_wait_shrinks_as_the_rate_grows() {
        assert_eq!(run(9000, 1000).1, MAX);
        assert_eq!(run(9000, 16_000).1, Duration::from_millis(2));
        assert_eq!(run(9000, 40_000).1, Duration::ZERO);
    }

    #[test]
    fn rare_messages_and_clients_in_lockstep_do_not_wait() {
        for (clients, rate) in [(9000, 100), (1, 1000), (50, 5000)] {
            assert_eq!(run(clients, rate).1, Duration::ZERO, "{clients} {rate}");
        }
    }

    #[test]
    fn a_backlog_or_a_silence_ends_the_wait() {
        let (mut linger, _) = run(9000, 1000);
        assert!(
            linger
                .after_read((0..100_u32).map(u64::from), SECOND)
                .is_zero()
        );
        assert_eq!(linger.after_read([1].into_iter(), SECOND), MAX);
        assert!(linger.after_read([1].into_iter(), SECOND * 2).is_zero());
    }
}
