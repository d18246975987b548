//! Who has the session of which client: the part of it that this shard decides about.
//!
//! The shard that would be the home of a client on the arbiter's node keeps its claim.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_link::NodeId;
use cluster_link::arbiter::Claims;
use shard_table::Slab;
use wire_message::{Instant, ShardId};

use super::barrier::Barriers;
use super::evacuation::{DelayedExport, DelayedImport, EvacuationProgress};
use super::members::MemberSet;
use super::migration::{Export, Merge, Migration, RelayObligations};
use super::retained::Replicas;
use super::shared::SuspendedGroups;
use crate::clients::{TimerId, Wait};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::key::OfExport;

/// How often what is under way is looked at.
const TICK: Duration = Duration::from_millis(20);

/// How long clients wait after a start for the first links with other nodes, which may have their sessions.
const GRACE: Duration = Duration::from_secs(1);

/// Pages of claims that a tick looks through for those that have another arbiter now.
const SWEEP_PAGES: usize = 256;

/// What a shard has to do with sessions of other nodes. Clients are named by the hashes of their ids.
#[derive(Debug)]
pub(crate) struct Registry {
    since: Instant,
    /// When nodes came or went last.
    pub(super) changed_at: Instant,
    /// Since when this shard does not know what others want, or which sessions they have; `None`: it does.
    pub(super) unsettled_since: Option<Instant>,
    pub(super) members: Arc<MemberSet>,
    pub(super) claims: Claims,
    /// Which nodes each shard had in mind when it had reported all its sessions.
    pub(super) reported: BTreeMap<Address, u64>,
    /// The session from which on arbiters are to be told.
    pub(super) unreported: Option<u32>,
    pub(super) is_swept: bool,
    is_ticking: bool,
    /// Whether what this node itself publishes goes on.
    has_settled: bool,
    pub(super) barriers: Barriers,
    /// Clients that wait to be connected. As many as there are connections that wait.
    pub(super) migrations: BTreeMap<u64, Migration>,
    /// Sessions that get what waited for them on other nodes.
    pub(super) merges: BTreeMap<u64, Merge>,
    /// Those of which the other node does not answer. They go on when it is heard of again, unless the session here has
    /// ended: one for each session and node at the most.
    pub(super) halted: BTreeMap<u64, Vec<Merge>>,
    /// Nodes that have older sessions of clients, to be merged next.
    pub(super) older: BTreeMap<u64, Vec<NodeId>>,
    /// What other nodes have asked for. A few for each client that connects there.
    pub(super) exports: Slab<Export, OfExport>,
    /// Clients whose sessions began here while somebody who may have had one did not answer.
    pub(super) tentative: BTreeSet<u64>,
    /// Shared subscriptions of sessions that are about to leave.
    pub(super) suspended: BTreeMap<u64, SuspendedGroups>,
    /// What is owed for those that have left.
    pub(super) relays: RelayObligations,
    /// `Some`: this node gives its clients away.
    pub(super) departure: Option<Box<EvacuationProgress>>,
    /// Delayed messages that leave.
    pub(super) sending: DelayedExport,
    /// Delayed messages of nodes that do.
    pub(super) received: DelayedImport,
}

impl Registry {
    fn new(members: Arc<MemberSet>, now: Instant) -> Self {
        Self {
            since: now,
            changed_at: now,
            unsettled_since: None,
            members,
            claims: Claims::default(),
            reported: BTreeMap::new(),
            unreported: None,
            is_swept: true,
            is_ticking: false,
            has_settled: false,
            barriers: Barriers::default(),
            migrations: BTreeMap::new(),
            merges: BTreeMap::new(),
            halted: BTreeMap::new(),
            older: BTreeMap::new(),
            exports: Slab::new(),
            tentative: BTreeSet::new(),
            suspended: BTreeMap::new(),
            relays: RelayObligations::default(),
            departure: None,
            sending: DelayedExport::default(),
            received: DelayedImport::default(),
        }
    }

    fn is_busy(&self) -> bool {
        self.unreported.is_some()
            || !self.is_swept
            || self.barriers.is_busy()
            || !self.migrations.is_empty()
            || !self.merges.is_empty()
            || !self.suspended.is_empty()
            || self.relays.is_busy(self.members.up, self.barriers.missed)
            || self.departure.is_some()
            || self.sending.is_busy()
            || self.received.is_busy()
    }
}

impl Engine {
    /// This process is about to become a node: nobody is served before [`Self::set_members`] was called. What is published
    /// without a word of other nodes would not reach them.
    pub fn await_members(&mut self) {
        self.cluster.early = Some(Vec::new());
    }

    /// Nodes came or went. From the first call on this shard belongs to a cluster.
    pub fn set_members(&mut self, members: Arc<MemberSet>, now: Instant, out: &mut Outputs) {
        self.clients.cluster.residencies_mut().own = self.hash_of_node(members.own);
        let before = self.cluster.registry.as_deref().map(|it| it.members.up);
        if before.is_some_and(|before| !before.without(members.up).is_empty()) {
            // Of what was retained last on a node that is down, only some may have heard.
            members
                .up
                .iter()
                .for_each(|peer| self.compare_replicas(Some(peer)));
        }
        match self.cluster.registry.as_deref_mut() {
            Some(registry) => {
                if registry.members.voters != members.voters {
                    registry.unsettled_since = Some(now);
                }
                (registry.members, registry.changed_at) = (members, now);
                // It may have to meet others again.
                registry.has_settled = false;
            }
            None => self.cluster.registry = Some(Box::new(Registry::new(members, now))),
        }
        for key in self.cluster.early.take().into_iter().flatten() {
            self.resume(key, Wait::Claimed, out);
        }
        self.resume_relays(now);
        self.report_anew(now);
        self.barrier_without_absent(now, out);
    }

