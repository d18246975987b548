//! The log records about discarded messages.

use core::time::Duration;
use std::collections::BTreeMap;

use shard_engine::{Discard, Discards};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::shards::Snapshot;

/// The minimum time between two records for one reason. Discards in between are added to the next record.
const INTERVAL: Duration = Duration::from_mins(1);

/// Logs discards, with a rate limit for each reason.
#[derive(Debug, Default)]
pub(crate) struct DiscardLog {
    /// What each shard, and the control plane, had counted at the previous call.
    seen: BTreeMap<Option<usize>, Discards>,
    pending: Discards,
    next_at: BTreeMap<Discard, Instant>,
}

impl DiscardLog {
    /// Adds the discards since the previous call, and writes the records that are due.
    pub(super) fn write(&mut self, snapshot: &Snapshot) {
        let shards = snapshot.latest_reports();
        let shards = shards.map(|(number, it)| (Some(number), &it.counters.discards));
        let mut new = Discards::default();
        for (source, total) in shards.chain([(None, &snapshot.discards)]) {
            let seen = self.seen.entry(source).or_default();
            let before = seen.clone();
            new.add_since(total, &before);
            seen.add_since(total, &before);
        }
        for (discard, messages, holder) in self.take_due(&new, Instant::now()).iter() {
            let (reason, why) = (discard.name(), discard.about());
            // Some discards, such as those of a restore, have no single holder.
            let holder = (!holder.is_empty()).then_some(holder);
            if discard.is_loss() {
                warn!(
                    code = "messages_lost",
                    reason, messages, holder, why, "Acknowledged messages were lost"
                );
            } else {
                info!(
                    code = "messages_discarded",
                    reason, messages, holder, why, "Messages were discarded on request"
                );
            }
        }
    }

    /// Like [`Self::write`], without the rate limit.
    pub(crate) fn flush(&mut self, snapshot: &Snapshot) {
        self.next_at.clear();
        self.write(snapshot);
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
