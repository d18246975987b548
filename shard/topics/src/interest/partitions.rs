//! Partition marks, which tell other nodes what a partition subscribes to once all its replicas are down.
//!
//! A mark is announced as one more filter, which is derived from the partition and the real filter's key and has the same owner.

use cluster_link::interest::{InterestEntry, Wanted};
use cluster_link::{Peer, PeerSet};
use wire_message::{FilterRef, ShardId};

use super::exact::truncate_hash;
use super::nodes::pattern;
use super::remote::RemoteNodes;
use super::{Interest, Mark};
use crate::topic_key::key_text;
use crate::{DEPTH_MAX, FilterKey, GroupRoute, Route, filter_key};

/// Begins the name of a reserved group, which stands in for the subscriptions of a partition that is out of service. The group of a
/// shared subscription follows.
pub const PLACEHOLDER_PREFIX: &str = "$skein:suspended:";

/// The placeholder that a route lists if a partition without a leader may subscribe to the topic.
pub const LEADERLESS_GROUP: &str = "$skein:suspended:#";

/// A partition without a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaderless {
    /// Its number.
    pub partition: u16,
    /// The node whose filters and marks include the partition's. Without one, it may subscribe to anything.
    pub last_leader: Option<Peer>,
}

/// These methods are for cluster nodes, and may panic in a standalone process.
impl Interest {
    /// Adds or removes the mark of one non-shared subscription of a partition.
    pub fn mark_partition(
        &mut self,
        is_added: bool,
        filter: FilterRef<'_>,
        shard: ShardId,
        partition: u16,
    ) {
        let key = filter_key(filter, self.seed);
        if key == FilterKey::Everywhere {
            let text = leading_wildcard_mark(partition);
            if let Ok(mark) = FilterRef::new(&text) {
                let change = if is_added { Self::add } else { Self::remove };
                change(self, mark, shard, Mark::Transient);
            }
            return;
        }
        let hash = key_mark(self.seed.hash(key_text(filter, key).as_bytes()), partition);
        let exact = &mut self.owned.exact;
        let was_wanted = exact.has(hash);
        if is_added {
            exact.add(hash, shard, Mark::Transient);
        } else {
            exact.remove(hash, shard, Mark::Transient);
        }
        if exact.has(hash) != was_wanted && self.is_announcing() {
            self.announce_exact(is_added, hash);
        }
    }

    /// Adds [`LEADERLESS_GROUP`] to the routes of the topics that these partitions may want. Replaces the previous ones.
    pub fn set_leaderless(&mut self, partitions: impl Iterator<Item = Leaderless> + Clone) {
        let known = &mut self.remote_mut().leaderless;
        if !partitions.clone().eq(known.iter().copied()) {
            *known = partitions.collect();
            self.versions.bump_all();
        }
    }
}

impl RemoteNodes {
    /// Adds [`LEADERLESS_GROUP`] to the route of a topic or wildcard filter, given the nodes that want it and those that store it.
    pub(super) fn add_leaderless(
        &self,
        text: &str,
        wanted: &Wanted,
        persistent: PeerSet,
        route: &mut Route,
    ) {
        let may_subscribe = |it: &Leaderless| {
            it.last_leader.is_none_or(|peer| {
                self.filters.unknown().contains(peer)
                    || persistent.contains(peer) && self.has_mark(peer, it.partition, text)
            })
        };
        if self.leaderless.iter().any(may_subscribe) {
            route.groups.extend([group(LEADERLESS_GROUP.into(), "")]);
        }
        // Shared subscriptions have no marks: one that has survived has a member on a live node.
        for one in &wanted.groups {
            let mut last_leaders = self.leaderless.iter().filter_map(|it| it.last_leader);
            if last_leaders.any(|peer| one.peers.contains(peer)) {
                let name = one
                    .group
                    .strip_prefix(PLACEHOLDER_PREFIX)
                    .unwrap_or(&one.group);
                let name = format!("{PLACEHOLDER_PREFIX}{name}");
                route.groups.extend([group(name.into(), &one.filter)]);
            }
        }
    }

    /// Whether a node has marked a key of `text` that this shard owns, or a leading wildcard.
    fn has_mark(&self, peer: Peer, partition: u16, text: &str) -> bool {
        let prefixes = text.match_indices('/').map(|(end, _)| &text[..end]);
        let keys = prefixes.take(DEPTH_MAX).chain([text]);
        keys.map(|key| InterestEntry::Exact(key_mark(self.seed.hash(key.as_bytes()), partition)))
            .chain([pattern(&leading_wildcard_mark(partition), "")])
            .any(|mark| self.filters.subscribed_peers(&mark).contains(peer))
    }
}

fn group(group: Box<str>, filter: &str) -> GroupRoute {
    GroupRoute {
        group,
        filter: filter.into(),
        hash: 0,
        has_persistent: true,
        shards: Box::default(),
    }
}

/// Changes only the upper half of a key's hash, because the lower one selects the owner.
fn key_mark(hash: u64, partition: u16) -> u64 {
    let salt = (u32::from(partition) + 1).wrapping_mul(0x9e37_79b9);
    truncate_hash(hash) ^ u64::from(salt) << 32
}

/// Such filters have no key, and every shard holds them.
fn leading_wildcard_mark(partition: u16) -> String {
    format!("+/$skein:partition:{partition}")
}
