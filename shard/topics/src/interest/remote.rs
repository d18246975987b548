//! The interest of other nodes in the topics that this shard owns.

use cluster_link::interest::{Group, RemoteInterest, Scope, Wanted};
use cluster_link::{Peer, PeerSet};
use wire_message::{FilterRef, Seed, ShardId, ShardSet};

use super::nodes::InterestChange;
use super::partitions::Leaderless;
use crate::index::group_hash;
use crate::{DepthSet, GroupRoute, GroupShard, Route, TopicKey};

/// Fingerprint bits for filters and nodes. With 100 million filters on 20 nodes, the false positive
/// rate per node is 1 in 1,700.
const PRECISION: u32 = 38;

/// The pseudo shard ID of another node in routes, numbered after the local `shards`.
///
/// # Panics
///
/// If shards and nodes together exceed the ID range.
#[must_use]
pub fn node_shard(peer: Peer, shards: usize) -> ShardId {
    let number = u8::try_from(shards + usize::from(peer.0));
    ShardId(number.expect("nodes are numbered as far as there is room behind the shards"))
}

/// The interest of other nodes, and local changes not yet announced to them.
#[derive(Debug)]
pub(super) struct RemoteNodes {
    pub(super) filters: RemoteInterest,
    shards: usize,
    pub(super) seed: Seed,
    /// The key depths of remote filters, possibly including removed ones.
    pub(super) depths: DepthSet,
    /// Whether changes must be announced to other nodes.
    pub(super) is_announcing: bool,
    /// Whether nodes announce which filters persistent sessions subscribe to.
    pub(super) announces_marks: bool,
    /// The shards that every route includes as persistent destinations, whatever their interest.
    pub(super) fallback: Option<ShardSet>,
    pub(super) leaderless: Vec<Leaderless>,
    pub(super) changes: Vec<InterestChange>,
}

impl RemoteNodes {
    pub(super) fn new(shard: ShardId, seed: Seed, shards: usize) -> Self {
        let scope = Scope {
            shard,
            shards,
            seed,
            precision: PRECISION,
        };
        Self {
            filters: RemoteInterest::new(scope),
            shards,
            seed,
            depths: DepthSet::default(),
            is_announcing: false,
            announces_marks: false,
            fallback: None,
            leaderless: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Adds the nodes that want a topic, as its owner knows them.
    pub(super) fn route(&self, key: TopicKey<'_>, route: &mut Route) {
        let wanted = self.wanted(key);
        self.add_wanted(
            &wanted,
            || self.filters.persistent(key.hash(), &wanted),
            route,
        );
        self.add_fallback(key, route);
    }

    /// Adds the fallback, and the nodes that want the topics of one wildcard filter outside `$SYS`.
    pub(super) fn route_of_wildcard(&self, filter: FilterRef<'_>, route: &mut Route) {
        let (wanted, marked) = self.filters.lookup_wildcard(filter.as_str());
        self.add_wanted(&wanted, || marked, route);
        if !self.leaderless.is_empty() {
            self.add_leaderless(filter.as_str(), &wanted, marked, route);
        }
        if let Some(fallback) = &self.fallback {
            route.shards.union_with(fallback);
            route.persistent.union_with(fallback);
        }
    }

    /// Adds nodes and groups to a route. `marked` returns the nodes with a persistence mark.
    fn add_wanted(&self, wanted: &Wanted, marked: impl FnOnce() -> PeerSet, route: &mut Route) {
        for shard in self.shards_of(wanted.peers) {
            route.shards.insert(shard);
            // Without persistence marks, only the node knows whether its sessions are persistent,
            // so assume that they are.
            if !self.announces_marks {
                route.persistent.insert(shard);
            }
        }
        if self.announces_marks {
            for shard in self.shards_of(marked()) {
                route.persistent.insert(shard);
            }
        }
        for group in wanted.groups.iter().filter(|group| !is_everywhere(group)) {
            self.add_group(group, route);
        }
    }

    /// Adds the fallback, and the shared subscriptions of other nodes with a leading wildcard.
    pub(super) fn everywhere(&self, key: TopicKey<'_>, route: &mut Route) {
        self.add_fallback(key, route);
        if !self.filters.has_leading_wildcard() {
            return;
        }
        let wanted = self.wanted(key);
        for group in wanted.groups.iter().filter(|group| is_everywhere(group)) {
            self.add_group(group, route);
        }
    }

    fn add_fallback(&self, key: TopicKey<'_>, route: &mut Route) {
        if !self.leaderless.is_empty() && !is_local(key) {
            let wanted = self.wanted(key);
            let marked = self.filters.persistent(key.hash(), &wanted);
            self.add_leaderless(key.topic().as_str(), &wanted, marked, route);
        }
        if let Some(fallback) = &self.fallback
            && !is_local(key)
        {
            route.shards.union_with(fallback);
            route.persistent.union_with(fallback);
        }
    }

    /// The nodes and the remote groups that subscribe to a topic.
    fn wanted(&self, key: TopicKey<'_>) -> Wanted {
        let mut wanted = Wanted::default();
        if !is_local(key) {
            self.filters.lookup(key.topic(), key.hash(), &mut wanted);
        }
        wanted
    }

    fn shards_of(&self, peers: PeerSet) -> impl Iterator<Item = ShardId> {
        peers.iter().map(|peer| node_shard(peer, self.shards))
    }

    /// Adds the remote members of a group to `route`. A node that announces no count has
    /// one online member.
    fn add_group(&self, group: &Group, route: &mut Route) {
        let members = self.filters.members(group);
        let members = members.map(|(peer, members)| GroupShard {
            shard: node_shard(peer, self.shards),
            online: members.online,
            offline: members.offline,
        });
        let groups = route.groups.to_mut();
        let known = groups
            .iter_mut()
            .find(|known| known.group == group.group && known.filter == group.filter);
        if let Some(known) = known {
            known.shards = known.shards.iter().copied().chain(members).collect();
            return;
        }
        groups.push(GroupRoute {
            hash: group_hash(&group.group, &group.filter, self.seed),
            has_persistent: false,
            shards: members.collect(),
            group: group.group.clone(),
            filter: group.filter.clone(),
        });
    }
}

/// Whether the filter begins with a wildcard.
fn is_everywhere(group: &Group) -> bool {
    group.filter.starts_with(['+', '#'])
}

/// `$SYS` topics are local to each node.
fn is_local(key: TopicKey<'_>) -> bool {
    key.topic().as_str().starts_with("$SYS/")
}
