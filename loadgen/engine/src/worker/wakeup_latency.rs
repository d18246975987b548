//! Estimates wakeup latency, so that sleeps can be shortened by it.

use std::time::Duration;

use wire_message::Instant;

use crate::limits::WAKEUP_LATENCY_MAX;

/// Smoothing divisor for increases. Wakeup latency is nearly constant, so spikes are mostly CPU
/// contention.
const SMOOTHING: u32 = 64;

/// The estimated wakeup latency.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WakeupLatency(Duration);

impl WakeupLatency {
    pub(super) fn estimate(self) -> Duration {
        self.0
    }

    /// Updates the estimate from a sleep that was due to end at `end`. Early wakeups are ignored.
    pub(super) fn update(&mut self, end: Instant, now: Instant) {
        if now < end {
            return;
        }
        let over = now.since(end).min(WAKEUP_LATENCY_MAX);
        if over < self.0 {
            self.0 = over;
        } else {
            self.0 += over.saturating_sub(self.0) / SMOOTHING;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_converges_and_ignores_outliers() {
        let mut wakeup_latency = WakeupLatency::default();
        let end = Instant::from_secs(1);
        let micros = Duration::from_micros;
        for _ in 0..1000 {
            wakeup_latency.update(end, end + micros(20));
        }
        let learnt = wakeup_latency.estimate();
        assert!((micros(19)..=micros(20)).contains(&learnt), "{learnt:?}");
        wakeup_latency.update(end, end + micros(9000));
        assert!(wakeup_latency.estimate() < micros(21));
        wakeup_latency.update(end, end - micros(500));
        assert!(wakeup_latency.estimate() >= learnt);
        wakeup_latency.update(end, end + micros(7));
        assert_eq!(wakeup_latency.estimate(), micros(7));
    }
}
