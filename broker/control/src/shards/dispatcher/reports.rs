//! The metrics collected from all shards.

use std::collections::BTreeMap;

use crate::shards::snapshot::ShardMetrics;

/// What the shards reported.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// Indexed by shard; `None` for one that did not reply in time.
    pub(crate) shards: Vec<Option<ShardMetrics>>,
    /// The previous reports of the shards that did not reply, by index.
    pub(crate) late: BTreeMap<usize, ShardMetrics>,
}

impl Reports {
    /// The most recent report of a shard.
    pub(super) fn of(&self, shard: usize) -> Option<&ShardMetrics> {
        let answered = self.shards.get(shard).and_then(Option::as_ref);
        answered.or_else(|| self.late.get(&shard))
    }
}
