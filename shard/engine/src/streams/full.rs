//! The queues that refuse publishers because they are full, and the large streams and queues that do so because the disk is.
//!
//! On each node, the queue's home shard blocks its filter for all shards. If the leader is on another node, that shard
//! asks it for its depth at every tick.

use std::collections::BTreeMap;
use std::sync::Arc;

use store_model::DiskPressure;
use wire_message::TopicFilter;

use crate::catalog::Catalog;
use crate::interface::{Block, BlockNotice};
use crate::limits::PRESSURED_STREAM_BYTES_MAX;
use crate::settings::{StreamDefinition, dead_letter_owner};

/// The filters that this shard has blocked, by queue.
#[derive(Debug, Default)]
pub(super) struct FullQueues(BTreeMap<Arc<str>, TopicFilter>);

impl FullQueues {
    /// The requester ID with which the depth is asked for. All others are random.
    pub(super) const REQUESTER: u64 = 0;

    /// Whether a stream or queue can refuse publishers.
    pub(super) fn is_watched(definition: &StreamDefinition, pressure: DiskPressure) -> bool {
        definition.refuses_publishers() || yields_space(definition, pressure)
    }

    /// Takes the depth in messages and bytes, and returns the change to announce.
    pub(super) fn update(
        &mut self,
        definition: &StreamDefinition,
        depth: (u64, u64),
        pressure: DiskPressure,
    ) -> Option<BlockNotice> {
        if !is_full(definition, depth, pressure) {
            return self.0.remove(&definition.name).map(|it| notice(it, false));
        }
        if self.0.contains_key(&definition.name) {
            return None;
        }
        self.0
            .insert(Arc::clone(&definition.name), definition.filter.clone());
        Some(notice(definition.filter.clone(), true))
    }

    /// Ends the blocks of the queues that were deleted or changed, or are no longer watched.
    pub(super) fn retain(&mut self, catalog: &Catalog, pressure: DiskPressure) -> Vec<BlockNotice> {
        let ended = self.0.extract_if(.., |name, filter| {
            !catalog
                .find(name)
                .is_some_and(|it| Self::is_watched(it, pressure) && it.filter == *filter)
        });
        ended.map(|(_, filter)| notice(filter, false)).collect()
    }
}

/// Whether a stream or queue of this depth takes no new messages.
pub(super) fn is_full(
    definition: &StreamDefinition,
    (messages, bytes): (u64, u64),
    pressure: DiskPressure,
) -> bool {
    definition.refuses_publishers() && definition.is_at_limit(messages, bytes)
        || bytes >= PRESSURED_STREAM_BYTES_MAX && yields_space(definition, pressure)
}

/// Whether it must leave the rest of the disk budget to others. Dead letters have no publishers.
fn yields_space(definition: &StreamDefinition, pressure: DiskPressure) -> bool {
    pressure >= DiskPressure::High && dead_letter_owner(&definition.name).is_none()
}

fn notice(filter: TopicFilter, is_on: bool) -> BlockNotice {
    BlockNotice {
        filters: Arc::new([filter]),
        block: Block::FullQueue,
        is_on,
    }
}
