//! Shared subscriptions in a cluster: each message goes to one group member across all nodes.

use cluster_link::Peer;
use cluster_link::interest::Members;
use shard_topics::{Cursors, GroupRoute, GroupShard, Pick, Route, Strategy, SubscriptionId};
use wire_message::{ShardId, ShardSet};

use super::Cluster;
use super::members::OWN;
use crate::clients::Clients;
use crate::interface::Address;
use crate::key::SessionKey;
use crate::routing::PinnedRoute;
use crate::settings::ShardInfo;

impl Clients {
    /// The shared subscriptions of a session.
    pub(crate) fn groups_of(&self, key: SessionKey) -> Vec<SubscriptionId> {
        let session = self.sessions.get(key).into_iter();
        let ids = session.flat_map(|session| session.subscriptions.as_slice());
        let ids = ids.map(|bits| SubscriptionId::from_bits(*bits));
        ids.filter(|id| id.group().is_some()).collect()
    }
}

impl Cluster {
    /// Picks the shard or node for a group's message. Also returns whether an online member gets
    /// it.
    ///
    /// A node is picked first, weighted by its members, and then a shard. With a hash strategy,
    /// every node picks the same member.
    #[inline]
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

    #[inline(never)]
    fn pick_across_nodes(
        &self,
        group: &GroupRoute,
        pick: &Pick,
        cursors: &mut Cursors,
        info: &ShardInfo,
    ) -> Option<(ShardId, bool)> {
        let live = self.live_members(group);
        let group = live.as_ref().unwrap_or(group);
        let eligible = self.eligible_members(group, pick.strategy);
        let members = eligible.as_ref().unwrap_or(group);
        let online = has_online(members);
        let nodes = self.by_node(members);
        let mix = |number: u64| info.seed.hash(&number.to_le_bytes());
        let node = Pick {
            client: mix(pick.client),
            topic: mix(pick.topic),
            random: mix(pick.random),
            ..*pick
        };
        let picked = cursors.pick_shard(&nodes, &node)?;
        if self.members.is_node(picked) {
            return Some((picked, online));
        }
        let here = members.within(|shard| !self.members.is_node(shard));
        let here = here.as_ref().unwrap_or(members);
        let shard = cursors.pick_shard(here, pick)?;
        Some((shard, online))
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

    /// Aggregates members by node, in a cluster-wide order. This shard represents the local node.
    fn by_node(&self, group: &GroupRoute) -> GroupRoute {
        let mut own = Members::default();
        let mut nodes = Vec::with_capacity(group.shards.len());
        let known = &self.members;
        for members in &group.shards {
            let peer = members.shard.index().checked_sub(self.members.own_shards());
            let Some(peer) = peer.and_then(|peer| u8::try_from(peer).ok()) else {
                own.online += members.online;
                own.offline += members.offline;
                continue;
            };
            let node = known.node(Peer(peer));
            nodes.push((node, *members));
        }
        let Members { online, offline } = own.announced();
        if online + offline > 0 {
            let shard = self.members.own_shard();
            let node = known.node(OWN);
            let own = GroupShard {
                shard,
                online,
                offline,
            };
            nodes.push((node, own));
        }
        nodes.sort_unstable_by_key(|(node, _)| *node);
        GroupRoute {
            group: Box::default(),
            filter: Box::default(),
            // Use a round-robin cursor separate from the one for local shards.
            hash: !group.hash,
            has_persistent: group.has_persistent,
            shards: nodes.into_iter().map(|(_, members)| members).collect(),
        }
    }

    /// The eligible members, or `None` for all. Nodes that are down are skipped if there are
    /// others, and [`Strategy::Local`] prefers this node.
    fn eligible_members(&self, group: &GroupRoute, strategy: Strategy) -> Option<GroupRoute> {
        let is_here = |shard: ShardId| !self.members.is_node(shard);
        if strategy == Strategy::Local
            && let Some(here) = group.within(is_here)
            && here.shards.iter().any(|members| members.online > 0)
        {
            return Some(here);
        }
        self.members.set()?;
        let live = self.live_nodes();
        group.within(|shard| is_here(shard) || live.contains(shard))
    }

    /// The virtual shard IDs of the reachable nodes.
    fn live_nodes(&self) -> ShardSet {
        let reached = self.reached_nodes().iter();
        reached.map(|peer| self.members.node_shard(peer)).collect()
    }
}

fn has_online(group: &GroupRoute) -> bool {
    group.shards.iter().any(|members| members.online > 0)
}
