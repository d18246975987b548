//! The messages of one client, while some of them fail.
//!
//! They are retried in rounds, with a back-off in between. A round begins with the oldest failed message. If that is
//! suspect, later ones follow as *probes*: their success is the [`PoisonDetector`]'s evidence.

use core::time::Duration;
use std::collections::VecDeque;

use super::backlog::{Backlog, Batch};
use crate::limits::{PAUSE_FIRST, PROBES_MAX, PROBES_RETRIED_MAX};
use crate::runtime::detector::{FailureHistory, PoisonDetector};
use crate::runtime::window::Message;

/// A client whose messages are deferred.
#[derive(Debug)]
pub(super) struct DeferredClient {
    /// The messages that have failed alone.
    failed: VecDeque<(Message, FailureHistory)>,
    /// The later messages.
    pub(super) backlog: Backlog,
    /// What is left of the round's budget of failed probes. `None` before its first failure.
    budget: Option<u32>,
    rounds: usize,
    pause: Duration,
    /// Whether a message has caused errors that are retried. The next ones then wait for `reject_after` concurrently.
    pub(super) has_poison: bool,
    /// Whether it waits for a part of the target.
    pub(super) is_delayed: bool,
    /// The end of its last `Retry-After`.
    pub(super) throttled_until: Duration,
}

impl DeferredClient {
    pub(super) const fn new(backlog: Backlog) -> Self {
        Self {
            failed: VecDeque::new(),
            backlog,
            budget: None,
            rounds: 0,
            pause: PAUSE_FIRST,
            has_poison: false,
            is_delayed: false,
            throttled_until: Duration::ZERO,
        }
    }

    /// The round's next batch, with the index of the failed message that it repeats. `None` ends the round.
    pub(super) fn next(
        &mut self,
        detector: &PoisonDetector,
        now: Duration,
    ) -> Option<(Batch, Option<usize>)> {
        let Some(&(_, oldest)) = self.failed.front() else {
            return Some((self.backlog.take(now, Some)?, None));
        };
        let is_suspect = detector.is_suspect(oldest, now);
        if self.budget.is_none() || is_suspect && detector.has_evidence(oldest) {
            return Some(self.repeat(0));
        }
        if self.budget == Some(0) || !(is_suspect || self.has_poison) {
            return None;
        }
        if let Some(mut batch) = self.backlog.take(now, Some) {
            if !self.has_poison {
                self.backlog.truncate(&mut batch, 1);
            }
            return Some((batch, None));
        }
        // The target may have recovered for all but the oldest.
        self.budget = Some(0);
        let other = self.rounds.checked_rem(self.failed.len() - 1)?;
        (!self.has_poison).then(|| self.repeat(1 + other))
    }

    /// Returns the pause before the next round.
    pub(super) fn end_round(&mut self, pause_max: Duration) -> Duration {
        let pause = self.pause.min(pause_max);
        (self.budget, self.pause) = (None, pause * 2);
        self.rounds += 1;
        pause
    }

    pub(super) fn history(&self, index: usize) -> FailureHistory {
        self.failed[index].1
    }

    /// Keeps a message that has failed alone: for the first time, or again as the one at `index`.
    pub(super) fn keep(
        &mut self,
        index: Option<usize>,
        message: &Message,
        history: FailureHistory,
    ) {
        let failed = (message.deferred(), history);
        match index {
            Some(index) => self.failed[index] = failed,
            None => self.failed.push_back(failed),
        }
        self.budget.get_or_insert(PROBES_MAX);
    }

    /// Moves the oldest failed message to the end, so that one success is evidence against all of them.
    pub(super) fn rotate(&mut self) {
        self.failed.rotate_left(1);
    }

    /// Counts a probe that failed. A target that may be overloaded gets fewer than one that rejects.
    pub(super) fn count_failed_probe(&mut self, is_rejected: bool) {
        let cost = if is_rejected {
            1
        } else {
            PROBES_MAX / PROBES_RETRIED_MAX
        };
        self.budget = self.budget.map(|left| left.saturating_sub(cost));
    }

    /// Removes a failed message that is finished, and begins a round.
    pub(super) fn remove(&mut self, index: usize) {
        self.failed.remove(index);
        (self.budget, self.pause) = (None, PAUSE_FIRST);
    }

    /// Whether no message fails, and at most `count` wait.
    pub(super) fn has_caught_up(&self, count: usize) -> bool {
        self.failed.is_empty() && self.backlog.has_at_most(count)
    }

    /// Whether it has failed while other messages succeeded.
    pub(super) fn has_strikes(&self) -> bool {
        self.has_poison || self.failed.front().is_some_and(|it| it.1.strikes > 0)
    }

    pub(super) fn into_messages(self) -> impl DoubleEndedIterator<Item = Message> {
        let failed = self.failed.into_iter().map(|it| it.0);
        failed.chain(self.backlog.into_messages())
    }

    fn repeat(&self, index: usize) -> (Batch, Option<usize>) {
        let batch = Batch {
            messages: vec![self.failed[index].0.deferred()],
            failures: 0,
        };
        (batch, Some(index))
    }
}
