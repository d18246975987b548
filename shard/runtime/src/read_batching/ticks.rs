//! Adapts the interval between reads to the rate of slow clients' messages.

use std::ops::Range;
use std::time::Duration;

use wire_message::Instant;

use crate::limits::JOINS_PER_TICK_MAX;

/// The rate is measured over this many messages, or until it is known to be too low.
const WINDOW: u32 = 128;

/// From how many messages per longest delay on the interval is which fraction of that delay.
///
/// Wake-ups cost in proportion to their frequency, and waiting in proportion to the interval and the rate. The best interval
/// therefore falls about with the square root of the rate.
const DIVISORS: [(u32, u32); 3] = [(64, 8), (12, 4), (3, 2)];

/// How long batching stays off after it has lowered the rate. The time doubles while that repeats.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(8);

/// The times at which a shard reads its slow clients.
///
/// Ticks are multiples of the interval on the shards' common clock, so that shards are awake for each other's messages.
#[derive(Debug)]
pub(crate) struct Ticks {
    delay_max: Duration,
    /// Zero while input is read at once.
    interval: Duration,
    next: Instant,
    window_start: Instant,
    messages: u32,
    /// If the last window lengthened the interval, its mean time between messages.
    gap_before: Option<Duration>,
    off_until: Instant,
    backoff: Duration,
    /// The indices below this one have joined the batch set since batching began.
    joined: usize,
}

impl Ticks {
    pub(crate) const fn new(delay_max: Duration, now: Instant) -> Self {
        Self {
            delay_max,
            interval: Duration::ZERO,
            next: now,
            window_start: now,
            messages: 0,
            gap_before: None,
            off_until: now,
            backoff: BACKOFF_MIN,
            joined: 0,
        }
    }

    /// Whether the settings allow any delay.
    pub(crate) const fn is_enabled(&self) -> bool {
        !self.delay_max.is_zero()
    }

    /// The time between ticks, or zero while input is read at once.
    pub(crate) const fn interval(&self) -> Duration {
        self.interval
    }

    /// Whether slow clients are read only at ticks.
    pub(crate) const fn is_batching(&self) -> bool {
        !self.interval.is_zero()
    }

    /// Those of the connection indices below `end` that join the batch set at this tick.
    pub(crate) fn take_joining(&mut self, end: usize) -> Range<usize> {
        let joining = self.joined..end.min(self.joined.saturating_add(JOINS_PER_TICK_MAX));
        // Later connections begin in the set.
        self.joined = if joining.end == end {
            usize::MAX
        } else {
            joining.end
        };
        joining
    }

    /// The next tick, or `None` while input is read at once.
    pub(crate) fn next_tick(&self) -> Option<Instant> {
        self.is_batching().then_some(self.next)
    }

    /// Counts a message of a slow client.
    pub(crate) const fn count_message(&mut self) {
        self.messages = self.messages.saturating_add(1);
    }

    /// Records that all waiting input was read at `now`.
    pub(crate) fn advance(&mut self, now: Instant) {
        let interval = u64::try_from(self.interval.as_nanos()).unwrap_or(u64::MAX);
        self.next = Instant::from_nanos((now.as_nanos() + 1).next_multiple_of(interval.max(1)));
    }

    /// Chooses the interval anew if a window has ended.
    pub(crate) fn adapt(&mut self, now: Instant) {
        let elapsed = now.since(self.window_start);
        if self.messages < WINDOW && elapsed <= self.delay_max * WINDOW {
            return;
        }
        core::hint::cold_path();
        if !self.is_batching() {
            self.joined = 0;
        }
        let gap = elapsed / self.messages.max(1);
        (self.window_start, self.messages) = (now, 0);
        match self.gap_before.take() {
            // The clients wait for each other, as when one program uses many connections in turn.
            Some(before) if gap > before * 3 / 2 => {
                self.off_until = now + self.backoff;
                self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
            }
            Some(_) => self.backoff = BACKOFF_MIN,
            None => {}
        }
        // With less than one message per tick, ticks would cost more wake-ups than they save.
        let interval = if now < self.off_until || gap > self.delay_max {
            Duration::ZERO
        } else {
            let step = DIVISORS
                .iter()
                .find(|(messages, _)| gap * *messages <= self.delay_max);
            self.delay_max / step.map_or(1, |(_, divisor)| *divisor)
        };
        self.gap_before = (interval > self.interval).then_some(gap);
        self.interval = interval;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY_MAX: Duration = Duration::from_millis(4);

    /// Feeds messages at a fixed rate, and returns the time of the last.
    fn run(ticks: &mut Ticks, mut now: Instant, per_second: u32) -> Instant {
        for _ in 0..per_second * 5 {
            now = now + Duration::from_secs(1) / per_second;
            ticks.count_message();
            ticks.adapt(now);
        }
        now
    }

    #[test]
    fn the_interval_follows_the_rate() {
        let (mut ticks, mut now) = (Ticks::new(DELAY_MAX, Instant::ZERO), Instant::ZERO);
        for (rate, interval_us) in [
            (100, 0),
            (500, 4000),
            (10_000, 1000),
            (100_000, 500),
            (2_000, 2000),
            (200, 0),
        ] {
            now = run(&mut ticks, now, rate);
            assert_eq!(ticks.interval.as_micros(), interval_us, "{rate}");
        }
    }

    #[test]
    fn zero_turns_it_off() {
        let mut ticks = Ticks::new(Duration::ZERO, Instant::ZERO);
        run(&mut ticks, Instant::ZERO, 5_000);
        assert_eq!(ticks.next_tick(), None);
    }

    #[test]
    fn ticks_are_aligned_and_bounded_and_end_on_an_idle_shard() {
        let start = Instant::from_nanos(123_456);
        let mut ticks = Ticks::new(DELAY_MAX, start);
        let mut now = run(&mut ticks, start, 1_000);
        let idle_since = now;
        ticks.advance(now);
        while let Some(next) = ticks.next_tick() {
            assert!(now < next && next <= now + DELAY_MAX);
            assert_eq!(next.as_nanos() % 2_000_000, 0);
            assert!(next.since(idle_since) < Duration::from_secs(1));
            now = next;
            ticks.advance(now);
            ticks.adapt(now);
        }
        assert!(now > idle_since);
    }

    #[test]
    fn lockstep_over_many_connections_keeps_its_rate() {
        for round_trip_us in [50, 200, 1_000, 2_000] {
            let (mut ticks, mut now) = (Ticks::new(DELAY_MAX, Instant::ZERO), Instant::ZERO);
            for _ in 0..60_000_000 / round_trip_us {
                now = now + Duration::from_micros(round_trip_us);
                now = ticks.next_tick().map_or(now, |it| it.max(now));
                ticks.count_message();
                ticks.advance(now);
                ticks.adapt(now);
            }
            assert!(now < Instant::from_secs(66), "{round_trip_us}: {now:?}");
        }
    }
}
