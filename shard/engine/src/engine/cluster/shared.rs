//! Shared subscriptions in a cluster: each message goes to one group member across all nodes.

use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::interest::Members;
use shard_topics::{GroupRoute, GroupShard, Pick, Strategy, SubscriptionId};
use wire_message::{Message, Qos, ShardId, ShardSet};

use super::members::OWN;
use crate::engine::Engine;
use crate::key::SessionKey;

impl Engine {
    /// Picks the shard or node for a group's message. Also returns whether an online member gets
    /// it.
    ///
    /// A node is picked first, weighted by its members, and then a shard. With a hash strategy,
    /// every node picks the same member.
    pub(crate) fn pick_shard(
        &mut self,
        group: &GroupRoute,
        pick: &Pick,
    ) -> Option<(ShardId, bool)> {
        let has_online = |group: &GroupRoute| group.shards.iter().any(|members| members.online > 0);
        // Nodes sort after local shards.
        let last = group.shards.last()?;
        if !self.is_node(last.shard) {
            let shard = self.router.cursors_mut().pick_shard(group, pick)?;
            return Some((shard, has_online(group)));
        }
        let live = self.live_members(group);
        let group = live.as_ref().unwrap_or(group);
        let near = self.eligible_members(group, pick.strategy);
        let members = near.as_ref().unwrap_or(group);
        let online = has_online(members);
        let nodes = self.by_node(members);
        let mix = |number: u64| self.info.seed.hash(&number.to_le_bytes());
        let node = Pick {
            client: mix(pick.client),
            topic: mix(pick.topic),
            random: mix(pick.random),
            ..*pick
        };
        let picked = self.router.cursors_mut().pick_shard(&nodes, &node)?;
        if self.is_node(picked) {
            return Some((picked, online));
        }
        let here = members.within(|shard| !self.is_node(shard));
        let here = here.as_ref().unwrap_or(members);
        let shard = self.router.cursors_mut().pick_shard(here, pick)?;
        Some((shard, online))
    }

    /// Aggregates members by node, in a cluster-wide order. This shard represents the local node.
    fn by_node(&self, group: &GroupRoute) -> GroupRoute {
        let mut own = Members::default();
        let mut nodes = Vec::with_capacity(group.shards.len());
        let known = &self.cluster.members;
        for members in &group.shards {
            let peer = members.shard.index().checked_sub(self.info.shards);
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
            let shard = self.info.shard;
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
            shards: nodes.into_iter().map(|(_, members)| members).collect(),
        }
    }

    /// The eligible members, or `None` for all. Nodes that are down are skipped if there are
    /// others, and [`Strategy::Local`] prefers this node.
    fn eligible_members(&self, group: &GroupRoute, strategy: Strategy) -> Option<GroupRoute> {
        let is_here = |shard: ShardId| !self.is_node(shard);
        if strategy == Strategy::Local
            && let Some(here) = group.within(is_here)
            && here.shards.iter().any(|members| members.online > 0)
        {
            return Some(here);
        }
        self.cluster.members.set()?;
        let live = self.live_nodes();
        group.within(|shard| is_here(shard) || live.contains(shard))
    }

    /// The virtual shard IDs of the reachable nodes.
    fn live_nodes(&self) -> ShardSet {
        let reached = self.cluster.reached_nodes().iter();
        reached.map(|peer| self.node_shard(peer)).collect()
    }

    /// Redispatches a message whose picked member has left. Returns whether it is stored meanwhile.
    pub(crate) fn redispatch_stored(&mut self, message: Arc<Message>, group: u64) -> bool {
        if message.qos() != Qos::AtMostOnce
            && self.cluster.is_replicated()
            && self.clients.store.journal().can_write()
        {
            return self.redispatch_replicated(message, group);
        }
        self.redispatch(message, group, Vec::new());
        false
    }

    /// The shared subscriptions of a session.
    pub(crate) fn groups_of(&self, key: SessionKey) -> Vec<SubscriptionId> {
        let session = self.clients.sessions.get(key).into_iter();
        let ids = session.flat_map(|session| session.subscriptions.as_slice());
        let ids = ids.map(|bits| SubscriptionId::from_bits(*bits));
        ids.filter(|id| id.group().is_some()).collect()
    }
}
