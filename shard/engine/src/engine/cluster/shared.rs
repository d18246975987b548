//! Shared subscriptions in a cluster: each message goes to one group member across all nodes.

use cluster_link::Peer;
use cluster_link::interest::Members;
use shard_topics::{Cursors, GroupRoute, GroupShard, Pick, Strategy};
use wire_message::{ShardId, ShardSet};

use super::Cluster;
use super::members::OWN;
use crate::settings::ShardInfo;

impl Cluster {
    pub(super) fn pick_across_nodes(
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
    pub(super) fn live_nodes(&self) -> ShardSet {
        let reached = self.reached_nodes().iter();
        reached.map(|peer| self.members.node_shard(peer)).collect()
    }
}

pub(super) fn has_online(group: &GroupRoute) -> bool {
    group.shards.iter().any(|members| members.online > 0)
}
