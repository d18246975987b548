//! The streams that a shard leads, by name and by the index under which each subscribes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shard_topics::SessionIndex;

use super::Leader;
use crate::interface::StreamMismatch;
use crate::metrics::Counters;

/// Streams subscribe under indices from this one on, which no session has.
const FIRST_INDEX: u32 = 1 << 31;

/// The streams that this shard leads.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    by_index: BTreeMap<SessionIndex, Box<Leader>>,
    by_name: BTreeMap<Arc<str>, SessionIndex>,
    /// Indices are not reused, so a late answer of the store finds no other stream.
    count: u32,
    due: BTreeSet<SessionIndex>,
}

impl Leaders {
    pub(super) fn insert(&mut self, make: impl FnOnce(SessionIndex) -> Leader) -> SessionIndex {
        self.count = self.count.wrapping_add(1);
        let index = SessionIndex(FIRST_INDEX | self.count);
        let leader = Box::new(make(index));
        self.by_name.insert(Arc::clone(&leader.name), index);
        self.by_index.insert(index, leader);
        index
    }

    pub(super) fn remove(&mut self, index: SessionIndex) -> Option<Box<Leader>> {
        let leader = self.by_index.remove(&index)?;
        self.by_name.remove(&leader.name);
        Some(leader)
    }

    pub(super) fn find(&self, name: &str) -> Option<SessionIndex> {
        self.by_name.get(name).copied()
    }

    pub(super) fn at(&mut self, index: SessionIndex) -> Option<&mut Leader> {
        self.by_index.get_mut(&index).map(|it| &mut **it)
    }

    /// Like [`Self::at`], and marks the stream as having work.
    pub(super) fn touch(&mut self, index: SessionIndex) -> Option<&mut Leader> {
        self.due.insert(index);
        self.at(index)
    }

    /// Counts what a stream has reported with [`Log::discard`](super::Log::discard).
    pub(super) fn count_discards(&mut self, index: SessionIndex, counters: &mut Counters) {
        if let Some(leader) = self.at(index) {
            while let Some((reason, count)) = leader.log.discarded.pop_first() {
                counters.discard(reason, count, &leader.name);
            }
        }
    }

    pub(super) fn indices(&self) -> Vec<SessionIndex> {
        self.by_index.keys().copied().collect()
    }

    /// The streams with messages that differ from the configuration.
    pub(super) fn mismatches(&self) -> Vec<(Arc<str>, StreamMismatch)> {
        let mut all = Vec::new();
        for leader in self.by_index.values().filter(|it| it.log.head.messages > 0) {
            let found = leader.lifecycle.mismatches().into_iter();
            all.extend(found.map(|it| (Arc::clone(&leader.name), it)));
        }
        all
    }

    pub(super) fn next_due(&mut self) -> Option<SessionIndex> {
        self.due.pop_first()
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        for (index, leader) in &self.by_index {
            assert_eq!(
                self.find(&leader.name),
                Some(*index),
                "a name has one stream"
            );
            leader.check_invariants();
        }
    }
}
