//! Shared subscriptions of replicated sessions: a message that needs another member waits in an outbox.
//!
//! A QoS 2 message is first *offered*: the picked shard names a member, and stores nothing. The message is then *assigned*: addressed to that member's partition.

use cluster_link::link::{Picked, PickedMember};
use shard_replication::{PartitionId, PartitionMap};
use shard_topics::{GroupId, GroupRoute, GroupShard, Index, Member, Route};

use super::Replicated;
use super::readiness::Stage;
use crate::clients::Clients;
use crate::engine::cluster::Cluster;

impl Replicated {
    /// Whether this shard has adopted its partition map.
    pub(crate) fn is_routing(&self) -> bool {
        self.readiness.stage() == Stage::Routing
    }

    /// A partition that this shard leads and has loaded.
    pub(crate) fn own_partition(&self) -> Option<PartitionId> {
        self.oldest_partition(|id| self.store.is_loaded(id))
    }

    /// The eligible partition that this node has led for the longest time.
    fn oldest_partition(&self, is_eligible: impl Fn(PartitionId) -> bool) -> Option<PartitionId> {
        let all = self
            .store
            .map()
            .into_iter()
            .flat_map(PartitionMap::partitions);
        let led = all.filter_map(|(id, partition)| {
            let leader = partition.leader.filter(|_| !partition.is_suspended)?;
            (leader.member == self.settings.member && is_eligible(id)).then_some((leader.epoch, id))
        });
        led.min().map(|(_, id)| id)
    }
}

impl Cluster {
    /// The members on nodes that are live in the producer's view, or `None` if that selects all or none.
    pub(in crate::engine::cluster) fn live_members(
        &self,
        group: &GroupRoute,
    ) -> Option<GroupRoute> {
        let view = self.replicated.as_ref()?.producer.view();
        group.within(|id| view.destination(id).is_some())
    }

    /// Adds the groups for which a peer picked this node, but which no longer have a member here.
    /// They are routed to a shard with an outbox, or else to this one.
    pub(in crate::engine::cluster) fn add_missing_groups(
        &mut self,
        picked: &[u64],
        route: &mut Route,
    ) {
        for &hash in picked {
            if route.groups.iter().all(|it| it.hash != hash) {
                let partition = self.replication().oldest_partition(|_| true);
                let shard = partition.map_or(self.members.own_shard(), |it| {
                    it.shard(self.members.own_shards())
                });
                route.groups.extend([GroupRoute {
                    group: Box::default(),
                    filter: Box::default(),
                    hash,
                    has_persistent: true,
                    shards: Box::new([GroupShard {
                        shard,
                        online: 1,
                        offline: 0,
                    }]),
                }]);
            }
        }
    }

    pub(in crate::engine::cluster) fn handle_picked(&mut self, answer: Picked) {
        self.replication().producer.handle_picked(answer);
    }
}

impl Clients {
    /// Identifies a group member to other nodes. Returns `None` if its session is not replicated.
    pub(super) fn describe_member(&self, member: &Member) -> Option<PickedMember> {
        let (_, session) = self.sessions.at(member.session.0)?;
        Some(PickedMember {
            partition: session.number.partition()?,
            session: member.session.0,
            is_online: member.online,
        })
    }

    /// The picked member, unless it has left or disconnected. After a failover this may be another one of its partition.
    pub(super) fn find_member(
        &self,
        index: &Index,
        group: u64,
        picked: PickedMember,
    ) -> Option<(GroupId, Member)> {
        let id = index.group_by_hash(group)?;
        let group = index.group(id);
        let member = group
            .members()
            .iter()
            .find(|it| it.session.0 == picked.session)?;
        let is_eligible = member.online || !picked.is_online && group.online() == 0;
        (is_eligible && self.describe_member(member)?.partition == picked.partition)
            .then_some((id, *member))
    }
}
