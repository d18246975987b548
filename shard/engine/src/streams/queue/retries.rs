//! The backoff of messages whose delivery has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use store_model::StreamRecord;
use wire_message::Instant;

use crate::settings::QueueDefinition;
use crate::streams::Requester;
use crate::streams::limits::HEARTBEAT;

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
    /// For the last attempt: another consumer that could take it, and the interval at which to check that it still can.
    fallback: Option<(Requester, Duration)>,
}

impl Retries {
    pub(super) fn len(&self) -> usize {
        self.by_offset.len()
    }

    /// The consumer that must not get a message yet.
    pub(super) fn avoided(&self, offset: u64) -> Option<Requester> {
        self.by_offset.get(&offset).map(|it| it.consumer)
    }

    /// Schedules a message that has just failed at `consumer`. `other` is another consumer that could take it.
    pub(super) fn insert(
        &mut self,
        record: &StreamRecord,
        (consumer, other): (Requester, Option<Requester>),
        settings: &QueueDefinition,
        now: Instant,
    ) {
        let delay = backoff(record, settings);
        let (others_at, same_at) = match (record.failures, other.is_some()) {
            (1, _) => (now, now + delay),
            (_, true) => (now + delay, now + 2 * delay),
            (_, false) => (now + delay, now + delay),
        };
        let is_last = record.failures.saturating_add(1) == settings.deliveries_max;
        self.timers
            .extend([others_at, same_at].map(|at| (at, record.offset)));
        self.by_offset.insert(
            record.offset,
            Retry {
                consumer,
                others_at,
                same_at,
                fallback: other
                    .filter(|_| is_last)
                    .map(|it| (it, delay.max(HEARTBEAT))),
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
    ///
    /// The last attempt waits for a busy consumer, so that one which refuses everything cannot exhaust the backlog.
    pub(super) fn next_due(
        &mut self,
        now: Instant,
        is_responsive: impl Fn(Requester) -> bool,
    ) -> Option<u64> {
        let (_, offset) = *self.timers.first().filter(|(at, _)| *at <= now)?;
        self.timers.pop_first();
        if let Some(retry) = self
            .by_offset
            .get_mut(&offset)
            .filter(|it| it.same_at <= now)
        {
            if let Some((_, interval)) = retry.fallback.filter(|it| is_responsive(it.0)) {
                self.timers.remove(&(retry.same_at, offset));
                retry.same_at = now + interval;
                self.timers.insert((retry.same_at, offset));
            } else {
                self.remove(offset);
            }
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
