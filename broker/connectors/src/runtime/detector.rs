//! Detects poison messages: those that cause their own failure. It reads no clock and does no I/O.
//!
//! An error code does not prove that. The evidence is a *strike*: the message fails, the target
//! confirms another one, and the message fails again. All lanes of an action share one detector.

use core::time::Duration;

use crate::limits::{FLAKINESS_LIFETIME, LONE_REJECTION_WAIT, STRIKES};

/// The recent history of an action's requests. Times are relative to the start of the action.
#[derive(Debug, Default)]
pub(super) struct PoisonDetector {
    hold_after: u32,
    reject_after: Option<Duration>,
    /// Requests are numbered from 1, in the order in which they are sent.
    requests: u64,
    /// The latest request of which the target confirmed a message.
    confirmed: u64,
    confirmed_at: Option<Duration>,
    /// Different messages that the target rejected since it last confirmed one.
    rejections: u32,
    /// Different clients that got a `Retry-After` since then.
    throttled_clients: usize,
    throttled_until: Duration,
    /// The most strikes after which a message succeeded after all, and when.
    flakiness: (u32, Duration),
}

/// A request, with what was known when it was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentRequest {
    number: u64,
    confirmed: u64,
}

/// The failures of one message that was sent alone.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailureHistory {
    pub(super) since: Duration,
    pub(super) strikes: u32,
    /// The latest request when it last failed.
    failed_at: u64,
    /// Whether its last failure was a strike.
    pub(super) is_strike: bool,
    pub(super) is_rejected: bool,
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
        sent: SentRequest,
        history: Option<FailureHistory>,
        now: Duration,
    ) {
        (self.confirmed, self.confirmed_at) = (self.confirmed.max(sent.number), Some(now));
        (self.rejections, self.throttled_clients) = (0, 0);
        if let Some(history) = history.filter(|it| it.strikes >= self.flakiness(now)) {
            self.flakiness = (history.strikes, now);
        }
    }

    /// Records that a message has failed alone.
    pub(super) fn fail(
        &mut self,
        sent: SentRequest,
        before: Option<FailureHistory>,
        is_rejected: bool,
        now: Duration,
    ) -> FailureHistory {
        // Errors that were retried are no evidence for a rejection.
        let before = before.filter(|it| it.is_rejected || !is_rejected);
        if is_rejected && before.is_none() {
            self.rejections = self.rejections.saturating_add(1);
        }
        let is_strike = before.is_some_and(|it| sent.confirmed > it.failed_at);
        FailureHistory {
            since: before.map_or(now, |it| it.since),
            strikes: before.map_or(0, |it| it.strikes.saturating_add(is_strike.into())),
            failed_at: self.requests,
            is_strike,
            is_rejected,
        }
    }

    /// Whether a message that has just failed is the cause. `follows_poison`: an earlier one of its client was.
    pub(super) fn is_poison(
        &self,
        history: FailureHistory,
        follows_poison: bool,
        now: Duration,
    ) -> bool {
        if history.is_rejected {
            let is_lone = !self.holds_backlog() && now >= history.since + LONE_REJECTION_WAIT;
            return self.trusts_rejections() || history.is_strike || is_lone;
        }
        // A target that fails at random, or limits the rate, gives strikes to any message.
        let strikes = history
            .strikes
            .saturating_sub(self.flakiness(now).saturating_mul(2));
        let is_proven = follows_poison && strikes > 0 || history.is_strike && strikes >= STRIKES;
        is_proven && self.is_suspect(history, now)
    }

    /// Whether a message was rejected, or has failed for `reject_after`. Later ones may then overtake it.
    pub(super) fn is_suspect(&self, history: FailureHistory, now: Duration) -> bool {
        let age = now.saturating_sub(history.since);
        history.is_rejected || self.reject_after.is_some_and(|wait| age >= wait)
    }

    /// Whether another failure of this message would be a strike.
    pub(super) const fn has_evidence(&self, history: FailureHistory) -> bool {
        self.confirmed > history.failed_at
    }

    /// Whether every rejection is final.
    pub(super) const fn trusts_rejections(&self) -> bool {
        self.hold_after == 0
    }

    /// Whether the target rejects everything, so that the backlog is held.
    pub(super) const fn holds_backlog(&self) -> bool {
        !self.trusts_rejections() && self.rejections >= self.hold_after
    }

    /// Whether the target has confirmed a message within `period`.
    pub(super) fn has_confirmed_within(&self, period: Duration, now: Duration) -> bool {
        self.confirmed_at.is_some_and(|at| now < at + period)
    }

    /// Records a `Retry-After` for further clients. One client's may be its own quota; the second in a row stops all.
    pub(super) fn throttle(&mut self, clients: usize, until: Duration) {
        self.throttled_clients += clients;
        if self.throttled_clients > 1 {
            self.throttled_until = self.throttled_until.max(until);
        }
    }

    /// No request is sent before this time.
    pub(super) const fn throttled_until(&self) -> Duration {
        self.throttled_until
    }

    fn flakiness(&self, now: Duration) -> u32 {
        let (strikes, at) = self.flakiness;
        strikes * u32::from(now < at + FLAKINESS_LIFETIME)
    }
}
