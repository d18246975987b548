//! The figures of all shards.

use std::collections::BTreeMap;

use crate::ShardFigures;

/// What the shards reported.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// In order; none for a shard that did not answer in time.
    pub(crate) shards: Vec<Option<ShardFigures>>,
    /// What such shards had said the last time, by their numbers.
    pub(crate) late: BTreeMap<usize, ShardFigures>,
}

impl Reports {
    /// What a shard has said last.
    pub(super) fn of(&self, shard: usize) -> Option<&ShardFigures> {
        let answered = self.shards.get(shard).and_then(Option::as_ref);
        answered.or_else(|| self.late.get(&shard))
    }
}
