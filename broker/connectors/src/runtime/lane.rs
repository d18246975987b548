//! A lane sends the messages of some clients, each client's in one request at a time. Its [`Schedule`] makes the decisions.

use core::cell::RefCell;
use core::mem::{replace, take};
use core::time::Duration;
use std::sync::Mutex;
use std::time::SystemTime;

use shard_rules::{Environment, Scratch};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::action::Producer;
use super::backoff::pause_max;
use super::lock;
use super::metrics::Counters;
use super::schedule::{Request, Schedule, Sender, Step, Verdict};
use super::window::Message;
use crate::contract::Failure;
use crate::kind::{AnyConnection, AnyItems};
use crate::plan::ActionPlan;
use crate::{Entry, Rejection};

/// Bytes of consecutive poison messages that share one write to the dead-letter queue.
const REJECTED_BYTES: usize = 16 << 10;

thread_local! {
    /// Templates use no randomness, so the seed does not matter.
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch::new([1; 32]));
}

/// What the two senders of a lane share.
pub(super) struct Lane {
    schedule: Mutex<Schedule>,
    /// Indexed by [`Sender`].
    changed: [Notify; 2],
}

impl Lane {
    pub(super) fn new(plan: &ActionPlan) -> Self {
        Self {
            schedule: Mutex::new(empty_schedule(plan)),
            changed: Default::default(),
        }
    }

    /// Drops all messages. It must not be running.
    pub(super) fn reset(&self, plan: &ActionPlan) {
        *lock(&self.schedule) = empty_schedule(plan);
    }

    pub(super) fn extend(&self, messages: Vec<Message>) {
        let mut schedule = lock(&self.schedule);
        for message in messages {
            schedule.push(message);
        }
        self.changed[Sender::Regular as usize].notify_one();
    }

    /// The last error, while messages wait for a retry.
    pub(super) fn problem(&self) -> Option<String> {
        lock(&self.schedule).problem().map(str::to_owned)
    }

    /// Runs until it is aborted.
    pub(super) async fn run(&self, producer: &Producer) {
        let driver = |sender| Driver {
            producer,
            lane: self,
            sender,
            failed_connects: producer.slot.failed_connects(),
            rejected: Rejected::default(),
        };
        tokio::join!(
            driver(Sender::Regular).run(),
            driver(Sender::Deferred).run()
        );
    }
}

fn empty_schedule(plan: &ActionPlan) -> Schedule {
    Schedule::new(plan.batching, pause_max(plan.header.health))
}

/// Does the I/O of one sender.
struct Driver<'a> {
    producer: &'a Producer,
    lane: &'a Lane,
    sender: Sender,
    /// How often connecting had failed before the last request.
    failed_connects: u64,
    rejected: Rejected,
}

/// Entries that have failed for good, and are not yet passed on.
#[derive(Default)]
struct Rejected {
    rejections: Vec<Rejection>,
    bytes: usize,
    retried: u64,
}

impl Rejected {
    fn push(&mut self, entry: Entry, reason: String, is_retried: bool) {
        self.bytes += entry.output.len() + reason.len();
        self.retried += u64::from(is_retried);
        self.rejections.push(Rejection { entry, reason });
    }
}

