//! The backoff of messages whose delivery has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use store_model::StreamRecord;
use wire_message::Instant;

use crate::settings::QueueDefinition;
use crate::streams::Requester;

/// The jitter grows with the offset and then starts again, so that neighbours are read and retried together.
const JITTER_STEPS: u32 = 1024;

/// A message first waits for all consumers, and then only for the one at which it has failed.
#[derive(Debug, Default)]
pub(super) struct Retries {
    by_offset: BTreeMap<u64, Retry>,
    timers: BTreeSet<(Instant, u64)>,
}

#[derive(Debug)]
struct Retry {
    consumer: Requester,
    others_at: Instant,
    same_at: Instant,
}

impl Retries {
    pub(super) fn len(&self) -> usize {
        self.by_offset.len()
    }

    /// The consumer that must not get a message yet.
    pub(super) fn avoided(&self, offset: u64) -> Option<Requester> {
        self.by_offset.get(&offset).map(|it| it.consumer)
    }

    /// Schedules a message that has just failed at `consumer`. `has_others` is whether other consumers could take it.
    pub(super) fn insert(
        &mut self,
        record: &StreamRecord,
        (consumer, has_others): (Requester, bool),
        settings: &QueueDefinition,
        now: Instant,
    ) {
        let delay = backoff(record, settings);
        let (others_at, same_at) = match (record.failures, has_others) {
            (1, _) => (now, now + delay),
            (_, true) => (now + delay, now + 2 * delay),
            (_, false) => (now + delay, now + delay),
        };
        self.timers
            .extend([others_at, same_at].map(|at| (at, record.offset)));
        self.by_offset.insert(
            record.offset,
            Retry {
                consumer,
                others_at,
                same_at,
            },
        );
    }

    pub(super) fn remove(&mut self, offset: u64) {
        if let Some(retry) = self.by_offset.remove(&offset) {
            self.timers.remove(&(retry.others_at, offset));
            self.timers.remove(&(retry.same_at, offset));
        }
    }

    /// Takes a message that more consumers may get from now on.
    pub(super) fn next_due(&mut self, now: Instant) -> Option<u64> {
        let (_, offset) = *self.timers.first().filter(|(at, _)| *at <= now)?;
        self.timers.pop_first();
        if self
            .by_offset
            .get(&offset)
            .is_some_and(|it| it.same_at <= now)
        {
            self.remove(offset);
        }
        Some(offset)
    }
}

/// The delay doubles from the third failure on. Jitter adds up to as much again.
fn backoff(record: &StreamRecord, settings: &QueueDefinition) -> Duration {
    let factor = 2_u32.saturating_pow(record.failures.saturating_sub(2));
    let delay = settings.retry_delay.saturating_mul(factor);
    let step = u32::try_from(record.offset % u64::from(JITTER_STEPS)).unwrap_or(0);
    delay
        .saturating_add(delay / JITTER_STEPS * step)
        .min(settings.retry_delay_max)
}
