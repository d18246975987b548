//! Sums counters, and adds late results to a finished stage.

use crate::histogram::{self, DecodeError};
use crate::latency::Latency;
use crate::stage::{Connections, Messages, Stage};
use crate::tally::Tally;

impl Stage {
    /// Adds late results for messages due in this stage: their latencies, and the count of those never sent.
    ///
    /// # Errors
    ///
    /// If one of the stage's histograms is invalid.
    pub fn add_late(&mut self, late: &Tally) -> Result<(), DecodeError> {
        self.messages.scheduled += late.messages.scheduled;
        for (latency, values) in [
            (&mut self.latency.intended, &late.intended),
            (&mut self.latency.sent, &late.sent),
            (&mut self.latency.acknowledged, &late.acknowledged),
        ] {
            let mut sum = values.clone();
            if let Some(earlier) = latency {
                histogram::add(&mut sum, &earlier.to_histogram()?);
            }
            *latency = Latency::from_histogram(&sum);
        }
        Ok(())
    }
}

impl Connections {
    /// Adds the counters of `other`; the latencies stay as they are.
    pub fn add(&mut self, other: &Self) {
        self.attempted += other.attempted;
        self.connected += other.connected;
        self.refused += other.refused;
        self.failed += other.failed;
        self.lost += other.lost;
        self.closed += other.closed;
        self.tls_full += other.tls_full;
        self.tls_resumed += other.tls_resumed;
    }
}

impl Messages {
    /// Adds the counters of `other`.
    pub fn add(&mut self, other: &Self) {
        self.scheduled += other.scheduled;
        self.sent += other.sent;
        self.acknowledged += other.acknowledged;
        self.delivered += other.delivered;
        self.sent_bytes += other.sent_bytes;
        self.delivered_bytes += other.delivered_bytes;
        self.refused += other.refused;
        self.held += other.held;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_results_add_only_latencies_and_scheduled_messages() {
        let (mut stage, mut tally) = (Stage::default(), Tally::default());
        tally.messages.sent = 300;
        tally.intended.record_n(1_000, 300).unwrap();
        tally.fill(&mut stage);
        let mut late = Tally::default();
        late.messages.delivered = 7;
        late.messages.scheduled = 9;
        late.intended.record_n(9_000_000, 100).unwrap();
        late.acknowledged.record(5).unwrap();
        let scheduled = stage.messages.scheduled;
        stage.add_late(&late).unwrap();
        let latency = stage.latency.intended.as_ref().unwrap();
        assert_eq!((latency.count, latency.min_ns), (400, 1_000));
        assert!(latency.p50_ns < 1_010 && latency.p99_ns > 8_990_000);
        assert_eq!(stage.latency.acknowledged.as_ref().unwrap().count, 1);
        assert_eq!((stage.messages.sent, stage.messages.delivered), (300, 0));
        assert_eq!(stage.messages.scheduled, scheduled + 9);
    }
}