impl Driver<'_> {
    async fn run(mut self) {
        let producer = self.producer;
        loop {
            let step = lock(&self.lane.schedule).next(
                self.sender,
                &lock(&producer.detector),
                producer.started.elapsed(),
            );
            let is_repeat = matches!(&step, Step::Send(request) if request.is_repeat());
            if !is_repeat || self.rejected.bytes >= REJECTED_BYTES {
                self.pass_on_rejected().await;
            }
            producer.window.wake_reader();
            match step {
                Step::Send(request) => self.serve(request).await,
                Step::Wait(until) => {
                    let changed = self.lane.changed[self.sender as usize].notified();
                    match until.map(|it| it.saturating_sub(producer.started.elapsed())) {
                        Some(time) => _ = timeout(time, changed).await,
                        None => changed.await,
                    }
                }
            }
        }
    }

    /// Sends a request, or gives it back to the schedule.
    async fn serve(&mut self, mut request: Request) {
        let (producer, sender) = (self.producer, self.sender);
        let mut entries = self.load(&mut request).await;
        let time_left = self.expire(&mut request, &mut entries).await;
        let items = self.render(&mut request, &mut entries);
        if !request.is_repeat() {
            self.pass_on_rejected().await;
        }
        let plan = &producer.plan;
        if let Some(parts) = plan.action.parts(&*items, plan.batching.bytes) {
            return self.update(|schedule, now| schedule.split(request, &parts, now));
        }
        // A message that may close the connection is sent while no other is, so that no other is blamed.
        let is_alone = request.is_repeat() && producer.slot.is_unstable();
        let ready = async {
            let permit = producer.request_permit(is_alone).await;
            (permit, producer.slot.connection().await)
        };
        if !entries.is_empty()
            && let Ok((_permit, connection)) = timeout(time_left, ready).await
        {
            let failed_connects = producer.slot.failed_connects();
            if replace(&mut self.failed_connects, failed_connects) == failed_connects {
                return self.send(&connection, request, entries, &*items).await;
            }
            self.update(|schedule, now| {
                schedule.put_back(request, now);
                schedule.outage(sender, now);
            });
        } else {
            self.update(|schedule, now| schedule.put_back(request, now));
            tokio::task::yield_now().await;
        }
    }

    async fn load(&self, request: &mut Request) -> Vec<Entry> {
        let (producer, mut has_failed) = (self.producer, false);
        loop {
            let result = producer.window.load(request.messages()).await;
            if replace(&mut has_failed, true) || result.is_err() {
                producer.set_buffer_error(result.as_ref().err().map(String::as_str));
            }
            match result {
                Ok(entries) => return entries,
                Err(_) => sleep(pause_max(producer.plan.header.health)).await,
            }
        }
    }

    /// Finishes the entries that are older than `request_ttl`, and returns the time until the next one is.
    async fn expire(&self, request: &mut Request, entries: &mut Vec<Entry>) -> Duration {
        let Some(lifetime) = self.producer.plan.options.request_ttl.0 else {
            return Duration::MAX;
        };
        let now = now_ms();
        let time_left = |entry: &Entry| {
            lifetime.saturating_sub(Duration::from_millis(now.saturating_sub(entry.created_ms)))
        };
        let (mut expired, mut retried) = (Vec::new(), 0);
        retain(request, entries, |message, entry| {
            let is_expired = time_left(entry).is_zero();
            expired.extend(is_expired.then(|| entry.clone()));
            retried += u64::from(is_expired && message.is_retried);
            !is_expired
        });
        if !expired.is_empty() {
            self.producer.expire(&expired, retried).await;
        }
        entries.iter().map(time_left).min().unwrap_or_default()
    }

    /// One item per entry. Entries that cannot be rendered are rejected.
    fn render(&mut self, request: &mut Request, entries: &mut Vec<Entry>) -> Box<AnyItems> {
        let action = &self.producer.plan.action;
        let mut items = action.no_items();
        SCRATCH.with_borrow_mut(|scratch| {
            let environment = Environment::default();
            retain(request, entries, |message, entry| {
                let output = scratch.restore(&entry.output, &environment);
                let output = output.map_err(|error| error.to_string());
                let pushed = output.and_then(|output| action.push(&mut *items, &output, entry));
                let Err(reason) = pushed else { return true };
                self.rejected
                    .push(entry.clone(), reason, message.is_retried);
                false
            });
        });
        items
    }

    async fn send(
        &mut self,
        connection: &AnyConnection,
        mut request: Request,
        entries: Vec<Entry>,
        items: &AnyItems,
    ) {
        let (producer, options) = (self.producer, &self.producer.plan.options);
        let limit = options.request_timeout.0;
        let limit = limit.min(options.request_ttl.0.unwrap_or(limit));
        let sent = lock(&producer.detector).begin();
        let result = {
            let _inflight = Inflight::new(&producer.counters, entries.len());
            producer.plan.action.request(connection, items, limit).await
        };
        let is_transient = result.as_ref().is_err_and(Failure::is_transient);
        let retried: Vec<_> = request.messages().iter().map(|it| it.is_retried).collect();
        let verdicts = self.update(|schedule, now| {
            schedule.settle((request, sent), result, &mut lock(&producer.detector), now)
        });
        let (mut confirmed, mut confirmed_retried) = (Vec::with_capacity(entries.len()), 0);
        for ((entry, is_retried), verdict) in entries.into_iter().zip(retried).zip(verdicts) {
            match verdict {
                Verdict::Confirmed => {
                    confirmed.push(entry);
                    confirmed_retried += u64::from(is_retried);
                }
                Verdict::Rejected(reason) => self.rejected.push(entry, reason, is_retried),
                Verdict::Retried if !is_retried => producer.counters.update(|it| it.retried += 1),
                Verdict::Retried | Verdict::Undecided => {}
            }
        }
        if !confirmed.is_empty() {
            producer.confirm(&confirmed, confirmed_retried);
        }
        if is_transient {
            producer.slot.check_after_failure(connection).await;
        }
    }

    async fn pass_on_rejected(&mut self) {
        if self.rejected.rejections.is_empty() {
            return;
        }
        let Rejected {
            rejections,
            retried,
            ..
        } = take(&mut self.rejected);
        Box::pin(self.producer.reject(rejections, retried)).await;
    }

    /// Changes the schedule, and wakes the other sender if that may have got work.
    fn update<T>(&self, change: impl FnOnce(&mut Schedule, Duration) -> T) -> T {
        let mut schedule = lock(&self.lane.schedule);
        let result = change(&mut schedule, self.producer.started.elapsed());
        if self.sender == Sender::Deferred {
            self.lane.changed[Sender::Regular as usize].notify_one();
        } else if schedule.has_deferred() {
            self.lane.changed[Sender::Deferred as usize].notify_one();
        }
        result
    }
}

/// Keeps the messages of `request`, and their `entries`, for which `keep` is true.
fn retain(
    request: &mut Request,
    entries: &mut Vec<Entry>,
    mut keep: impl FnMut(&Message, &Entry) -> bool,
) {
    let mut all = take(entries).into_iter();
    entries.reserve(all.len());
    request.messages().retain(|message| {
        let kept = all.next().filter(|entry| keep(message, entry));
        kept.map(|entry| entries.push(entry)).is_some()
    });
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
