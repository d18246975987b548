//! A lane sends one batch at a time, which keeps the entries of each key in order.

use core::cell::RefCell;
use core::ops::Range;
use core::time::Duration;
use std::sync::Arc;
use std::time::SystemTime;

use futures_util::future::join_all;
use shard_rules::{Environment, Scratch};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout, timeout_at};

use super::action::Producer;
use super::backoff::{Backoff, timed_out};
use super::metrics::Counters;
use crate::contract::Failure;
use crate::kind::{AnyConnection, AnyItems};
use crate::plan::Fallback;
use crate::{Entry, Outcome};

thread_local! {
    /// Templates use no randomness, so the seed does not matter.
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch::new([1; 32]));
}

pub(super) struct Lane {
    producer: Arc<Producer>,
    index: usize,
}

/// Rendered entries, and what remains to be done with them.
struct Batch {
    entries: Vec<Entry>,
    /// One item per entry.
    items: Box<AnyItems>,
    retried: Vec<bool>,
    /// The ranges that are still to be sent, the next one last.
    unsent: Vec<Range<usize>>,
}

/// How an entry ends.
#[derive(Clone, Copy)]
enum End<'a> {
    Confirmed,
    Failed(&'a str),
    Expired,
}

impl Lane {
    pub(super) const fn new(producer: Arc<Producer>, index: usize) -> Self {
        Self { producer, index }
    }

    pub(super) async fn run(self, mut queue: UnboundedReceiver<Entry>) {
        let limits = self.producer.plan.batching;
        let mut held = None;
        loop {
            let first = match held.take() {
                Some(entry) => Some(entry),
                None => queue.recv().await,
            };
            let Some(first) = first else { return };
            let deadline = Instant::now() + limits.time;
            let mut bytes = first.output.len();
            let mut entries = vec![first];
            while entries.len() < limits.size && bytes < limits.bytes {
                let next = match queue.try_recv() {
                    Ok(entry) => Some(entry),
                    Err(_) if limits.time.is_zero() => None,
                    Err(_) => timeout_at(deadline, queue.recv()).await.ok().flatten(),
                };
                let Some(entry) = next else { break };
                bytes += entry.output.len();
                if bytes > limits.bytes {
                    held = Some(entry);
                } else {
                    entries.push(entry);
                }
            }
            let batch = self.render(entries).await;
            self.deliver(batch).await;
        }
    }

    async fn render(&self, mut entries: Vec<Entry>) -> Batch {
        let action = &self.producer.plan.action;
        let (mut items, mut failed) = (action.no_items(), Vec::new());
        SCRATCH.with_borrow_mut(|scratch| {
            let environment = Environment::default();
            entries.retain(|entry| {
                let output = scratch.restore(&entry.output, &environment);
                let output = output.map_err(|error| error.to_string());
                let pushed = output.and_then(|output| action.push(&mut *items, &output, entry));
                let noted = pushed.map_err(|reason| failed.push((entry.clone(), reason)));
                noted.is_ok()
            });
        });
        for (entry, reason) in failed {
            self.finish(&[entry], &[false], End::Failed(&reason)).await;
        }
        Batch {
            retried: vec![false; entries.len()],
            unsent: core::iter::once(0..entries.len()).collect(),
            entries,
            items,
        }
    }

    /// Returns when every entry of `batch` is finished.
    async fn deliver(&self, mut batch: Batch) {
        let producer = &*self.producer;
        let mut backoff = Backoff::new(producer.plan.header.health);
        while let Some(mut range) = batch.unsent.pop() {
            let expired = batch.entries[range.clone()].iter();
            let expired = expired
                .take_while(|it| self.time_left(it).is_zero())
                .count();
            let expired = range.start..range.start + expired;
            range.start = expired.end;
            self.finish_range(&batch, expired, End::Expired).await;
            if range.is_empty() {
                continue;
            }
            let time_left = self.time_left(&batch.entries[range.start]);
            let Ok(connection) = timeout(time_left, producer.line.connection()).await else {
                batch.unsent.push(range);
                continue;
            };
            let result = self.request(&connection, &batch, range.clone()).await;
            drop(connection);
            if let Some(reason) = self.settle(&mut batch, range, result).await {
                producer.set_retrying(Some(self.index), Some(&reason));
                producer.line.suspect();
                backoff.pause().await;
            }
        }
        producer.set_retrying(Some(self.index), None);
    }

    async fn request(
        &self,
        connection: &AnyConnection,
        batch: &Batch,
        range: Range<usize>,
    ) -> Result<(), Failure> {
        let Producer { plan, counters, .. } = &*self.producer;
        let limit = plan.options.request_timeout.0;
        let limit = limit.min(plan.options.request_ttl.0.unwrap_or(limit));
        let _inflight = Inflight::new(counters, range.len());
        let request = plan.action.request(connection, &*batch.items, range);
        let result = timeout(limit, request).await;
        result.unwrap_or_else(|_| Err(Failure::Retry(timed_out(limit))))
    }

