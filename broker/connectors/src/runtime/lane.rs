//! A lane sends one batch at a time, which keeps the entries of each key in order.
//!
//! Its [`Schedule`] makes the decisions.

use core::cell::RefCell;
use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use shard_rules::{Environment, Scratch};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::action::Producer;
use super::backoff::{pause_max, timed_out};
use super::detector::SentRequest;
use super::lock;
use super::metrics::Counters;
use super::schedule::{Schedule, Step, Verdict};
use crate::contract::Failure;
use crate::kind::{AnyConnection, AnyItems};
use crate::{Entry, Rejection};

thread_local! {
    /// Templates use no randomness, so the seed does not matter.
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch::new([1; 32]));
}

pub(super) struct Lane {
    producer: Arc<Producer>,
    index: usize,
    queue: UnboundedReceiver<Entry>,
    /// An entry from the queue that begins the next batch.
    held: Option<Entry>,
    schedule: Schedule,
    /// From the oldest batch with an unfinished entry on. The window bounds them.
    batches: VecDeque<Batch>,
    /// The connection of the last step, and how often connecting had failed by then.
    connection: Option<(Weak<dyn core::any::Any + Send + Sync>, u64)>,
    is_retrying: bool,
}

/// Rendered entries.
struct Batch {
    /// The schedule's number of the first entry.
    first: usize,
    entries: Vec<Entry>,
    /// One item per entry.
    items: Box<AnyItems>,
    retried: Vec<bool>,
}

impl Batch {
    /// The indexes of the entries with these numbers.
    const fn indexes(&self, numbers: &Range<usize>) -> Range<usize> {
        numbers.start - self.first..numbers.end - self.first
    }

    const fn end(&self) -> usize {
        self.first + self.entries.len()
    }

    fn count_retried(&self, indexes: Range<usize>) -> u64 {
        self.retried[indexes].iter().filter(|&&it| it).count() as u64
    }
}

impl Lane {
    pub(super) fn new(
        producer: Arc<Producer>,
        index: usize,
        queue: UnboundedReceiver<Entry>,
    ) -> Self {
        let plan = &producer.plan;
        Self {
            schedule: Schedule::new(plan.batching.size, pause_max(plan.header.health)),
            producer,
            index,
            queue,
            held: None,
            batches: VecDeque::new(),
            connection: None,
            is_retrying: false,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let Some(head) = self.schedule.head() else {
                self.batches.clear();
                self.set_retrying(None);
                if self.take(self.producer.plan.batching.time).await.is_none() {
                    return;
                }
                continue;
            };
            while self.batches[0].end() <= head.start {
                self.batches.pop_front();
            }
            let batch = &self.batches[0];
            let Range { start, end } = batch.indexes(&head);
            let entries = &batch.entries[start..end];
            let expired = entries.iter().take_while(|it| self.time_left(it).is_zero());
            let expired = expired.count();
            if expired > 0 {
                let retried = batch.count_retried(start..start + expired);
                self.producer.expire(&entries[..expired], retried).await;
                self.schedule.expire(expired);
                continue;
            }
            let time_left = self.time_left(&entries[0]);
            let connection = timeout(time_left, self.producer.slot.connection()).await;
            if let Ok(connection) = connection {
                self.step(connection).await;
            }
        }
    }

    async fn step(&mut self, connection: AnyConnection) {
        let current = (
            Arc::downgrade(&connection),
            self.producer.slot.failed_connects(),
        );
        match self.connection.replace(current.clone()) {
            Some((_, failed)) if failed != current.1 => self.schedule.outage(),
            Some((previous, _)) if !previous.ptr_eq(&current.0) => self.schedule.reconnected(),
            Some(_) | None => {}
        }
        let has_more = self.held.is_some() || !self.queue.is_empty();
        let now = self.producer.started.elapsed();
        let step = self
            .schedule
            .next(has_more, &lock(&self.producer.detector), now);
        match step {
            Step::Send(numbers) => self.send(connection, numbers).await,
            Step::ProbeAhead => self.probe_ahead(&connection).await,
            Step::Take => _ = self.take(Duration::ZERO).await,
            Step::Await(time) => {
                drop(connection);
                self.held = timeout(time, self.queue.recv()).await.ok().flatten();
            }
            Step::Pause(time, reason) => {
                drop(connection);
                self.set_retrying(Some(&reason));
                sleep(time).await;
            }
        }
    }

