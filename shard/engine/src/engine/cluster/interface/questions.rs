//! What the engine asks the cluster. No answer changes any state of it.

use cluster_link::PeerSet;
use shard_replication::PartitionId;
use shard_topics::{Cursors, GroupRoute, Pick, Route};
use wire_message::{Instant, ShardId, TopicName};

use crate::engine::cluster::Cluster;
use crate::engine::cluster::shared::has_online;
use crate::interface::{Address, CopyOutcome};
use crate::persistence::Watermarks;
use crate::routing::{PinnedRoute, is_placeholder};
use crate::settings::ShardInfo;

/// The state of this shard.
impl Cluster {
    /// Whether stored sessions are replicated, as on every node of a cluster. Only tests have nodes that route messages without it,
    /// for which `RouteVersions::is_in_cluster` is true all the same.
    pub(crate) const fn is_replicated(&self) -> bool {
        self.replicated.is_some()
    }

    /// Whether this shard has joined a cluster, or is joining one.
    pub(crate) const fn is_joined(&self) -> bool {
        self.members.is_joined() || self.members.is_joining()
    }

    /// Whether this node has just started and lacks the interest of live nodes. Client and internal
    /// publishes wait meanwhile, because they would not be routed there.
    pub(crate) fn is_warming_up(&self, now: Instant) -> bool {
        let has_interest = self.interest_requests.is_empty();
        self.members.is_warming_up(has_interest, now)
    }

    /// Whether this shard is cut off, or has just been paused or cut off. Clients may be elsewhere without its knowledge.
    pub(crate) fn is_recovering(&self, now: Instant) -> bool {
        let state = self.replicated.as_ref();
        state.is_some_and(|it| it.is_recovering(now))
    }

    /// Barriers that this shard has begun or answered. A route that was resolved before the last one is outdated.
    pub(crate) const fn barriers_passed(&self) -> u64 {
        self.barriers.passed()
    }

    /// Whether the unconfirmed messages are below their bound, for inputs that cannot wait.
    pub(crate) fn has_room_for_addressed(&self) -> bool {
        self.replicated.as_ref().is_none_or(|it| it.has_room())
    }

    /// What to wait for until the leaders have confirmed all that this shard has sent them. For a message that
    /// `is_in_outbox`, that leaves out suspended partitions.
    pub(crate) fn unconfirmed(&self, is_in_outbox: bool) -> Watermarks {
        let state = self.replicated.as_ref();
        state.map_or(Watermarks::NONE, |it| it.unconfirmed(is_in_outbox))
    }

    /// Whether a topic has a replica, be it a tombstone or a message that was refused here.
    pub(crate) fn has_replica(&self, topic: &TopicName) -> bool {
        let replicas = self.replicas.as_deref();
        replicas.is_some_and(|replicas| replicas.contains(topic.as_ref()))
    }
}

/// Partitions. A standalone broker has none.
impl Cluster {
    /// The number of partitions.
    pub(crate) fn partitions(&self) -> Option<u16> {
        Some(self.replicated.as_ref()?.partitions())
    }

    /// The partition of a client ID.
    pub(crate) fn partition_of(&self, client: &str) -> Option<PartitionId> {
        Some(self.replicated.as_ref()?.partition_of(client))
    }

    /// Whether a generated client ID leaves its connection on this shard, and in the partition that it was placed for.
    pub(crate) fn stays_here(&self, client: &str, placed_for: Option<PartitionId>) -> Option<bool> {
        let state = self.replicated.as_ref()?;
        let partition = state.partition_of(client);
        Some(match placed_for {
            None => partition.shard(self.members.own_shards()) == self.members.own_shard(),
            Some(expected) => partition == expected || !state.has_partition(expected),
        })
    }

    /// Whether this shard leads a partition and has loaded it. True without one.
    pub(crate) fn serves_partition(&self, partition: Option<u16>) -> bool {
        let state = self.replicated.as_ref().zip(partition);
        state.is_none_or(|(state, id)| state.serves(PartitionId(id)))
    }

