//! A meter for the current, average and peak rate of events.

/// The length of the sliding window.
const SECONDS: u64 = 300;
const SLOTS: usize = 300;

/// A ring buffer of event counts, one per second.
#[derive(Debug)]
pub(super) struct RateMeter {
    counts: [u32; SLOTS],
    /// The current second.
    now: u64,
    highest: u32,
}

/// Rates in events per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    /// The rate in the last complete second.
    pub last: u32,
    /// The average over five minutes.
    pub last_five_minutes: f64,
    /// The peak rate.
    pub highest: u32,
}

impl Default for RateMeter {
    fn default() -> Self {
        Self {
            counts: [0; SLOTS],
            now: 0,
            highest: 0,
        }
    }
}

impl RateMeter {
    /// Counts one event. A `second` in the past is treated as the current one.
    pub(super) fn record(&mut self, second: u64) {
        self.advance(second);
        let count = self.count(self.now);
        *count = count.saturating_add(1);
        self.highest = self.highest.max(*self.count(self.now));
    }

    pub(super) fn rates(&mut self, second: u64) -> Rates {
        self.advance(second);
        let sum: u64 = self.counts.iter().copied().map(u64::from).sum();
        #[expect(clippy::cast_precision_loss, reason = "the sum stays below 2^52")]
        let last_five_minutes = sum as f64 / SECONDS as f64;
        Rates {
            last: *self.count(self.now % SECONDS + SECONDS - 1),
            last_five_minutes,
            highest: self.highest,
        }
    }

    fn count(&mut self, second: u64) -> &mut u32 {
        let index = usize::try_from(second % SECONDS).unwrap_or_default();
        &mut self.counts[index]
    }

    fn advance(&mut self, second: u64) {
        // After a long gap, clearing one full window is enough.
        self.now = self.now.max(second.saturating_sub(SECONDS));
        while self.now < second {
            self.now += 1;
            *self.count(self.now) = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_meter_reports_current_average_and_peak_rates() {
        let mut meter = RateMeter::default();
        for (second, times) in [(0, 1), (10, 6), (11, 2)] {
            (0..times).for_each(|_| meter.record(second));
        }
        for (second, last, sum) in [
            (11, 6, 9.0),
            (12, 2, 9.0),
            (13, 0, 9.0),
            (305, 0, 8.0),
            (311, 0, 0.0),
            (u64::MAX, 0, 0.0),
        ] {
            let expected = Rates {
                last,
                last_five_minutes: sum / 300.0,
                highest: 6,
            };
            assert_eq!(meter.rates(second), expected, "{second}");
        }
        meter.record(7);
        assert_eq!(meter.rates(0).highest, 6, "time does not go back");
    }
}
