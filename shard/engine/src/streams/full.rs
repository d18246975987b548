//! The queues that refuse publishers because they are full.
//!
//! On each node, the queue's home shard blocks its filter for all shards. If the leader is on another node, that shard
//! asks it for its depth at every tick.

use std::collections::BTreeMap;
use std::sync::Arc;

use wire_message::TopicFilter;

use super::Catalog;
use crate::interface::{Block, BlockNotice};
use crate::settings::StreamDefinition;

/// The filters that this shard has blocked, by queue.
#[derive(Debug, Default)]
pub(crate) struct FullQueues(BTreeMap<Arc<str>, TopicFilter>);

impl FullQueues {
    /// The requester ID with which the depth is asked for. All others are random.
    pub(crate) const REQUESTER: u64 = 0;

    /// Whether a stream or queue can refuse publishers.
    pub(crate) fn is_watched(definition: &StreamDefinition) -> bool {
        definition.refuses_publishers()
    }

    /// Takes the depth in messages and bytes, and returns the change to announce.
    pub(crate) fn update(
        &mut self,
        definition: &StreamDefinition,
        depth: (u64, u64),
    ) -> Option<BlockNotice> {
        if !is_full(definition, depth) {
            return self.0.remove(&definition.name).map(|it| notice(it, false));
        }
        if self.0.contains_key(&definition.name) {
            return None;
        }
        self.0
            .insert(Arc::clone(&definition.name), definition.filter.clone());
        Some(notice(definition.filter.clone(), true))
    }

    /// Ends the blocks of the queues that were deleted or changed.
    pub(crate) fn retain(&mut self, catalog: &Catalog) -> Vec<BlockNotice> {
        let ended = self.0.extract_if(.., |name, filter| {
            !catalog
                .find(name)
                .is_some_and(|it| Self::is_watched(it) && it.filter == *filter)
        });
        ended.map(|(_, filter)| notice(filter, false)).collect()
    }
}

fn is_full(definition: &StreamDefinition, (messages, bytes): (u64, u64)) -> bool {
    definition.refuses_publishers() && definition.is_at_limit(messages, bytes)
}

fn notice(filter: TopicFilter, is_on: bool) -> BlockNotice {
    BlockNotice {
        filters: Arc::new([filter]),
        block: Block::FullQueue,
        is_on,
    }
}
