//! Which recovered queues have yet to be measured.

use core::time::Duration;
use std::collections::BTreeSet;

/// The first and the longest delay before failed reads are repeated. It doubles each time, because damage may be permanent.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_mins(1);

/// A scan of all sessions by their indices, and then of those whose reads have failed.
#[derive(Debug, Default)]
pub(crate) struct Recount {
    /// The lowest index that the scan has not visited.
    next: Option<u32>,
    /// The sessions that wait for the next retry, and those that it has yet to visit. Each is listed at most once in either.
    failed: BTreeSet<u32>,
    due: BTreeSet<u32>,
    delay: Duration,
}

impl Recount {
    /// Whether a session is to be visited now.
    pub(crate) fn is_active(&self) -> bool {
        self.next.is_some() || !self.due.is_empty()
    }

    pub(crate) const fn begin(&mut self) {
        self.next = Some(0);
    }

    /// The next session to visit. `find` gives the first one from an index on, with its index.
    pub(crate) fn advance<T>(&mut self, find: impl Fn(u32) -> Option<(u32, T)>) -> Option<T> {
        if let Some(index) = self.due.pop_first() {
            return find(index).map(|(_, session)| session);
        }
        let (index, session) = find(self.next.take()?)?;
        self.next = Some(index + 1);
        Some(session)
    }

    /// Records a failed read. Returns the delay after which to call [`Self::retry`], unless that is scheduled.
    pub(crate) fn fail(&mut self, index: u32) -> Option<Duration> {
        let is_scheduled = !self.failed.is_empty();
        self.failed.insert(index);
        (!is_scheduled).then(|| {
            self.delay = (2 * self.delay).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
            self.delay
        })
    }

    pub(crate) fn retry(&mut self) {
        self.due.append(&mut self.failed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_that_keep_failing_are_repeated_together_and_ever_less_often() {
        let mut recount = Recount::default();
        let mut delays = Vec::new();
        for _ in 0..10 {
            delays.extend(
                [7, 3, 7]
                    .map(|index| recount.fail(index))
                    .into_iter()
                    .flatten(),
            );
            assert!(!recount.is_active());
            recount.retry();
            let visited = core::iter::from_fn(|| recount.advance(|index| Some((index, index))));
            assert_eq!(visited.collect::<Vec<_>>(), [3, 7]);
        }
        assert_eq!(delays.len(), 10);
        assert_eq!(delays[..2], [RETRY_DELAY_MIN, 2 * RETRY_DELAY_MIN]);
        assert_eq!(delays[8..], [RETRY_DELAY_MAX; 2]);
    }
}
