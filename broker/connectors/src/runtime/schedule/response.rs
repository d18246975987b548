//! A response as runs of adjacent messages with the same result.

use core::ops::Range;

use crate::contract::Failure;

/// Messages, and for a failure its answer and whether that is a rejection.
pub(super) type Run = (Range<usize>, Result<(), (String, bool)>);

/// Splits a batch's `result` into ranges of adjacent messages that all succeeded or all need a
/// retry. Each individually rejected message gets its own range. A result for the whole batch gives
/// one range.
pub(super) fn runs(range: Range<usize>, result: Result<(), Failure>) -> Vec<Run> {
    let simple = |result: Result<(), Failure>| {
        result.map_err(|failure| match failure {
            Failure::Rejected(answer) => (answer, true),
            Failure::Retry(answer) => (answer, false),
            Failure::Each(_) => ("the response does not match the request".to_owned(), false),
        })
    };
    match result {
        Err(Failure::Each(results)) if results.len() == range.len() => {
            let runs = results.chunk_by(|one, other| {
                use Failure::Retry;
                matches!(
                    (one, other),
                    (Ok(()), Ok(())) | (Err(Retry(_)), Err(Retry(_)))
                )
            });
            let mut end = range.start;
            let runs = runs.map(|run| {
                end += run.len();
                (end - run.len()..end, simple(run[0].clone()))
            });
            runs.collect()
        }
        result => vec![(range, simple(result))],
    }
}
