//! What the sessions of other nodes want, of the topics that this shard owns.

use cluster_link::interest::{Group, RemoteInterest, Scope, Wanted};
use cluster_link::{Peer, PeerSet};
use wire_message::{Seed, ShardId};

use super::nodes::WishChange;
use crate::index::group_hash;
use crate::{DepthSet, GroupRoute, GroupShard, Route, TopicKey};

/// Bits that tell filters and nodes apart. With 100 million filters on 20 nodes, one of 1,700 other topics is sent to each
/// of them in vain.
const PRECISION: u32 = 38;

/// The number under which routes name another node: behind the `shards` of this process. To those who publish,
/// a node is one more shard.
///
/// # Panics
///
/// If shards and nodes together are more than there are numbers.
#[must_use]
pub fn node_shard(peer: Peer, shards: usize) -> ShardId {
    let number = u8::try_from(shards + usize::from(peer.0));
    ShardId(number.expect("nodes are numbered as far as there is room behind the shards"))
}

/// The interest of other nodes, and what they are still to be told of this one's.
#[derive(Debug)]
pub(super) struct Far {
    pub(super) remote: RemoteInterest,
    shards: usize,
    seed: Seed,
    /// Depths at which filters of other nodes have their keys; some of those filters may have gone.
    pub(super) depths: DepthSet,
    /// Whether anybody is to be told.
    pub(super) is_watched: bool,
    pub(super) changes: Vec<WishChange>,
}

impl Far {
    pub(super) fn new(shard: ShardId, seed: Seed, shards: usize) -> Self {
        let scope = Scope {
            shard,
            shards,
            precision: PRECISION,
        };
        Self {
            remote: RemoteInterest::new(scope),
            shards,
            seed,
            depths: DepthSet::default(),
            is_watched: false,
            changes: Vec::new(),
        }
    }

    /// Adds the nodes that want a topic, as its owner knows them.
    pub(super) fn route(&self, key: TopicKey<'_>, route: &mut Route) {
        let wanted = self.wanted(key);
        for shard in self.shards_of(wanted.peers) {
            route.shards.insert(shard);
            // Whether their sessions outlive their connections is known to them only.
            route.persistent.insert(shard);
        }
        for group in wanted.groups.iter().filter(|group| !is_everywhere(group)) {
            self.add_group(group, route);
        }
    }

    /// Adds the shared subscriptions of other nodes that every shard holds.
    pub(super) fn everywhere(&self, key: TopicKey<'_>, route: &mut Route) {
        if !self.remote.has_everywhere() {
            return;
        }
        let wanted = self.wanted(key);
        for group in wanted.groups.iter().filter(|group| is_everywhere(group)) {
            self.add_group(group, route);
        }
    }

    fn wanted(&self, key: TopicKey<'_>) -> Wanted {
        let mut wanted = Wanted::default();
        // What a broker tells about itself stays with those who are connected to it.
        if !key.topic().as_str().starts_with("$SYS/") {
            self.remote.lookup(key.topic(), key.hash(), &mut wanted);
        }
        wanted
    }

    fn shards_of(&self, peers: PeerSet) -> impl Iterator<Item = ShardId> {
        peers.iter().map(|peer| node_shard(peer, self.shards))
    }

    /// A node of an earlier version counts as one member that is there.
    fn add_group(&self, group: &Group, route: &mut Route) {
        let members = self.remote.members(group);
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