    /// What stays and witnesses call a node.
    pub(super) fn hash_of_node(&self, node: NodeId) -> u64 {
        self.info.seed.hash(&node.0)
    }

    /// Has [`Self::tick_cluster`] called, again and again while something is under way.
    pub(super) fn tick_soon(&mut self, now: Instant) {
        if let Some(registry) = self.cluster.registry.as_deref_mut()
            && !core::mem::replace(&mut registry.is_ticking, true)
        {
            let wheel = &mut self.clients.wheel;
            wheel.schedule(now + TICK, TimerId::Cluster.to_bits());
        }
    }

    /// Goes on with what is done piece by piece, and asks again where no answer came.
    pub(crate) fn tick_cluster(&mut self, now: Instant, out: &mut Outputs) {
        if let Some(registry) = self.cluster.registry.as_deref_mut() {
            registry.is_ticking = false;
            let (members, claims) = (&registry.members, &mut registry.claims);
            let is_mine = |client| members.arbiter(client) == members.own;
            registry.is_swept = registry.is_swept || claims.sweep(SWEEP_PAGES, is_mine);
        }
        self.release_progress();
        self.tell_replicas(now, out);
        self.tick_anti_entropy(now, out);
        self.tick_read_through(now, out);
        self.report_more(now, out);
        self.tick_barriers(now, out);
        self.tick_dedup_lookups(now, out);
        self.tick_migrations(now, out);
        self.tick_merges(now, out);
        self.expire_dedup(now);
        self.tick_suspended_groups(now, out);
        self.tick_relays(now, out);
        self.look_for_members(now);
        self.give_away(now, out);
        self.send_delays(now, out);
        self.tell_received(now, out);
        let is_settling_in = self.is_settling_in(now);
        if let Some(registry) = self.cluster.registry.as_deref_mut()
            && !is_settling_in
            && !core::mem::replace(&mut registry.has_settled, true)
        {
            self.unblock_internal();
        }
        let registry = self.cluster.registry.as_deref();
        let replicas = self.cluster.replicas.as_deref();
        let is_busy =
            registry.is_some_and(Registry::is_busy) || self.cluster.dedup_lookups.is_busy();
        if is_busy || is_settling_in || replicas.is_some_and(Replicas::is_busy) {
            self.tick_soon(now);
        }
    }

    /// Whether this node has just started, and does not know yet what others want that are there. Neither clients nor it
    /// itself publish anything then: it would not reach them.
    pub(crate) fn is_settling_in(&self, now: Instant) -> bool {
        if self.cluster.early.is_some() {
            return true;
        }
        let registry = self.cluster.registry.as_deref();
        registry.is_some_and(|registry| {
            let up = registry.members.up;
            let mut met = up.iter().map(|peer| self.cluster.nodes.contains_key(&peer));
            let knows_all = self.cluster.asked.is_empty() && met.all(|is_met| is_met);
            now.since(registry.since) < GRACE && (up.is_empty() || !knows_all)
        })
    }

    /// Whether there is a link with each node that is up.
    pub(super) fn has_met_all(&self) -> bool {
        let registry = self.cluster.registry.as_deref();
        let mut up = registry.into_iter().flat_map(|it| it.members.up.iter());
        up.all(|peer| self.cluster.nodes.contains_key(&peer))
    }

    /// The shard that keeps the claim to a client id; `None` if it can't be reached yet.
    pub(super) fn arbiter_of(&self, client: u64) -> Option<Address> {
        let registry = self.cluster.registry.as_deref()?;
        self.home_on(registry.members.arbiter(client), client)
    }

    /// The shard where the session of a client lives, if it is on this node.
    pub(super) fn home_on(&self, node: NodeId, client: u64) -> Option<Address> {
        let members = &self.cluster.registry.as_deref()?.members;
        if node == members.own {
            return Some(self.own_address());
        }
        let peer = members.peer(node)?;
        let shards = self.cluster.nodes.get(&peer)?.partner.shards;
        let shard = client % u64::from(shards.max(1));
        Some(Address {
            node: Some(peer),
            shard: ShardId(u8::try_from(shard).ok()?),
        })
    }

    /// All other shards of this node, and those of nodes that are up.
    pub(super) fn others(&self) -> Vec<Address> {
        let Some(registry) = self.cluster.registry.as_deref() else {
            return Vec::new();
        };
        let shards = |count: usize| (0..=u8::MAX).map(ShardId).take(count);
        let near = shards(self.info.shards).filter(|shard| *shard != self.info.shard);
        let near = near.map(|shard| Address { node: None, shard });
        let nodes = self.cluster.nodes.iter();
        let nodes = nodes.filter(|(peer, _)| registry.members.up.contains(**peer));
        let far = nodes.flat_map(|(peer, node)| {
            let node_shards = shards(node.partner.shards.into());
            let node = Some(*peer);
            node_shards.map(move |shard| Address { node, shard })
        });
        near.chain(far).collect()
    }

    /// All other nodes that are up and can be asked.
    pub(super) fn met_nodes(&self) -> Vec<NodeId> {
        let Some(registry) = self.cluster.registry.as_deref() else {
            return Vec::new();
        };
        let up = registry.members.up.iter();
        let met = up.filter(|peer| self.cluster.nodes.contains_key(peer));
        met.filter_map(|peer| registry.members.node(peer)).collect()
    }
}
