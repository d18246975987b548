//! What follows when a rule or one of its actions fails: a count, a report, and a dead letter.

use std::sync::Arc;

use shard_rules::Evaluation;
use store_model::DiskPressure;

use super::{RuleRunner, Run};
use crate::limits::{
    PRESSURED_STREAM_BYTES_MAX, RULE_ERRORS_PER_SECOND_MAX, RULE_INPUT_SHOWN_BYTES_MAX,
};
use crate::rules::counters::RuleCount;
use crate::rules::dead_letter::{Attempt, DeadLetterRecord, FailedInput, Progress};
use crate::rules::effects::{PendingAction, RuleEffects, RuleReport};
use crate::rules::set::RuleSet;

/// Why an action was not done.
pub(super) enum Failure {
    /// The output is dropped by design or by the action's settings.
    Discarded(&'static str),
    /// The input becomes a dead letter.
    Failed(String),
    /// A republish exceeds a limit. The input becomes a dead letter.
    OverLimit(&'static str),
    OutOfService,
    /// The last republication is delayed, and may still fail: see [`RuleRunner::complete`].
    Pending,
}

/// What went wrong when one rule ran on one event.
#[derive(Default)]
pub(super) struct RuleFailure {
    /// The last error.
    error: Option<String>,
    /// The reason and the progress of the dead letter, if the input becomes one.
    dead_letter: Option<(String, Progress)>,
    /// The index of each pending republication, and the progress of its own dead letter.
    pending: Vec<(usize, Progress)>,
}

impl From<shard_rules::EvalError> for Failure {
    fn from(error: shard_rules::EvalError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl RuleFailure {
    pub(super) fn without_dead_letter(error: String) -> Self {
        Self {
            error: Some(error),
            ..Self::default()
        }
    }
}

impl RuleRunner {
    /// Counts the outcome of a pending action. After a `refusal`, its input becomes a dead letter.
    pub(crate) fn complete(
        &mut self,
        set: &RuleSet,
        action: &PendingAction,
        refusal: Option<&str>,
        effects: &mut RuleEffects,
    ) {
        let mut run = Run {
            entry: &action.entry,
            set,
            lineage: action.lineage,
            used_before: (0, 0),
            order_by: &action.order_by,
            state: &mut self.state,
            effects,
        };
        let Some(why) = refusal else {
            return run.count(RuleCount::ActionSuccess);
        };
        let error = format!("republish: {why}");
        run.count(RuleCount::ActionFailed);
        run.keep_input(&error, action.progress.clone(), action.event.as_deref());
        run.report_error(error, None);
    }
}

impl Run<'_> {
    pub(super) fn statement_failed(&self, error: String) -> RuleFailure {
        self.count(RuleCount::Exception);
        let progress = self.state.replayed.as_deref().cloned().unwrap_or_default();
        RuleFailure {
            dead_letter: Some((error.clone(), progress)),
            ..RuleFailure::without_dead_letter(error)
        }
    }

    /// Counts the failure of an action, and adds it to those of the run.
    pub(super) fn action_failed(
        &self,
        failure: Failure,
        attempt: Attempt<'_>,
        failed: &mut Option<Box<RuleFailure>>,
    ) {
        let failed = failed.get_or_insert_default();
        let (count, error, is_kept) = match failure {
            Failure::Pending => {
                let mut progress = Progress::default();
                progress.add_failure(attempt);
                let index = self.effects.republications.len() - 1;
                return failed.pending.push((index, progress));
            }
            Failure::Discarded(why) => (RuleCount::ActionDiscarded, why.to_owned(), false),
            Failure::Failed(why) => (RuleCount::ActionFailed, why, true),
            Failure::OverLimit(why) => (RuleCount::ActionDiscarded, why.to_owned(), true),
            Failure::OutOfService => {
                let why = "the action is disabled".to_owned();
                (RuleCount::ActionOutOfService, why, false)
            }
        };
        self.count(count);
        if is_kept {
            let first = || (error.clone(), Progress::default());
            let (_, progress) = failed.dead_letter.get_or_insert_with(first);
            progress.add_failure(attempt);
        }
        failed.error = Some(error);
    }

    pub(super) fn handle_failure(&mut self, failure: RuleFailure, evaluation: &mut Evaluation<'_>) {
        let is_needed = failure.dead_letter.is_some() || !failure.pending.is_empty();
        let event: Option<Arc<[u8]>> = if is_needed && !self.state.are_inputs_stored {
            evaluation.record().ok().map(Arc::from)
        } else {
            None
        };
        for (index, progress) in failure.pending {
            let mut entry = self.entry.clone();
            entry.dead_letters.take_if(|_| self.state.are_inputs_stored);
            self.effects.republications[index].pending = Some(Box::new(PendingAction {
                entry,
                lineage: self.lineage,
                order_by: self.order_by.into(),
                progress,
                event: event.clone(),
            }));
        }
        if let Some((reason, progress)) = failure.dead_letter
            && !self.state.are_inputs_stored
        {
            self.keep_input(&reason, progress, event.as_deref());
        }
        if let Some(error) = failure.error {
            self.report_error(error, Some(evaluation));
        }
    }

    /// Appends the event to the rule's dead-letter queue, or counts it as dropped.
    fn keep_input(&mut self, reason: &str, progress: Progress, event: Option<&[u8]>) {
        let Some(mut queue) = self.entry.dead_letters.clone() else {
            return;
        };
        // Otherwise a failing rule could use up the disk budget, which refuses publishers.
        if self.state.pressure >= DiskPressure::High {
            queue.bytes_max = queue.bytes_max.min(PRESSURED_STREAM_BYTES_MAX);
        }
        // Nor may it hold them up with inputs that nobody waits for.
        let has_room = self.lineage.is_acknowledged || !self.state.is_backlog_growing;
        let Some(event) = event.filter(|_| has_room) else {
            return self.count_dropped(&queue);
        };
        let input = FailedInput {
            progress,
            lineage: self.lineage.restarted(),
            event,
        };
        let record = DeadLetterRecord {
            created_ms: (self.state.now_ns / 1_000_000).cast_unsigned(),
            reason: reason.as_bytes(),
            content: &input.encode(),
        };
        _ = self.append(&queue, record.encode());
    }

    fn report_error(&mut self, error: String, evaluation: Option<&mut Evaluation<'_>>) {
        self.state.start_second();
        if self.state.errors >= RULE_ERRORS_PER_SECOND_MAX {
            return;
        }
        self.state.errors += 1;
        let input = evaluation.and_then(|it| it.columns_json().ok());
        let input = input.unwrap_or(b"{}");
        let input = input[..input.len().min(RULE_INPUT_SHOWN_BYTES_MAX)].into();
        let rule = Arc::clone(&self.entry.id);
        self.effects
            .reports
            .push(RuleReport::Error { rule, error, input });
    }
}
