//! Decides what a lane sends next. It reads no clock and does no I/O.
//!
//! A batch that fails is halved. While the oldest message fails alone, later ones are sent one by
//! one as *probes*, to give the [`PoisonDetector`] its evidence. If they fail too, everything stays queued.

mod response;
#[cfg(test)]
mod tests;

use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;

use self::response::runs;
use super::detector::{FailureHistory, PoisonDetector, SentRequest};
use crate::contract::Failure;
use crate::limits::{BATCHES_BEFORE_GROWTH, PAUSE_FIRST, PROBES_MAX, PROBES_RETRIED_MAX};

/// Consecutive connection losses after sending the same message that make it a suspected cause.
const LOST_CONNECTIONS: u32 = 3;

/// How the status of an action begins while it holds its backlog.
const HELD: &str = "the target rejects every message: ";

/// What a lane does next. Its messages are numbered in the order in which it took them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Send these messages, and call [`Schedule::settle`].
    Send(Range<usize>),
    /// Take another batch from the queue.
    Take,
    /// Wait this long for another message.
    Await(Duration),
    /// Try a message beyond the window, if there is one.
    ProbeAhead,
    /// Wait this long, and show why as the action's status.
    Pause(Duration, String),
}

/// What follows from a response for some of its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Confirmed,
    /// One message has failed for good, with this answer.
    Rejected(String),
    /// They are sent again after a transient error.
    Retried,
}

/// The unfinished messages of a lane.
#[derive(Debug)]
pub(super) struct Schedule {
    size_max: usize,
    pause_max: Duration,
    /// In order. The first is the *head*.
    parts: VecDeque<Part>,
    phase: Phase,
    pause: Duration,
    /// Why the head last failed.
    answer: String,
    /// The current batch size, and the batches that succeeded since it changed.
    size: (usize, u32),
    /// The first request with the head on the current connection.
    head_request: Option<u64>,
    lost_connections: u32,
}

/// Adjacent messages of one batch.
#[derive(Clone, Debug)]
struct Part {
    range: Range<usize>,
    /// The number of the batch's first message.
    batch: usize,
    /// How often it, or the part that it is half of, got an error that is retried.
    failures: u32,
    /// Of a single message that has failed.
    history: Option<FailureHistory>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Head,
    /// With this much left of the round's budget.
    Probe(u32),
    ProbeAhead,
    Pause,
    /// The short pause after halving.
    Halved,
}

impl Schedule {
    pub(super) const fn new(size_max: usize, pause_max: Duration) -> Self {
        Self {
            size_max,
            pause_max,
            parts: VecDeque::new(),
            phase: Phase::Head,
            pause: PAUSE_FIRST,
            answer: String::new(),
            size: (size_max, 0),
            head_request: None,
            lost_connections: 0,
        }
    }

    /// The most messages that the next batch may have.
    pub(super) const fn batch_size(&self) -> usize {
        self.size.0
    }

    /// The oldest unfinished messages.
    pub(super) fn head(&self) -> Option<Range<usize>> {
        self.parts.front().map(|part| part.range.clone())
    }

    /// Adds a batch that is not empty.
    pub(super) fn push(&mut self, range: Range<usize>) {
        self.parts.push_back(Part {
            batch: range.start,
            range,
            failures: 0,
            history: None,
        });
    }

    /// Removes the first `count` messages of the head.
    pub(super) fn expire(&mut self, count: usize) {
        self.parts[0].range.start += count;
        self.parts.pop_front_if(|head| head.range.is_empty());
        self.restart();
    }

    /// The target was down, which explains all failures so far. Joins the parts of each batch.
    pub(super) fn outage(&mut self) {
        for part in core::mem::take(&mut self.parts) {
            match self.parts.back_mut() {
                Some(last) if last.batch == part.batch && last.range.end == part.range.start => {
                    last.range.end = part.range.end;
                }
                _ => self.parts.push_back(Part {
                    failures: 0,
                    history: None,
                    ..part
                }),
            }
        }
        self.restart();
    }

    /// The connection was lost, and the first attempt to connect succeeded.
    pub(super) fn reconnected(&mut self) {
        let Some(request) = self.head_request.take() else {
            return;
        };
        // Probes that followed the head may have found the connection closed.
        for part in self.parts.iter_mut().skip(1) {
            part.history.take_if(|it| it.failed_at > request);
        }
        self.lost_connections += 1;
        if self.lost_connections >= LOST_CONNECTIONS && self.may_probe() {
            self.phase = Phase::Probe(1);
        }
    }

    /// The next step while there is a head. `has_more`: the lane's queue is not empty.
    pub(super) fn next(
        &mut self,
        has_more: bool,
        detector: &PoisonDetector,
        now: Duration,
    ) -> Step {
        let head = self.parts[0].clone();
        match (self.phase, head.history) {
            (Phase::Probe(_), Some(it)) if !detector.has_evidence(it) => {
                self.probe(has_more, detector.evidence_wait(it, now))
            }
            (Phase::Head | Phase::Probe(_), _) => Step::Send(head.range),
            (Phase::ProbeAhead, _) => {
                self.phase = Phase::Pause;
                Step::ProbeAhead
            }
            (Phase::Halved, _) => {
                self.phase = Phase::Head;
                Step::Pause(PAUSE_FIRST.min(self.pause_max), self.answer.clone())
            }
            (Phase::Pause, history) => {
                let pause = self.pause.min(self.pause_max);
                (self.phase, self.pause) = (Phase::Head, pause * 2);
                let is_held = history.is_some_and(|it| it.is_rejected) && detector.holds_backlog();
                let prefix = if is_held { HELD } else { "" };
                Step::Pause(pause, format!("{prefix}{}", self.answer))
            }
        }
    }

