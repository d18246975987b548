//! How often something happens: now, lately, and at the most.

/// Seconds that are remembered.
const SECONDS: u64 = 300;
const PLACES: usize = 300;

/// How often something has happened in each of the last seconds.
#[derive(Debug)]
pub(super) struct RateMeter {
    counts: [u32; PLACES],
    /// The second that is under way.
    now: u64,
    highest: u32,
}

/// How often something happens in a second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    /// In the last one.
    pub last: u32,
    /// On average over five minutes.
    pub last_five_minutes: f64,
    /// In the one with the most.
    pub highest: u32,
}

impl Default for RateMeter {
    fn default() -> Self {
        Self {
            counts: [0; PLACES],
            now: 0,
            highest: 0,
        }
    }
}

impl RateMeter {
    /// Counts once more. Seconds never go back; one that does counts for the last.
    pub(super) fn note(&mut self, second: u64) {
        self.go_on(second);
        let count = self.count(self.now);
        *count = count.saturating_add(1);
        self.highest = self.highest.max(*self.count(self.now));
    }

    pub(super) fn rates(&mut self, second: u64) -> Rates {
        self.go_on(second);
        let sum: u64 = self.counts.iter().copied().map(u64::from).sum();
        #[expect(clippy::cast_precision_loss, reason = "five minutes are no 2^52")]
        let last_five_minutes = sum as f64 / SECONDS as f64;
        Rates {
            last: *self.count(self.now % SECONDS + SECONDS - 1),
            last_five_minutes,
            highest: self.highest,
        }
    }

    fn count(&mut self, second: u64) -> &mut u32 {
        let place = usize::try_from(second % SECONDS).unwrap_or_default();
        &mut self.counts[place]
    }

    fn go_on(&mut self, second: u64) {
        // Whatever lies further back is forgotten by then.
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
    fn rates_are_those_of_the_last_second_of_five_minutes_and_of_the_best() {
        let mut meter = RateMeter::default();
        for (second, times) in [(0, 1), (10, 6), (11, 2)] {
            (0..times).for_each(|_| meter.note(second));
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
        meter.note(7);
        assert_eq!(meter.rates(0).highest, 6, "time does not go back");
    }
}