    /// Acts on the result of a request. Returns the reason if something must be retried.
    async fn settle(
        &self,
        batch: &mut Batch,
        range: Range<usize>,
        result: Result<(), Failure>,
    ) -> Option<String> {
        let runs = match result {
            Err(Failure::Rejected(_)) if range.len() > 1 => {
                let middle = range.start + range.len() / 2;
                batch
                    .unsent
                    .extend([middle..range.end, range.start..middle]);
                return None;
            }
            Err(Failure::Each(results)) if results.len() == range.len() => {
                let mut end = range.start;
                let runs = results.chunk_by(PartialEq::eq).map(|run| {
                    end += run.len();
                    (end - run.len()..end, run[0].clone())
                });
                runs.collect()
            }
            result => vec![(range, result)],
        };
        let (mut again, mut cause) = (Vec::new(), None);
        for (range, result) in runs {
            match result {
                Ok(()) => self.finish_range(batch, range, End::Confirmed).await,
                Err(Failure::Rejected(reason)) => {
                    self.finish_range(batch, range, End::Failed(&reason)).await;
                }
                Err(Failure::Retry(reason)) => {
                    cause.get_or_insert(reason);
                    again.push(range);
                }
                Err(Failure::Each(_)) => {
                    cause = Some("the response does not match the request".to_owned());
                    again.push(range);
                }
            }
        }
        for range in again.into_iter().rev() {
            let retried = &mut batch.retried[range.clone()];
            let first = retried.iter().filter(|&&before| !before).count() as u64;
            retried.fill(true);
            self.producer.counters.update(|it| it.retried += first);
            batch.unsent.push(range);
        }
        cause
    }

    async fn finish_range(&self, batch: &Batch, range: Range<usize>, end: End<'_>) {
        if !range.is_empty() {
            let (entries, retried) = (&batch.entries[range.clone()], &batch.retried[range]);
            self.finish(entries, retried, end).await;
        }
    }

    /// Runs the fallback actions if needed, and then counts and releases `entries`.
    async fn finish(&self, entries: &[Entry], retried: &[bool], end: End<'_>) {
        let producer = &*self.producer;
        let (outcome, reason) = match end {
            End::Confirmed => (Outcome::Success, None),
            End::Failed(reason) => (Outcome::Failed, Some(reason)),
            End::Expired => (Outcome::Failed, Some("`request_ttl` has passed")),
        };
        if let Some(reason) = reason {
            producer.log_failure(reason);
            for fallback in &producer.plan.fallbacks {
                for chunk in entries.chunks(256) {
                    join_all(chunk.iter().map(|entry| self.fall_back(fallback, entry))).await;
                }
            }
        }
        for entry in entries.iter().filter(|entry| !entry.rule.is_empty()) {
            producer.host.finished(&entry.rule, outcome);
        }
        let count = entries.len() as u64;
        let retried = retried.iter().filter(|&&retried| retried).count() as u64;
        producer.counters.update(|metrics| {
            let (total, of_retried) = match end {
                End::Confirmed => (&mut metrics.success, &mut metrics.retried_success),
                End::Failed(_) => (&mut metrics.failed, &mut metrics.retried_failed),
                End::Expired => (&mut metrics.dropped_expired, &mut metrics.retried_failed),
            };
            *total += count;
            *of_retried += retried;
            producer.window.finish(entries);
        });
    }

    /// Tries once: a fallback action that is full or disabled must not block this action.
    async fn fall_back(&self, fallback: &Fallback, entry: &Entry) {
        let Producer { host, counters, .. } = &*self.producer;
        let result = match fallback {
            Fallback::Republish(republish) => host.republish(republish, entry).await,
            Fallback::Reference(action) => {
                // The rule has its outcome, and the other action's `request_ttl` starts now.
                let entry = Entry {
                    rule: "".into(),
                    created_ms: now_ms(),
                    ..entry.clone()
                };
                host.append(action, &entry).await
            }
        };
        counters.update(|metrics| match result {
            Ok(()) => metrics.fallback_success += 1,
            Err(_) => metrics.fallback_failed += 1,
        });
    }

    /// The time until `entry` expires.
    fn time_left(&self, entry: &Entry) -> Duration {
        let lifetime = self.producer.plan.options.request_ttl.0;
        lifetime.map_or(Duration::MAX, |lifetime| {
            let age = now_ms().saturating_sub(entry.created_ms);
            lifetime.saturating_sub(Duration::from_millis(age))
        })
    }
}

/// Counts entries as in flight until it is dropped.
struct Inflight<'a>(&'a Counters, u64);

impl<'a> Inflight<'a> {
    fn new(counters: &'a Counters, count: usize) -> Self {
        counters.update(|metrics| metrics.inflight += count as u64);
        Self(counters, count as u64)
    }
}

impl Drop for Inflight<'_> {
    fn drop(&mut self) {
        self.0.update(|metrics| metrics.inflight -= self.1);
    }
}

/// The Unix time in milliseconds.
pub(crate) fn now_ms() -> u64 {
    let elapsed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    elapsed.as_millis().try_into().unwrap_or(u64::MAX)
}
