//! Shared subscriptions in a cluster: each message goes to one group member across all nodes.
//!
//! A migrating session must be a member on only one node, so it leaves its groups before the tail
//! of its queue is exported.

mod failover;

use core::time::Duration;
use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::arbiter::OWN;
use cluster_link::interest::Members;
use shard_topics::{GroupRoute, GroupShard, Pick, Strategy, SubscriptionId};
use store_model::StoredSubscription;
use wire_message::{ClientId, Instant, Message, Qos, ShardId, ShardSet};

use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::limits::ASIDE_MAX;
use crate::routing::{Envelope, Request};

pub(crate) use self::failover::{SharedFailover, Undelivered};

/// How long memberships stay suspended if the migration does not complete.
const SUSPENSION_MAX: Duration = Duration::from_secs(10);

/// Group memberships of a session that are suspended for its migration.
#[derive(Debug)]
pub(crate) struct SuspendedGroups {
    subscriptions: Vec<StoredSubscription>,
    since: Instant,
    /// Messages and their groups, received after rejoining for a second node's fetch. The first
    /// node may still complete its migration without them.
    late: Vec<(Arc<Message>, u64)>,
    /// Whether everything queued before the suspension has been exported.
    is_tail_exported: bool,
}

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
        let Members { online, offline } = own.told();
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
        let reached = self.reached_nodes().iter();
        reached.map(|peer| self.node_shard(peer)).collect()
    }

    /// Whether a session of the client is being fetched or merged from another node.
    pub(crate) fn is_migrating_here(&self, client: &ClientId) -> bool {
        let hash = || self.clients.hash_of(client.as_str());
        self.cluster.members.is_joined() && self.cluster.migrations.is_incoming(hash())
    }

    /// The shared subscriptions of a session.
    pub(crate) fn groups_of(&self, key: SessionKey) -> Vec<SubscriptionId> {
        let session = self.clients.sessions.get(key).into_iter();
        let ids = session.flat_map(|session| session.subscriptions.as_slice());
        let ids = ids.map(|bits| SubscriptionId::from_bits(*bits));
        ids.filter(|id| id.group().is_some()).collect()
    }

    /// Suspends a session's group memberships. They stay in the store until the session is removed.
    pub(super) fn leave_groups(
        &mut self,
        key: SessionKey,
        client: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let mark = session.mark;
        let mut subscriptions = Vec::new();
        for id in self.groups_of(key) {
            subscriptions.extend(self.subscription_as_stored(key, id));
            self.end_subscription(key, id, mark, out);
            self.forget_subscription(key, id);
        }
        if self.cluster.members.is_joined() && !subscriptions.is_empty() {
            let since = now;
            let suspended = SuspendedGroups {
                subscriptions,
                since,
                late: Vec::new(),
                is_tail_exported: false,
            };
            self.cluster.suspended.insert(client, suspended);
        }
    }

    /// Records that the tail of a session's queue has been exported.
    pub(super) fn mark_tail_exported(&mut self, client: u64) {
        if let Some(suspended) = self.cluster.suspended.get_mut(&client) {
            suspended.is_tail_exported = true;
        }
    }

    /// Whether a session may hold group messages that have not been exported.
    pub(super) fn has_more_for_groups(&self, key: SessionKey, client: u64) -> bool {
        let suspended = self.cluster.suspended.get(&client);
        suspended.map_or_else(
            || !self.groups_of(key).is_empty(),
            |it| !it.is_tail_exported,
        )
    }

    /// Restores suspended memberships, because the session stays or its client has reconnected.
    pub(super) fn rejoin_groups(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let Some(suspended) = self.cluster.suspended.remove(&client) else {
            return;
        };
        self.clients.now = now;
        let Some(key) = self.clients.find_hashed(client) else {
            return;
        };
        let mut updates = Vec::new();
        for subscription in &suspended.subscriptions {
            self.restore_subscription(key, subscription, &mut updates);
        }
        self.notify_owners(updates, Request::Nobody, out);
    }

    /// Restores memberships temporarily when a second node fetches the session, so that the export
    /// has all subscriptions and the groups keep a member meanwhile.
    pub(super) fn rejoin_temporarily(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let Some(suspended) = self.cluster.suspended.get_mut(&client) else {
            return;
        };
        let rejoined = SuspendedGroups {
            subscriptions: Vec::new(),
            since: now,
            late: core::mem::take(&mut suspended.late),
            is_tail_exported: suspended.is_tail_exported,
        };
        self.rejoin_groups(client, now, out);
        self.cluster.suspended.insert(client, rejoined);
    }

    /// Records a group delivery that a migration may leave behind.
    pub(crate) fn note_member(&mut self, key: SessionKey, envelope: &mut Envelope<'_>, group: u64) {
        self.clients
            .cluster
            .dedup_mut()
            .note_shared(key, envelope, group);
        if !self.cluster.suspended.is_empty()
            && let Some(session) = self.clients.sessions.get(key)
            && let client = self.clients.hash_of(session.client.as_str())
            && let Some(suspended) = self.cluster.suspended.get_mut(&client)
            && suspended.late.len() < ASIDE_MAX
            && envelope.message().qos != Qos::AtMostOnce
        {
            suspended.late.push((Arc::clone(envelope.owned()), group));
        }
    }

    /// Takes the group messages that a migrated session left behind, for redispatch.
    pub(super) fn take_unshared(
        &mut self,
        key: SessionKey,
        client: u64,
    ) -> Vec<(Arc<Message>, u64)> {
        let mut shared = self.clients.cluster.dedup_mut().take_shared(key);
        let suspended = self.cluster.suspended.remove(&client);
        shared.extend(suspended.into_iter().flat_map(|suspended| suspended.late));
        shared
    }

    pub(super) fn tick_suspended_groups(&mut self, now: Instant, out: &mut Outputs) {
        let suspended = self.cluster.suspended.iter();
        let late = suspended.filter(|(_, suspended)| now.since(suspended.since) >= SUSPENSION_MAX);
        let late: Vec<u64> = late.map(|(client, _)| *client).collect();
        for client in late {
            self.rejoin_groups(client, now, out);
        }
    }
}
