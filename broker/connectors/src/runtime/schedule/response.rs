//! What a response says about each message of a request.

use core::time::Duration;

use crate::contract::Failure;
use crate::limits::RETRY_AFTER_MAX;

/// What follows from a response for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::runtime) enum Verdict {
    Confirmed,
    /// It has failed for good, with this answer.
    Rejected(String),
    /// It is sent again after a transient error.
    Retried,
    /// It is sent again to find the cause of a rejection.
    Undecided,
}

/// Why some messages of a request are not finished.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) text: String,
    pub(super) is_rejected: bool,
    pub(super) is_unavailable: bool,
    pub(super) is_delayed: bool,
    pub(super) retry_after: Option<Duration>,
}

impl Answer {
    fn new(failure: Failure) -> Self {
        let is_unavailable = matches!(failure, Failure::Unavailable(_));
        let is_delayed = matches!(failure, Failure::Delayed(_));
        let (text, is_rejected, retry_after) = match failure {
            Failure::Rejected(text) => (text, true, None),
            Failure::Retry(text) | Failure::Unavailable(text) | Failure::Delayed(text) => {
                (text, false, None)
            }
            Failure::Throttled(text, wait) => (text, false, Some(wait.min(RETRY_AFTER_MAX))),
            Failure::Each(_) => (
                "the response does not match the request".to_owned(),
                false,
                None,
            ),
        };
        Self {
            text,
            is_rejected,
            is_unavailable,
            is_delayed,
            retry_after,
        }
    }

    const fn verdict(&self) -> Verdict {
        if self.is_rejected {
            Verdict::Undecided
        } else {
            Verdict::Retried
        }
    }
}

/// The verdicts for `count` messages, and the answer for those that are not finished. A transient error takes precedence.
pub(super) fn verdicts(
    count: usize,
    result: Result<(), Failure>,
    trusts_rejections: bool,
) -> (Vec<Verdict>, Option<Answer>) {
    let results = match result {
        Ok(()) => return (vec![Verdict::Confirmed; count], None),
        Err(Failure::Each(results)) if results.len() == count => results,
        Err(failure) => {
            let answer = Answer::new(failure);
            return (vec![answer.verdict(); count], Some(answer));
        }
    };
    let last_success = results.iter().rposition(Result::is_ok);
    let (mut verdicts, mut unfinished) = (Vec::with_capacity(count), None::<Answer>);
    for (index, result) in results.into_iter().enumerate() {
        // A later success in the same request is evidence enough.
        let is_final = trusts_rejections || Some(index) < last_success;
        match result.map_err(Answer::new) {
            Ok(()) => verdicts.push(Verdict::Confirmed),
            Err(answer) if answer.is_rejected && is_final => {
                verdicts.push(Verdict::Rejected(answer.text));
            }
            Err(answer) => {
                verdicts.push(answer.verdict());
                unfinished = unfinished.filter(|it| !it.is_rejected).or(Some(answer));
            }
        }
    }
    (verdicts, unfinished)
}
