//! For each partition without a leader, the node whose announced filters still include its subscriptions.

use std::collections::BTreeMap;

use shard_replication::{PartitionId, Stamp};
use shard_topics::Leaderless;
use wire_message::ShardId;

use super::view::{LiveShard, View};

/// The last leaders, each as one of its shards. `None` if the partition's filters are unknown.
#[derive(Debug, Default)]
pub(super) struct LastLeaders(BTreeMap<PartitionId, Option<LiveShard>>);

impl LastLeaders {
    /// Follows this shard from one complete epoch to the next. A leader in between has sent no SUBACK, unless this node had failed.
    pub(super) fn advance(
        &mut self,
        before: &View,
        view: &View,
        has_filters: impl Fn(ShardId) -> bool,
    ) {
        let has_stayed_live = before.stays_live(ShardId(0), view);
        let last_leader = |id: PartitionId| match *before.leaders.get(usize::from(id.0))? {
            None => *self.0.get(&id)?,
            Some(leader) => {
                let mut shards = before.shards.iter().copied();
                shards.find(|it| it.destination == leader && has_filters(leader))
            }
        };
        let partitions = (0..).map(PartitionId).zip(&view.leaders);
        self.0 = partitions
            .filter(|(_, leader)| leader.is_none())
            .map(|(id, _)| (id, last_leader(id).filter(|_| has_stayed_live)))
            .collect();
    }

    /// Checks the token since which a node has kept its filters.
    pub(super) fn check(&mut self, node: ShardId, stamp: Stamp) {
        for leader in self.0.values_mut() {
            leader.take_if(|it| it.destination == node && !stamp.covers(it.stamp));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Leaderless> + Clone {
        self.0.iter().map(|(id, leader)| Leaderless {
            partition: id.0,
            last_leader: leader.and_then(|it| it.address.node),
        })
    }
}