    /// Chooses a later message to send as a probe, or waits for one.
    fn probe(&mut self, has_more: bool, evidence_wait: Option<Duration>) -> Step {
        if let Some(at) = self.parts.iter().position(|it| it.history.is_none()) {
            self.split(at, 1);
            return Step::Send(self.parts[at].range.clone());
        }
        match evidence_wait {
            _ if has_more => return Step::Take,
            Some(Duration::ZERO) => return Step::Send(self.parts[0].range.clone()),
            Some(left) => return Step::Await(left),
            None => {}
        }
        // The target may have recovered for all but the head.
        let others = self.parts.iter().skip(1);
        let oldest = others.min_by_key(|part| part.history.map(|it| it.failed_at));
        let step;
        (step, self.phase) = match oldest {
            Some(part) => (Step::Send(part.range.clone()), Phase::ProbeAhead),
            None => (Step::ProbeAhead, Phase::Pause),
        };
        step
    }

    /// Takes the response to [`Step::Send`]. Messages without a verdict are sent again.
    pub(super) fn settle(
        &mut self,
        (range, sent_request): (Range<usize>, SentRequest),
        result: Result<(), Failure>,
        detector: &mut PoisonDetector,
        now: Duration,
    ) -> Vec<(Range<usize>, Verdict)> {
        let at = self.parts.partition_point(|it| it.range.end <= range.start);
        if at == 0 {
            self.head_request.get_or_insert(sent_request.number);
        }
        if matches!(result, Err(Failure::Rejected(_))) && range.len() > 1 {
            self.split(at, range.len() / 2);
            return Vec::new();
        }
        let sent = self.parts.remove(at).expect("only parts are sent");
        let runs = runs(range, result);
        let confirmed = runs.iter().rfind(|run| run.1.is_ok()).map(|run| run.0.end);
        if confirmed.is_some() {
            detector.confirm(sent_request, sent.history, now);
            self.count_success();
        }
        let (mut verdicts, mut kept) = (Vec::new(), at);
        for (range, result) in runs {
            let Err((answer, is_rejected)) = result else {
                verdicts.push((range, Verdict::Confirmed));
                continue;
            };
            // A later success in the same request is evidence enough.
            let is_final = is_rejected && confirmed.is_some_and(|end| end > range.end);
            let needs_detector = !is_final && range.len() == 1;
            let fail = || detector.fail((sent_request, sent.history), (&answer, is_rejected), now);
            let history = needs_detector.then(fail).flatten();
            if is_final || needs_detector && history.is_none() {
                verdicts.push((range, Verdict::Rejected(answer)));
                continue;
            }
            verdicts.extend((!is_rejected).then(|| (range.clone(), Verdict::Retried)));
            let part = Part {
                range,
                batch: sent.batch,
                failures: sent.failures.saturating_add(1),
                history,
            };
            self.parts.insert(kept, part);
            if kept == 0 {
                self.answer = answer;
            }
            kept += 1;
        }
        if at > 0 {
            self.after_probe(&verdicts);
        } else if kept > 0 {
            self.after_failure();
        } else if confirmed.is_some() && sent.history.is_some() {
            self.outage();
        } else {
            self.restart();
        }
        verdicts
    }

    /// The target has confirmed the message of [`Step::ProbeAhead`].
    pub(super) const fn probe_succeeded(&mut self) {
        (self.phase, self.pause) = (Phase::Head, PAUSE_FIRST);
    }

    fn count_success(&mut self) {
        self.pause = PAUSE_FIRST;
        self.size.1 += 1;
        if self.size.1 == BATCHES_BEFORE_GROWTH {
            self.size = ((self.size.0 * 2).min(self.size_max), 0);
        }
    }

    fn after_probe(&mut self, verdicts: &[(Range<usize>, Verdict)]) {
        // A target that may be overloaded gets fewer probes than one that rejects.
        let cost = match verdicts {
            [(_, Verdict::Confirmed)] => return self.probe_succeeded(),
            [(_, Verdict::Retried)] => PROBES_MAX / PROBES_RETRIED_MAX,
            _ => 1,
        };
        if let Phase::Probe(left) = self.phase {
            let rest = left.checked_sub(cost).filter(|rest| *rest > 0);
            self.phase = rest.map_or(Phase::Pause, Phase::Probe);
        }
    }

    /// The head has failed, and stays.
    fn after_failure(&mut self) {
        let (count, failures) = (self.parts[0].range.len(), self.parts[0].failures);
        // A batch is first repeated unchanged, so that a target can recognize the duplicate.
        self.phase = if count > 1 && failures > 1 {
            if failures == 2 && count > self.size.0 / 2 {
                self.size = (self.size.0.div_ceil(2), 0);
            }
            self.split(0, count / 2);
            Phase::Halved
        } else if self.may_probe() {
            Phase::Probe(PROBES_MAX)
        } else {
            Phase::Pause
        };
    }

    fn may_probe(&self) -> bool {
        let history = self.parts.front().and_then(|head| head.history);
        history.is_some_and(|it| it.allows_probes)
    }

    /// Splits a part after `count` messages, if it has more.
    fn split(&mut self, at: usize, count: usize) {
        let mut rest = self.parts[at].clone();
        rest.range.start += count;
        if !rest.range.is_empty() {
            self.parts[at].range.end = rest.range.start;
            self.parts.insert(at + 1, rest);
        }
    }

    const fn restart(&mut self) {
        (self.phase, self.pause) = (Phase::Head, PAUSE_FIRST);
        (self.head_request, self.lost_connections) = (None, 0);
    }
}
