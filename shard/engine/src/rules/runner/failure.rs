//! What follows when a rule or one of its actions fails: a count, a report, and a dead letter.

use std::sync::Arc;

use shard_rules::Evaluation;
use store_model::DiskPressure;

use super::Run;
use crate::limits::{
    PRESSURED_STREAM_BYTES_MAX, RULE_ERRORS_PER_SECOND_MAX, RULE_INPUT_SHOWN_BYTES_MAX,
};
use crate::rules::counters::RuleCount;
use crate::rules::dead_letter::{Attempt, DeadLetterRecord, FailedInput, Progress};
use crate::rules::effects::RuleReport;

/// Why an action was not done.
pub(super) enum Failure {
    /// The output is dropped by design or by the action's settings.
    Discarded(&'static str),
    /// The input becomes a dead letter.
    Failed(String),
    /// A republish exceeds a limit. The input becomes a dead letter.
    OverLimit(&'static str),
    OutOfService,
}

/// What went wrong when one rule ran on one event.
#[derive(Default)]
pub(super) struct RuleFailure {
    /// The last error.
    error: String,
    /// The reason and the progress of the dead letter, if the input becomes one.
    dead_letter: Option<(String, Progress)>,
}

impl From<shard_rules::EvalError> for Failure {
    fn from(error: shard_rules::EvalError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl RuleFailure {
    pub(super) fn without_dead_letter(error: String) -> Self {
        Self {
            error,
            dead_letter: None,
        }
    }
}

impl Run<'_> {
    #[cold]
    pub(super) fn statement_failed(&self, error: String) -> RuleFailure {
        self.count(RuleCount::Exception);
        let progress = self.state.replayed.as_deref().cloned().unwrap_or_default();
        RuleFailure {
            dead_letter: Some((error.clone(), progress)),
            error,
        }
    }

    /// Counts the failure of an action, and adds it to those of the run.
    #[cold]
    pub(super) fn action_failed(
        &self,
        failure: Failure,
        attempt: Attempt<'_>,
        failed: &mut Option<Box<RuleFailure>>,
    ) {
        let (count, error, is_kept) = match failure {
            Failure::Discarded(why) => (RuleCount::ActionDiscarded, why.to_owned(), false),
            Failure::Failed(why) => (RuleCount::ActionFailed, why, true),
            Failure::OverLimit(why) => (RuleCount::ActionDiscarded, why.to_owned(), true),
            Failure::OutOfService => {
                let why = "the action is disabled".to_owned();
                (RuleCount::ActionOutOfService, why, false)
            }
        };
        self.count(count);
        let failed = failed.get_or_insert_default();
        if is_kept {
            let first = || (error.clone(), Progress::default());
            let (_, progress) = failed.dead_letter.get_or_insert_with(first);
            progress.add_failure(attempt);
        }
        failed.error = error;
    }

    #[cold]
    pub(super) fn handle_failure(&mut self, failure: RuleFailure, evaluation: &mut Evaluation<'_>) {
        if let Some((reason, progress)) = failure.dead_letter
            && !self.state.are_inputs_stored
        {
            self.keep_input(&reason, progress, evaluation);
        }
        self.report_error(failure.error, evaluation);
    }

    /// Appends the event to the rule's dead-letter queue, or counts it as dropped.
    fn keep_input(&mut self, reason: &str, progress: Progress, evaluation: &mut Evaluation<'_>) {
        let Some(mut queue) = self.entry.dead_letters.clone() else {
            return;
        };
        // Otherwise a failing rule could use up the disk budget, which refuses publishers.
        if self.state.pressure >= DiskPressure::High {
            queue.bytes_max = queue.bytes_max.min(PRESSURED_STREAM_BYTES_MAX);
        }
        let Ok(event) = evaluation.record() else {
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

    fn report_error(&mut self, error: String, evaluation: &mut Evaluation<'_>) {
        self.state.start_second();
        if self.state.errors >= RULE_ERRORS_PER_SECOND_MAX {
            return;
        }
        self.state.errors += 1;
        let input = evaluation.columns_json().unwrap_or_default();
        let input = input[..input.len().min(RULE_INPUT_SHOWN_BYTES_MAX)].into();
        let rule = Arc::clone(&self.entry.id);
        self.effects
            .reports
            .push(RuleReport::Error { rule, error, input });
    }
}
