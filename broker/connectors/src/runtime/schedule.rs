//! Decides what a lane sends next. It reads no clock and does no I/O.
//!
//! A batch that fails is halved. When a message fails alone, all messages of its client are *deferred*: they leave
//! memory and the lane's queue, and a second sender retries them. The other clients go on.

mod backlog;
mod client;
mod response;
#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use self::backlog::{Backlog, Batch};
use self::client::DeferredClient;
pub(super) use self::response::Verdict;
use self::response::{Answer, verdicts};
use super::detector::{PoisonDetector, SentRequest};
use super::window::Message;
use crate::contract::{Batching, Failure};
use crate::limits::{OUTAGE_AFTER, OUTAGE_PAUSE_MAX, PAUSE_FIRST};

/// How the status of an action begins while it holds its backlog.
const HELD: &str = "the target rejects every message: ";

/// The two senders of a lane. Each has one request at a time, and they never have messages of the same client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sender {
    Regular,
    Deferred,
}

/// What a sender does next.
#[derive(Debug)]
pub(super) enum Step {
    /// Send it and call [`Schedule::settle`], or call [`Schedule::put_back`].
    Send(Request),
    /// Wait for a change of the schedule, at most until this time.
    Wait(Option<Duration>),
}

/// Messages that are to be sent.
#[derive(Debug)]
pub(super) struct Request {
    batch: Batch,
    /// The deferred client that they belong to.
    client: Option<u64>,
    /// The index of its failed message that is repeated.
    repeats: Option<usize>,
}

impl Request {
    /// The sender removes those that it finishes without sending them.
    pub(super) const fn messages(&mut self) -> &mut Vec<Message> {
        &mut self.batch.messages
    }

    /// Whether it is one message that has failed alone before.
    pub(super) const fn is_repeat(&self) -> bool {
        self.repeats.is_some()
    }
}

/// Slows a sender down while the target confirms nothing.
#[derive(Debug, Default)]
struct Pacing {
    failed_at: Duration,
    pause: Duration,
}

impl Pacing {
    /// Doubles the pause, unless the target has confirmed a message since the previous failure.
    fn fail(&mut self, detector: &PoisonDetector, pause_max: Duration, now: Duration) {
        let elapsed = now.saturating_sub(self.failed_at);
        self.failed_at = now;
        self.pause = if detector.has_confirmed_within(elapsed, now) {
            Duration::ZERO
        } else {
            (self.pause * 2)
                .clamp(PAUSE_FIRST, OUTAGE_PAUSE_MAX)
                .min(pause_max)
        };
    }

    fn until(&self) -> Duration {
        self.failed_at + self.pause
    }
}

/// The unfinished messages of a lane.
#[derive(Debug)]
pub(super) struct Schedule {
    pause_max: Duration,
    /// A deferred client's messages in here are later than those in `deferred`, and follow them when their turn comes.
    regular: Backlog,
    /// By key. The window bounds it.
    deferred: BTreeMap<u64, DeferredClient>,
    /// When each deferred client goes on, except for the one that has a request.
    due: BTreeSet<(Duration, u64)>,
    regular_pacing: Pacing,
    deferred_pacing: Pacing,
    /// When the regular sender goes on with a batch that has failed.
    batch_due: Duration,
    problem: Option<String>,
}

impl Schedule {
    pub(super) fn new(batching: Batching, pause_max: Duration) -> Self {
        Self {
            pause_max,
            regular: Backlog::new(batching),
            deferred: BTreeMap::new(),
            due: BTreeSet::new(),
            regular_pacing: Pacing::default(),
            deferred_pacing: Pacing::default(),
            batch_due: Duration::ZERO,
            problem: None,
        }
    }

    pub(super) fn push(&mut self, message: Message) {
        self.regular.push(message);
    }

    /// The last error, while messages wait for a retry.
    pub(super) fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    pub(super) fn next(
        &mut self,
        sender: Sender,
        detector: &PoisonDetector,
        now: Duration,
    ) -> Step {
        if now < detector.throttled_until() {
            return Step::Wait(Some(detector.throttled_until()));
        }
        match sender {
            Sender::Regular => self.next_regular(now),
            Sender::Deferred => self.next_deferred(detector, now),
        }
    }

    /// Takes back a request that was not sent.
    pub(super) fn put_back(&mut self, request: Request, now: Duration) {
        match (request.client, request.repeats) {
            (Some(key), Some(index)) if request.batch.messages.is_empty() => {
                self.client(key).remove(index);
            }
            (_, Some(_)) => {}
            (client, None) => self.backlog(client).put_back(request.batch),
        }
        self.resume(request.client, now, false);
    }

    /// Takes back a request as several batches, given the number of each message's batch.
    pub(super) fn split(&mut self, request: Request, parts: &[usize], now: Duration) {
        self.backlog(request.client).split(request.batch, parts);
        self.resume(request.client, now, false);
    }