    /// Takes a batch from the queue, which may wait `time` to fill. `None` if the queue is closed.
    async fn take(&mut self, time: Duration) -> Option<()> {
        let (size, bytes_max) = (
            self.schedule.batch_size(),
            self.producer.plan.batching.bytes,
        );
        let first = match self.held.take() {
            Some(entry) => entry,
            None => self.queue.recv().await?,
        };
        let deadline = Instant::now() + time;
        let mut bytes = first.output.len();
        let mut entries = vec![first];
        while entries.len() < size && bytes < bytes_max {
            let next = match self.queue.try_recv() {
                Ok(entry) => Some(entry),
                Err(_) if time.is_zero() => None,
                Err(_) => timeout_at(deadline, self.queue.recv()).await.ok().flatten(),
            };
            let Some(entry) = next else { break };
            bytes += entry.output.len();
            if bytes > bytes_max {
                self.held = Some(entry);
            } else {
                entries.push(entry);
            }
        }
        let (batch, failed) = self.render(entries);
        self.producer.reject(failed, 0).await;
        if !batch.entries.is_empty() {
            self.schedule.push(batch.first..batch.end());
            self.batches.push_back(batch);
        }
        Some(())
    }

    /// The next batch, and the entries that could not be rendered.
    fn render(&self, mut entries: Vec<Entry>) -> (Batch, Vec<Rejection>) {
        let action = &self.producer.plan.action;
        let (mut items, mut failed) = (action.no_items(), Vec::new());
        SCRATCH.with_borrow_mut(|scratch| {
            let environment = Environment::default();
            entries.retain(|entry| {
                let output = scratch.restore(&entry.output, &environment);
                let output = output.map_err(|error| error.to_string());
                let pushed = output.and_then(|output| action.push(&mut *items, &output, entry));
                let Err(reason) = pushed else { return true };
                let entry = entry.clone();
                failed.push(Rejection { entry, reason });
                false
            });
        });
        let batch = Batch {
            first: self.batches.back().map_or(0, Batch::end),
            retried: vec![false; entries.len()],
            entries,
            items,
        };
        (batch, failed)
    }

    async fn send(&mut self, connection: AnyConnection, numbers: Range<usize>) {
        let at = self.batches.partition_point(|it| it.end() <= numbers.start);
        let (sent_request, result) = {
            let _inflight = Inflight::new(&self.producer.counters, numbers.len());
            let batch = &self.batches[at];
            self.request(&connection, batch, batch.indexes(&numbers))
                .await
        };
        drop(connection);
        let (producer, batch) = (&*self.producer, &mut self.batches[at]);
        let (sent, now) = ((numbers, sent_request), producer.started.elapsed());
        let verdicts = self
            .schedule
            .settle(sent, result, &mut lock(&producer.detector), now);
        let (mut rejections, mut rejected_retried, mut is_confirmed) = (Vec::new(), 0, false);
        for (numbers, verdict) in verdicts {
            let indexes = batch.indexes(&numbers);
            let retried = batch.count_retried(indexes.clone());
            let entries = &batch.entries[indexes.clone()];
            match verdict {
                Verdict::Confirmed => {
                    producer.confirm(entries, retried);
                    is_confirmed = true;
                }
                Verdict::Rejected(reason) => {
                    let entry = entries[0].clone();
                    rejections.push(Rejection { entry, reason });
                    rejected_retried += retried;
                }
                Verdict::Retried => {
                    let first = entries.len() as u64 - retried;
                    producer.counters.update(|it| it.retried += first);
                    batch.retried[indexes].fill(true);
                    producer.slot.request_check();
                }
            }
        }
        let has_progress = is_confirmed || !rejections.is_empty();
        producer.reject(rejections, rejected_retried).await;
        if has_progress {
            self.set_retrying(None);
        }
    }

    /// Sends an entry from beyond the window, only to see whether the target takes it.
    async fn probe_ahead(&mut self, connection: &AnyConnection) {
        let interval = pause_max(self.producer.plan.header.health);
        let entry = self.producer.window.probe_ahead(interval).await;
        let (batch, _) = self.render(entry.into_iter().collect());
        if batch.entries.is_empty() {
            return;
        }
        let (sent_request, result) = self.request(connection, &batch, 0..1).await;
        if result.is_ok() || result == Err(Failure::Each(vec![Ok(())])) {
            lock(&self.producer.detector).confirm(
                sent_request,
                None,
                self.producer.started.elapsed(),
            );
            self.schedule.probe_succeeded();
        }
    }

    async fn request(
        &self,
        connection: &AnyConnection,
        batch: &Batch,
        indexes: Range<usize>,
    ) -> (SentRequest, Result<(), Failure>) {
        let plan = &self.producer.plan;
        let limit = plan.options.request_timeout.0;
        let limit = limit.min(plan.options.request_ttl.0.unwrap_or(limit));
        let sent_request = lock(&self.producer.detector).begin();
        let request = plan.action.request(connection, &*batch.items, indexes);
        let result = timeout(limit, request).await;
        let result = result.unwrap_or_else(|_| Err(Failure::Retry(timed_out(limit))));
        (sent_request, result)
    }

    fn set_retrying(&mut self, reason: Option<&str>) {
        if core::mem::replace(&mut self.is_retrying, reason.is_some()) || reason.is_some() {
            self.producer.set_retrying(Some(self.index), reason);
        }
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
