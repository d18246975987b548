//! Detects poison messages: those that cause their own failure. It reads no clock and does no I/O.
//!
//! An error code does not prove that. The evidence is a *strike*: the message fails, the target
//! confirms another one, and the message fails again. All lanes of an action share one detector.

use core::time::Duration;

use crate::limits::{EVIDENCE_LIFETIME, LONE_REJECTION_WAIT, STRIKES};

/// The recent history of an action's requests. Times are relative to the start of the action.
#[derive(Debug, Default)]
pub(super) struct PoisonDetector {
    hold_after: u32,
    reject_after: Option<Duration>,
    /// Requests are numbered from 1, in the order in which they are sent.
    requests: u64,
    /// The latest request of which the target confirmed a message.
    confirmed: u64,
    /// Different messages that the target rejected since it last confirmed one.
    rejections: u32,
    /// The kind of retried error that a message was last found to cause, and when.
    known_error: Option<(String, Duration)>,
    /// The most strikes after which a message succeeded after all, and when.
    flakiness: (u32, Duration),
}

/// A request, with what was known when it was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentRequest {
    pub(super) number: u64,
    confirmed: u64,
}

/// The failures of one message that was sent alone, or got an answer of its own.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailureHistory {
    since: Duration,
    strikes: u32,
    /// The latest request when it last failed.
    pub(super) failed_at: u64,
    pub(super) is_rejected: bool,
    /// Whether later messages may be sent before it, to find out whether they succeed.
    pub(super) allows_probes: bool,
}

impl PoisonDetector {
    /// A detector with these `resource_opts`.
    pub(super) fn new(hold_after: u32, reject_after: Option<Duration>) -> Self {
        Self {
            hold_after,
            reject_after,
            ..Self::default()
        }
    }

    /// Numbers a request that is about to be sent.
    pub(super) const fn begin(&mut self) -> SentRequest {
        self.requests += 1;
        SentRequest {
            number: self.requests,
            confirmed: self.confirmed,
        }
    }

    /// Records that the target confirmed a message, which may have failed before.
    pub(super) fn confirm(
        &mut self,
        sent_request: SentRequest,
        history: Option<FailureHistory>,
        now: Duration,
    ) {
        self.confirmed = self.confirmed.max(sent_request.number);
        self.rejections = 0;
        if let Some(history) = history.filter(|it| it.strikes >= self.flakiness(now)) {
            self.flakiness = (history.strikes, now);
        }
    }

    /// Records that a message has failed with `answer`. `None`: the message is the cause.
    pub(super) fn fail(
        &mut self,
        (sent_request, before): (SentRequest, Option<FailureHistory>),
        (answer, is_rejected): (&str, bool),
        now: Duration,
    ) -> Option<FailureHistory> {
        let is_strike = before.is_some_and(|it| sent_request.confirmed > it.failed_at);
        let mut history = FailureHistory {
            since: before.map_or(now, |it| it.since),
            strikes: before.map_or(0, |it| it.strikes) + u32::from(is_strike),
            failed_at: self.requests,
            is_rejected,
            allows_probes: true,
        };
        if is_rejected {
            if !before.is_some_and(|it| it.is_rejected) {
                self.rejections = self.rejections.saturating_add(1);
                return (self.hold_after > 0).then_some(history);
            }
            let has_timed_out = self.evidence_wait(history, now) == Some(Duration::ZERO);
            return (!is_strike && !has_timed_out).then_some(history);
        }
        let known_error = self.known_error.as_ref();
        let is_known_error =
            known_error.is_some_and(|it| it.0 == kind(answer) && now < it.1 + EVIDENCE_LIFETIME);
        let is_overdue = |wait| is_known_error || now >= history.since + wait;
        history.allows_probes = self.reject_after.is_some_and(is_overdue);
        // A target that fails at random, or limits the rate, gives strikes to any message.
        let needed = 2 * self.flakiness(now) + if is_known_error { 1 } else { STRIKES };
        if is_strike && history.allows_probes && history.strikes >= needed {
            self.known_error = Some((kind(answer).to_owned(), now));
            return None;
        }
        Some(history)
    }

    /// Whether another failure of this message would be a strike.
    pub(super) const fn has_evidence(&self, history: FailureHistory) -> bool {
        self.confirmed > history.failed_at
    }

    /// Whether the target rejects everything, so that the backlog is held.
    pub(super) const fn holds_backlog(&self) -> bool {
        self.rejections >= self.hold_after
    }

    /// How much longer a rejected message waits for evidence; `None` if there is no limit.
    pub(super) fn evidence_wait(&self, history: FailureHistory, now: Duration) -> Option<Duration> {
        let left = (history.since + LONE_REJECTION_WAIT).saturating_sub(now);
        (history.is_rejected && !self.holds_backlog()).then_some(left)
    }

    fn flakiness(&self, now: Duration) -> u32 {
        let (strikes, at) = self.flakiness;
        strikes * u32::from(now < at + EVIDENCE_LIFETIME)
    }
}

/// The first two words of an error, such as `HTTP 500`. The rest often quotes the message.
fn kind(answer: &str) -> &str {
    let end = answer.match_indices(' ').nth(1);
    end.map_or(answer, |(at, _)| &answer[..at])
}
