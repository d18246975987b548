//! Cached reference counts of recently stored bodies.

use std::collections::BTreeMap;

use crate::Number;

/// Reference counts that are available without a disk read.
///
/// Connected subscribers acknowledge quickly. The cache detects the last acknowledgement so that the body is deleted
/// in the same group, usually before it leaves the memtable.
#[derive(Debug)]
pub(crate) struct RecentRefcounts {
    counts: BTreeMap<Number, u32>,
    max: usize,
}

/// The result of releasing a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Released {
    /// No reference remains, so the body can be deleted.
    Last,
    /// Other references remain.
    Others,
    /// The count is not cached, so the body is left to a sweep.
    Unknown,
}

impl RecentRefcounts {
    pub(crate) const fn new(max: usize) -> Self {
        Self {
            counts: BTreeMap::new(),
            max,
        }
    }

    pub(crate) fn stored(&mut self, number: Number, refcount: u32) {
        if self.max == 0 {
            return;
        }
        if self.counts.len() >= self.max {
            self.counts.pop_first();
        }
        self.counts.insert(number, refcount);
    }

    pub(crate) fn released(&mut self, number: Number) -> Released {
        let Some(refcount) = self.counts.get_mut(&number) else {
            return Released::Unknown;
        };
        *refcount = refcount.saturating_sub(1);
        if *refcount > 0 {
            return Released::Others;
        }
        self.counts.remove(&number);
        Released::Last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_release_is_detected_unless_the_count_was_evicted() {
        let mut recent_refcounts = RecentRefcounts::new(2);
        recent_refcounts.stored(Number(1), 2);
        assert_eq!(recent_refcounts.released(Number(1)), Released::Others);
        assert_eq!(recent_refcounts.released(Number(1)), Released::Last);
        assert_eq!(recent_refcounts.released(Number(1)), Released::Unknown);
        for number in 2..5 {
            recent_refcounts.stored(Number(number), 1);
        }
        assert_eq!(recent_refcounts.released(Number(2)), Released::Unknown);
        assert_eq!(recent_refcounts.released(Number(4)), Released::Last);
    }
}
