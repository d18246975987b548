//! Messages that may not have reached the broker.

use core::ops::Range;

use serde::{Deserialize, Serialize};

use crate::limits::UNCERTAIN_RUNS_MAX;

/// Messages whose delivery is optional, because the broker rejected them or they were in flight at
/// a disconnect. Mergeable across pools.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Uncertain {
    /// Sorted, non-adjacent ranges, as stream, start and exclusive end.
    runs: Vec<(u32, u32, u32)>,
}

/// The uncertain sequence ranges of one publisher.
#[derive(Debug, Default)]
pub(crate) struct Runs(Vec<Range<u32>>);

impl Uncertain {
    /// Collects the ranges of the given streams.
    pub(crate) fn new<'a>(publishers: impl Iterator<Item = (u32, &'a Runs)>) -> Self {
        let runs = publishers.flat_map(|(stream, Runs(runs))| {
            runs.iter().map(move |run| (stream, run.start, run.end))
        });
        let mut all = Self {
            runs: runs.collect(),
        };
        all.normalize();
        all
    }

    /// Adds the ranges of another pool.
    pub fn merge(&mut self, other: &Self) {
        self.runs.extend_from_slice(&other.runs);
        self.normalize();
    }

    fn normalize(&mut self) {
        self.runs.sort_unstable();
        self.runs.dedup_by(|next, run| {
            let touches = next.0 == run.0 && next.1 <= run.2;
            if touches {
                run.2 = run.2.max(next.2);
            }
            touches
        });
    }

    /// The uncertain ranges of `stream`.
    pub(crate) fn of(&self, stream: u32) -> impl Iterator<Item = Range<u32>> + '_ {
        let from = self.runs.partition_point(|run| run.0 < stream);
        let own = self.runs[from..].iter();
        own.take_while(move |run| run.0 == stream)
            .map(|run| run.1..run.2)
    }

    /// Number of uncertain messages in `stream`.
    pub(crate) fn count(&self, stream: u32) -> u64 {
        self.of(stream)
            .map(|run| u64::from(run.end - run.start))
            .sum()
    }

    /// Whether a message is uncertain.
    pub(crate) fn has(&self, stream: u32, sequence: u32) -> bool {
        let before = |run: &(u32, u32, u32)| (run.0, run.1) <= (stream, sequence);
        let run = self.runs.partition_point(before).checked_sub(1);
        run.is_some_and(|at| self.runs[at].0 == stream && sequence < self.runs[at].2)
    }
}

impl Runs {
    pub(crate) fn add(&mut self, run: Range<u32>) {
        if run.is_empty() {
            return;
        }
        let is_full = self.0.len() >= UNCERTAIN_RUNS_MAX;
        match self.0.last_mut() {
            Some(last) if is_full || last.end == run.start => {
                last.start = last.start.min(run.start);
                last.end = last.end.max(run.end);
            }
            _ => self.0.push(run),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_all_pools_come_together_in_order() {
        let (mut early, mut late) = (Runs::default(), Runs::default());
        for run in [7..9, 9..9, 9..10, 2..3] {
            early.add(run);
        }
        late.add(5..8);
        let mut all = Uncertain::new([(4, &late)].into_iter());
        all.merge(&Uncertain::new([(1, &early)].into_iter()));
        assert_eq!(all.of(1).collect::<Vec<_>>(), [2..3, 7..10]);
        assert_eq!((all.count(1), all.count(2), all.count(4)), (4, 0, 3));
        let has = |stream| (0..12).filter(move |sequence| all.has(stream, *sequence));
        assert_eq!(has(1).collect::<Vec<_>>(), [2, 7, 8, 9]);
    }

    #[test]
    fn too_many_runs_become_one_that_holds_them() {
        let mut runs = Runs::default();
        for number in 0..5000 {
            runs.add(2 * number..2 * number + 1);
        }
        assert_eq!(runs.0.len(), UNCERTAIN_RUNS_MAX);
        assert_eq!(runs.0.last().map(|run| run.end), Some(9999));
    }
}
