//! A queue adopts the backlog of the shared subscriptions whose name it has taken.
//!
//! To a redispatched message, the queue is the only member of a group. That member counts as offline, which keeps the lookup of
//! queues off the path of other messages.

use shard_topics::{GroupRoute, GroupShard, Route};
use wire_message::{MessageRef, ShardSet};

use super::Scope;
use crate::engine::Engine;
use crate::streams::stream_home;

impl Engine {
    /// The route to the queue that has replaced a group, unless `route` still has members of that. The inner value is `None`
    /// while the queue is unavailable.
    #[expect(clippy::option_option, reason = "both levels are documented above")]
    pub(crate) fn route_to_queue(
        &self,
        scope: Scope,
        route: Option<&Route>,
    ) -> Option<Option<Route>> {
        let Scope::Group(hash) = scope else {
            return None;
        };
        let name = self.clients.catalog.queue_of(hash)?;
        if route.is_some_and(|it| it.groups.iter().any(|it| it.hash == hash)) {
            return None;
        }
        let (home, partition) = stream_home(
            name,
            self.cluster.partitions(),
            &self.clients.settings,
            &self.info,
        );
        let shard = partition.map_or(Some(home), |it| self.cluster.destination_of(it));
        let is_loaded = self.streams.find(name).is_some();
        let shard = shard.filter(|it| *it != self.info.shard || is_loaded);
        Some(shard.map(|shard| {
            let group = GroupRoute {
                group: Box::default(),
                filter: Box::default(),
                hash,
                has_persistent: true,
                shards: Box::new([GroupShard {
                    shard,
                    online: 0,
                    offline: 1,
                }]),
            };
            Route {
                shards: ShardSet::EMPTY,
                persistent: ShardSet::EMPTY,
                groups: core::iter::once(group).collect(),
            }
        }))
    }

    /// Appends a group's message to the queue that has replaced it. Returns false unless this shard leads such a queue.
    pub(super) fn append_adopted(&mut self, message: &MessageRef<'_>, group: u64) -> bool {
        let name = self.clients.catalog.queue_of(group);
        let Some(index) = name.and_then(|it| self.streams.find(it)) else {
            return false;
        };
        self.clients
            .append_to_stream(&mut self.streams, index, message);
        true
    }
}