    /// The local shard or the node to which this shard sends a partition's messages. `None` while it takes none.
    pub(crate) fn destination_of(&self, partition: PartitionId) -> Option<ShardId> {
        self.replicated.as_ref()?.destination_of(partition)
    }

    /// A partition whose outbox this shard can write to.
    pub(crate) fn outbox_partition(&self) -> Option<u16> {
        Some(self.replicated.as_ref()?.own_partition()?.0)
    }

    /// The partition of a copied session. This shard must lead it, and no clean connection may hold the ID with this `hash`.
    pub(crate) fn partition_for_copy(
        &self,
        client: &str,
        hash: u64,
    ) -> Result<Option<u16>, CopyOutcome> {
        let state = self.replicated.as_ref();
        state.map(|it| it.admit_copy(client, hash)).transpose()
    }
}

/// The members of shared subscriptions. On a standalone broker, all are on local shards.
impl Cluster {
    /// Picks the shard or node for a group's message. Also returns whether an online member gets
    /// it.
    ///
    /// A node is picked first, weighted by its members, and then a shard. With a hash strategy,
    /// every node picks the same member.
    pub(crate) fn pick_shard(
        &self,
        group: &GroupRoute,
        pick: &Pick,
        cursors: &mut Cursors,
        info: &ShardInfo,
    ) -> Option<(ShardId, bool)> {
        // Nodes sort after local shards.
        let last = group.shards.last()?;
        if !self.members.is_node(last.shard) {
            let shard = cursors.pick_shard(group, pick)?;
            return Some((shard, has_online(group)));
        }
        self.pick_across_nodes(group, pick, cursors, info)
    }

    /// A route whose only group has only its members on the shard or node `to`.
    /// `None` if the route is outdated, or none of them is connected and in reach, or there are no others.
    pub(crate) fn route_towards(
        &self,
        pinned: &PinnedRoute,
        group: u64,
        to: ShardId,
    ) -> Option<Route> {
        let route = pinned.pending.route();
        let group = route.groups.iter().find(|it| it.hash == group)?;
        let live = self.live_members(group);
        let there = live.as_ref().unwrap_or(group).within(|shard| shard == to)?;
        let is_usable = pinned.barriers == self.barriers_passed()
            && has_online(&there)
            && (!self.members.is_node(to) || self.live_nodes().contains(to));
        is_usable.then(|| Route {
            groups: core::iter::once(there).collect(),
            ..*route
        })
    }

    /// The address of a local shard, or those of all shards of a node that is in reach.
    pub(crate) fn addresses_of(&self, shard: ShardId) -> Vec<Address> {
        if !self.members.is_node(shard) {
            return vec![Address { node: None, shard }];
        }
        let reached = self.reached_nodes().iter();
        let peer = reached.filter(|peer| self.members.node_shard(*peer) == shard);
        peer.flat_map(|peer| self.members.shards_of(peer)).collect()
    }

    /// Nodes that are up and reachable from this shard.
    pub(crate) fn reached_nodes(&self) -> PeerSet {
        let away = self.away;
        self.members.up().without(away)
    }

    /// Whether messages can move between members: not while this shard adopts a partition map.
    pub(crate) fn is_routing_groups(&self) -> bool {
        self.replicated.as_ref().is_none_or(|it| it.is_routing())
    }

    /// Whether a group that a route lacks has no members. A fallback route lists a leader as storing, without its groups.
    pub(crate) fn lists_all_groups(&self, route: &PinnedRoute, now: Instant) -> bool {
        !self.is_replicated()
            || self.is_routing_groups()
                && !self.is_recovering(now)
                && route.barriers == self.barriers_passed()
                && route.pending.route().persistent.is_empty()
                && !route
                    .pending
                    .route()
                    .groups
                    .iter()
                    .any(|it| is_placeholder(&it.group))
    }
}