    /// The target was unreachable, which explains all failures so far. `sender` must have no request.
    pub(super) fn outage(&mut self, sender: Sender, now: Duration) {
        match sender {
            Sender::Regular => self.regular.forget_failures(),
            Sender::Deferred => self.recover(|_| true, now),
        }
    }

    /// Takes the response to a request, and returns a verdict for each of its messages.
    pub(super) fn settle(
        &mut self,
        (mut request, sent): (Request, SentRequest),
        result: Result<(), Failure>,
        detector: &mut PoisonDetector,
        now: Duration,
    ) -> Vec<Verdict> {
        let (client, repeat) = (request.client, request.client.zip(request.repeats));
        let history = repeat.map(|(key, index)| self.client(key).history(index));
        let count = request.batch.messages.len();
        let (mut verdicts, answer) = verdicts(count, result, detector.trusts_rejections());
        let is_confirmed = verdicts.contains(&Verdict::Confirmed);
        if is_confirmed {
            detector.confirm(sent, history, now);
            self.backlog(client).count_success();
        }
        let Some(answer) = answer else {
            if let Some((key, index)) = repeat {
                self.client(key).remove(index);
            }
            let was_delayed =
                client.is_some_and(|key| core::mem::take(&mut self.client(key).is_delayed));
            self.resume(client, now, is_confirmed);
            if was_delayed {
                // Those that wait for another part of the target are delayed again.
                self.recover(|it| it.is_delayed && !it.has_strikes(), now);
            }
            // Nothing else succeeded while it failed, so that was an outage.
            let history = history.filter(|_| is_confirmed && request.repeats == Some(0));
            if history.is_some_and(|it| it.strikes == 0 && now >= it.since + OUTAGE_PAUSE_MAX) {
                self.regular.forget_failures();
                self.recover(|it| !it.has_strikes(), now);
            }
            return verdicts;
        };
        let mut each = verdicts.iter();
        request.batch.messages.retain_mut(|message| {
            let verdict = each.next();
            message.is_retried |= verdict == Some(&Verdict::Retried);
            matches!(verdict, Some(Verdict::Retried | Verdict::Undecided))
        });
        if let Some(wait) = answer.retry_after {
            self.throttle(request, detector, now + wait);
        } else if answer.is_unavailable {
            self.postpone(request, now);
        } else if answer.is_delayed {
            self.delay(request, now);
        } else if count > 1 {
            self.fail_batch(request, &answer, detector, now);
        } else if self.fail_message(&request, sent, &answer, detector, now) {
            verdicts[0] = Verdict::Rejected(answer.text);
            return verdicts;
        }
        if !answer.is_rejected {
            self.problem = Some(answer.text);
        } else if detector.holds_backlog() {
            self.problem = Some(format!("{HELD}{}", answer.text));
        }
        verdicts
    }

    fn next_regular(&mut self, now: Duration) -> Step {
        let until = self.regular_pacing.until().max(self.batch_due);
        if now < until {
            return Step::Wait(Some(until));
        }
        let batch = self.regular.take(now, |message| {
            let Some(client) = self.deferred.get_mut(&message.key) else {
                return Some(message);
            };
            client.backlog.push(message.deferred());
            None
        });
        batch.map_or(Step::Wait(self.regular.deadline()), |batch| {
            Step::Send(Request {
                batch,
                client: None,
                repeats: None,
            })
        })
    }

    fn next_deferred(&mut self, detector: &PoisonDetector, now: Duration) -> Step {
        let pause_max = self.pause_max;
        while let Some(&(due, key)) = self.due.first() {
            let until = due.max(self.deferred_pacing.until());
            if now < until {
                return Step::Wait(Some(until));
            }
            self.due.pop_first();
            if let Some((batch, repeats)) = self.client(key).next(detector, now) {
                return Step::Send(Request {
                    batch,
                    client: Some(key),
                    repeats,
                });
            }
            self.end_round(key, now);
            if is_outage(detector, now) {
                self.deferred_pacing.fail(detector, pause_max, now);
            }
        }
        Step::Wait(None)
    }

    /// Keeps a request until the end of its `Retry-After`, which is no evidence against its messages.
    fn throttle(&mut self, request: Request, detector: &mut PoisonDetector, until: Duration) {
        let messages = &request.batch.messages;
        let keys: BTreeSet<_> = messages.iter().map(|it| it.key).collect();
        if request.client.is_none() {
            detector.throttle(keys.len(), until);
        }
        if !request.is_repeat() {
            self.backlog(request.client).put_back(request.batch);
        }
        if let (Some(&key), 1) = (keys.first(), keys.len()) {
            self.client(key).throttled_until = until;
            self.end_round(key, Duration::ZERO);
        }
    }

    /// Keeps a request unchanged for the longest pause, because its failure is no evidence against its messages.
    fn postpone(&mut self, request: Request, now: Duration) {
        if !request.is_repeat() {
            self.backlog(request.client).put_back(request.batch);
        }
        if let Some(key) = request.client {
            self.deferred_pacing = Pacing {
                failed_at: now,
                pause: self.pause_max,
            };
            self.end_round(key, now);
        } else {
            self.batch_due = now + self.pause_max;
        }
    }

