//! The log records about discarded messages.

use core::time::Duration;
use std::collections::BTreeMap;

use shard_engine::{Discard, Discards};
use tokio::time::Instant;
use tracing::{info, warn};

/// The minimum time between two records for one reason. Discards in between are added to the next record.
const INTERVAL: Duration = Duration::from_mins(1);

/// Logs discards, with a rate limit for each reason.
#[derive(Debug, Default)]
pub(super) struct DiscardLog {
    pending: Discards,
    next_at: BTreeMap<Discard, Instant>,
}

impl DiscardLog {
    /// Adds the discards since the previous call, and writes the records that are due.
    pub(super) fn write(&mut self, new: &Discards, now: Instant) {
        for (discard, messages, holder) in self.take_due(new, now).iter() {
            let (reason, why) = (discard.name(), discard.about());
            if discard.is_loss() {
                warn!(
                    code = "messages_lost",
                    reason, messages, holder, why, "Acknowledged messages were lost"
                );
            } else {
                info!(
                    code = "messages_discarded",
                    reason, messages, holder, why, "Messages were discarded as requested"
                );
            }
        }
    }

    fn take_due(&mut self, new: &Discards, now: Instant) -> Discards {
        self.pending.add(new);
        let mut due = Discards::default();
        for (reason, count, holder) in core::mem::take(&mut self.pending).iter() {
            let next_at = self.next_at.entry(reason).or_insert(now);
            if now < *next_at {
                self.pending.record(reason, count, holder);
            } else {
                *next_at = now + INTERVAL;
                due.record(reason, count, holder);
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_limit_is_per_reason_and_loses_no_count() {
        let (mut log, start) = (DiscardLog::default(), Instant::now());
        for (second, reason, count, logged) in [
            (0, Discard::Expired, 1, 1),
            (10, Discard::Expired, 2, 0),
            (20, Discard::QueueLimit, 7, 7),
            (30, Discard::Expired, 3, 0),
            (60, Discard::Expired, 0, 5),
            (200, Discard::Expired, 0, 0),
        ] {
            let mut new = Discards::default();
            new.record(reason, count, "a");
            let due = log.take_due(&new, start + Duration::from_secs(second));
            assert_eq!(due.count(reason), logged, "at {second} s");
        }
    }
}
