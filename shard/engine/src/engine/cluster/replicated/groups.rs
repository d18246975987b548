//! Shared subscriptions of replicated sessions: a message that needs another member waits in an outbox.

use std::sync::Arc;

use shard_replication::{PartitionId, PartitionMap};
use shard_topics::{GroupRoute, GroupShard, Route};
use store_model::{Number, Operation, UnixMillis};
use wire_message::Message;

use super::Replicated;
use crate::engine::Engine;
use crate::key::SessionKey;
use crate::persistence::Watermarks;

impl Replicated {
    /// The eligible partition that this node has led for the longest time.
    fn oldest_partition(&self, is_eligible: impl Fn(PartitionId) -> bool) -> Option<PartitionId> {
        let all = self
            .store
            .map()
            .into_iter()
            .flat_map(PartitionMap::partitions);
        let led = all.filter_map(|(id, partition)| {
            let leader = partition.leader?;
            (leader.member == self.settings.member && is_eligible(id)).then_some((leader.epoch, id))
        });
        led.min().map(|(_, id)| id)
    }
}

impl Engine {
    /// The members on nodes that are live in the producer's view, or `None` if that selects all or none.
    #[inline]
    pub(crate) fn live_members(&self, group: &GroupRoute) -> Option<GroupRoute> {
        let view = self.cluster.replicated.as_ref()?.producer.view();
        group.within(|id| view.destination(id).is_some())
    }

    /// Routes another node's picks that have no member left here to a shard with an outbox.
    pub(crate) fn add_missing_groups(&mut self, picked: &[u64], route: &mut Route) {
        for &hash in picked {
            if route.groups.iter().all(|it| it.hash != hash)
                && let Some(partition) = self.cluster.replication().oldest_partition(|_| true)
            {
                let shard = partition.shard(self.info.shards);
                route.groups.extend([GroupRoute {
                    group: Box::default(),
                    filter: Box::default(),
                    hash,
                    shards: Box::new([GroupShard {
                        shard,
                        online: 1,
                        offline: 0,
                    }]),
                }]);
            }
        }
    }

    /// Redispatches a pick that has found no member, and returns whether it is in an outbox.
    ///
    /// If this shard leads nothing, the member was clean, or else the node's stamp has changed and the producer picks again.
    pub(crate) fn redispatch_replicated(&mut self, message: Arc<Message>, group: u64) -> bool {
        let state = self.cluster.replication();
        let Some(partition) = state.oldest_partition(|id| state.store.is_loaded(id)) else {
            self.redispatch(message, group, Vec::new());
            return false;
        };
        self.clients.counters.delivery_redispatched += 1;
        self.write_outbox(partition.0, UnixMillis(group), &message, None);
        true
    }

    /// Moves the queue entry that `removal` deletes to its partition's outbox. Returns false if it is not replicated.
    pub(crate) fn move_to_outbox(
        &mut self,
        message: &Arc<Message>,
        group: u64,
        removal: &[Operation],
    ) -> bool {
        let [Operation::Remove(place)] = removal else {
            return false;
        };
        let Some(partition) = place.session.partition() else {
            return false;
        };
        self.write_outbox(partition, UnixMillis(group), message, None);
        // It follows the record in the same log.
        self.write_after(Watermarks::NONE, removal.to_vec());
        true
    }

    /// Moves the deliveries that are offered to other members to the outbox, before their session is deleted.
    pub(crate) fn offers_to_outbox(&mut self, session: SessionKey) {
        if let Some(partition) = self.clients.stored(session).and_then(Number::partition)
            && !self.groups_of(session).is_empty()
        {
            for (message, group) in self.internal.take_offers(session) {
                self.clients.counters.delivery_redispatched += 1;
                self.write_outbox(partition, UnixMillis(group), &message, None);
            }
        }
    }
}
