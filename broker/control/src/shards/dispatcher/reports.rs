//! The figures of all shards.

use std::collections::BTreeMap;

use crate::shards::snapshot::ShardMetrics;

/// What the shards reported.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// In order; none for a shard that did not answer in time.
    pub(crate) shards: Vec<Option<ShardMetrics>>,
    /// What such shards had said the last time, by their numbers.
    pub(crate) late: BTreeMap<usize, ShardMetrics>,
}

impl Reports {
    /// What a shard has said last.
    pub(super) fn of(&self, shard: usize) -> Option<&ShardMetrics> {
        let answered = self.shards.get(shard).and_then(Option::as_ref);
        answered.or_else(|| self.late.get(&shard))
    }
}