    /// Defers the clients of a request that wait for a part of the target, which is no evidence against their messages.
    fn delay(&mut self, mut request: Request, now: Duration) {
        let messages = &request.batch.messages;
        let keys: BTreeSet<_> = messages.iter().map(|it| it.key).collect();
        if !request.is_repeat() {
            let backlog = self.backlog(request.client);
            if request.client.is_some() {
                // One message is enough to find out when the wait is over.
                backlog.truncate(&mut request.batch, 1);
            }
            backlog.put_back(request.batch);
        }
        for key in keys {
            self.client(key).is_delayed = true;
            self.end_round(key, now);
        }
    }

    fn fail_batch(
        &mut self,
        request: Request,
        answer: &Answer,
        detector: &PoisonDetector,
        now: Duration,
    ) {
        self.backlog(request.client)
            .fail(request.batch, answer.is_rejected);
        let has_poison = request
            .client
            .is_some_and(|key| self.client(key).has_poison);
        let due = if answer.is_rejected || has_poison && !is_outage(detector, now) {
            now
        } else {
            now + PAUSE_FIRST.min(self.pause_max)
        };
        if request.client.is_none() {
            self.batch_due = due;
        }
        self.resume(request.client, due, false);
    }

    /// Returns whether a message that has failed alone is the cause. Otherwise it is kept for a retry.
    fn fail_message(
        &mut self,
        request: &Request,
        sent: SentRequest,
        answer: &Answer,
        detector: &mut PoisonDetector,
        now: Duration,
    ) -> bool {
        let (message, is_rejected) = (&request.batch.messages[0], answer.is_rejected);
        let client = self.client(message.key);
        let before = request.repeats.map(|index| client.history(index));
        let history = detector.fail(sent, before, is_rejected, now);
        // Without evidence, rejections become final in order, however long each request takes.
        let waits =
            request.repeats > Some(0) && !history.is_strike && client.history(0).is_rejected;
        let is_poison = !waits && detector.is_poison(history, client.has_poison, now);
        let mut due = now;
        if is_poison {
            client.has_poison |= !is_rejected;
            if let Some(index) = request.repeats {
                client.remove(index);
            }
        } else {
            // A round in an outage is short, and is not interrupted: if the target recovered in between, a probe would overtake.
            if request.client.is_some() && is_outage(detector, now) {
                client.count_failed_probe(is_rejected);
                due = Duration::ZERO;
            }
            client.keep(request.repeats, message, history);
            if client.has_poison && history.is_strike && detector.is_suspect(history, now) {
                client.rotate();
            }
        }
        if request.client.is_none() && !is_rejected {
            self.regular_pacing.fail(detector, self.pause_max, now);
            self.end_round(message.key, now);
        } else {
            self.resume(Some(message.key), due, false);
        }
        is_poison
    }

    fn end_round(&mut self, key: u64, now: Duration) {
        let pause_max = self.pause_max;
        let client = self.client(key);
        let due = client
            .throttled_until
            .max(now + client.end_round(pause_max));
        self.due.insert((due, key));
    }

    /// Ends a request. A deferred client goes on at `due`, or with the regular sender if it has caught up.
    fn resume(&mut self, client: Option<u64>, due: Duration, is_confirmed: bool) {
        if let Some(key) = client {
            let left = if is_confirmed { self.regular.size } else { 0 };
            if !self.client(key).has_caught_up(left) {
                self.due.insert((due, key));
            } else if let Some(client) = self.deferred.remove(&key) {
                self.regular.prepend(client.into_messages());
            }
        }
        if self.deferred.is_empty() && !self.regular.has_failed_batch() {
            self.problem = None;
        }
    }

    /// Returns the clients that an outage has deferred to the regular sender, so that they share batches again.
    fn recover(&mut self, is_explained: impl Fn(&DeferredClient) -> bool, now: Duration) {
        let clients = self
            .deferred
            .extract_if(.., |_, it| it.throttled_until <= now && is_explained(it));
        let mut messages: Vec<_> = clients.flat_map(|(_, it)| it.into_messages()).collect();
        messages.sort_unstable_by_key(|it| it.position);
        self.regular.prepend(messages.into_iter());
        self.due.retain(|(_, key)| self.deferred.contains_key(key));
        self.regular_pacing.pause = Duration::ZERO;
    }

    /// Defers a client, unless it is deferred already.
    fn client(&mut self, key: u64) -> &mut DeferredClient {
        let defer = || DeferredClient::new(self.regular.split_off(key));
        self.deferred.entry(key).or_insert_with(defer)
    }

    fn backlog(&mut self, client: Option<u64>) -> &mut Backlog {
        match client {
            Some(key) => &mut self.client(key).backlog,
            None => &mut self.regular,
        }
    }
}

fn is_outage(detector: &PoisonDetector, now: Duration) -> bool {
    !detector.has_confirmed_within(OUTAGE_AFTER, now)
}
