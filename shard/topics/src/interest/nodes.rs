//! The exchange of interest between cluster nodes.

use cluster_link::interest::{Delta, InterestEntry, Members, Pattern, Repair, RepairRequest};
use cluster_link::{Peer, PeerSet};
use wire_message::{FilterRef, FilterTarget, ShardId};

use super::exact::truncate_hash;
use super::remote::RemoteNodes;
use super::{Interest, ScanPosition};
use crate::{Bucket, FilterId, FilterKey, filter_key};

/// A filter that gained its first subscriber on this node, or lost its last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterestChange {
    /// Whether the interest was added.
    pub is_wanted: bool,
    /// Selects the destination shard on other nodes.
    pub key: FilterKey,
    /// The filter.
    pub interest_entry: InterestEntry,
    /// The filter's position in [`Interest::walk`].
    pub place: ScanPosition,
}

/// Pages of a few hundred filters that are swept at once.
const SWEEP: usize = 1 << 20;

/// These methods are for cluster nodes, and may panic in a standalone process.
impl Interest {
    /// Adds a node, which gets all messages until its interest is known. Query each of its `shards`
    /// with [`Self::repair_request`].
    pub fn open_peer(&mut self, peer: Peer, shards: usize) {
        let remote = self.remote_mut();
        remote.is_announcing = true;
        remote.filters.open(peer, shards);
        self.versions.bump_all();
    }

    /// Adds an offline node that is known from before a restart. It gets all messages until it has
    /// rejoined and its interest is known.
    pub fn recall_peer(&mut self, peer: Peer) {
        self.remote_mut().filters.recall(peer);
        self.versions.bump_all();
    }

    /// Handles the restart of a node with an unchanged shard count.
    pub fn restart_peer(&mut self, peer: Peer) {
        self.remote_mut().filters.restart(peer);
        self.versions.bump_all();
    }

    /// Removes a node that has left permanently or returns with a different shard count.
    pub fn close_peer(&mut self, peer: Peer) {
        let remote = self.remote_mut();
        remote.filters.close(peer);
        while !remote.filters.sweep(SWEEP) {}
        self.versions.bump_all();
    }

    /// The request to fetch or verify a remote shard's interest, or `None` if the node is absent.
    #[must_use]
    pub fn repair_request(&self, peer: Peer, shard: ShardId) -> Option<RepairRequest> {
        self.remote.as_ref()?.filters.repair_request(peer, shard)
    }

    /// Applies a remote delta. Returns true if the shard must be queried with [`Self::repair_request`].
    pub fn apply_delta(&mut self, peer: Peer, shard: ShardId, delta: &Delta) -> bool {
        let remote = self.remote_mut();
        let unknown = remote.filters.unknown();
        let needs_repair = remote.filters.handle_delta(peer, shard, delta);
        let mut affects_all_topics = remote.filters.unknown() != unknown;
        for (_, interest_entry) in &delta.changes {
            match self.key_of(interest_entry) {
                Some(FilterKey::Exact(bucket) | FilterKey::Prefix(bucket, _)) => {
                    self.versions.bump(bucket);
                }
                Some(FilterKey::Everywhere) => affects_all_topics = true,
                None => {}
            }
        }
        self.add_depths(
            delta
                .changes
                .iter()
                .map(|(_, interest_entry)| interest_entry),
        );
        if affects_all_topics {
            self.versions.bump_all();
        }
        needs_repair
    }

    /// Applies a repair reply. Returns true if the shard must be queried again.
    pub fn apply_repair(&mut self, peer: Peer, shard: ShardId, repair: &Repair) -> bool {
        let needs_repair = self.remote_mut().filters.handle_repair(peer, shard, repair);
        self.add_depths(
            repair
                .parts
                .iter()
                .flat_map(|(_, interest_entries)| interest_entries),
        );
        self.versions.bump_all();
        needs_repair
    }

    /// Takes the changes to announce to other nodes.
    pub fn take_changes(&mut self) -> Vec<InterestChange> {
        let remote = self.remote.as_mut();
        remote.map_or_else(Vec::new, |remote| core::mem::take(&mut remote.changes))
    }

    /// The number of remote filters on this shard.
    #[must_use]
    pub fn remote_filter_count(&self) -> usize {
        self.remote
            .as_ref()
            .map_or(0, |remote| remote.filters.len())
    }

    /// The nodes known to subscribe to exactly this filter. For admin queries, not for routing.
    #[must_use]
    pub fn interested_peers(&self, target: FilterTarget<'_>) -> PeerSet {
        let Some(remote) = &self.remote else {
            return PeerSet::EMPTY;
        };
        let filter = target.filter();
        let interest_entry = match target {
            FilterTarget::Shared(group, _) => pattern(filter.as_str(), group.as_str()),
            FilterTarget::Exclusive(_) | FilterTarget::Plain(_) if filter.is_wildcard() => {
                pattern(filter.as_str(), "")
            }
            FilterTarget::Exclusive(_) | FilterTarget::Plain(_) => {
                InterestEntry::Exact(truncate_hash(self.seed.hash(filter.as_str().as_bytes())))
            }
        };
        remote.filters.subscribed_peers(&interest_entry)
    }

    /// The number of nodes that get all messages because their interest is incomplete.
    #[must_use]
    pub fn unknown_peer_count(&self) -> usize {
        let unknown = self.remote.as_ref().map(|remote| remote.filters.unknown());
        unknown.map_or(0, |nodes| nodes.iter().count())
    }

    /// Queues the announcement of an added or removed exact filter.
    pub(super) fn announce_exact(&mut self, is_wanted: bool, hash: u64) {
        let change = InterestChange {
            is_wanted,
            key: FilterKey::Exact(Bucket::of(hash)),
            interest_entry: InterestEntry::Exact(truncate_hash(hash)),
            place: ScanPosition::of_exact(hash),
        };
        self.remote_mut().changes.push(change);
    }

    /// Queues the announcement of an added or removed pattern. `group` is empty unless it is
    /// shared.
    pub(super) fn announce(
        &mut self,
        is_wanted: bool,
        filter: FilterRef<'_>,
        group: &str,
        id: FilterId,
    ) {
        let is_shared = !group.is_empty();
        self.push_change(
            is_wanted,
            filter,
            pattern(filter.as_str(), group),
            (is_shared, id),
        );
    }

    /// Queues the announcement of a shared subscription's new member counts.
    pub(super) fn announce_members(
        &mut self,
        filter: FilterRef<'_>,
        group: &str,
        (before, now): (Members, Members),
        id: FilterId,
    ) {
        if before.announced() == now.announced() {
            return;
        }
        for (is_wanted, members) in [(false, before), (true, now)] {
            if let Some(interest_entry) = members.interest_entry(filter.as_str(), group) {
                self.push_change(is_wanted, filter, interest_entry, (true, id));
            }
        }
    }

    pub(super) fn push_change(
        &mut self,
        is_wanted: bool,
        filter: FilterRef<'_>,
        interest_entry: InterestEntry,
        (is_shared, id): (bool, FilterId),
    ) {
        if !self.is_announcing() {
            return;
        }
        let key = filter_key(filter, self.seed);
        if key == FilterKey::Everywhere && !self.announces_everywhere() {
            return;
        }
        self.remote_mut().changes.push(InterestChange {
            is_wanted,
            key,
            interest_entry,
            place: ScanPosition::of_pattern(key, is_shared, id),
        });
    }

    /// Whether changes must be announced to other nodes.
    pub(super) fn is_announcing(&self) -> bool {
        self.remote
            .as_ref()
            .is_some_and(|remote| remote.is_announcing)
    }

    /// Whether this shard announces the filters that start with a wildcard. Every shard holds them, so only one does.
    pub(super) fn announces_everywhere(&self) -> bool {
        self.shard == ShardId(0)
    }

    pub(super) fn remote_mut(&mut self) -> &mut RemoteNodes {
        let remote = self.remote.as_mut();
        remote.expect("only a cluster node has remote interest")
    }

    /// The key of a filter, or `None` if it is invalid, which no correct node sends.
    pub(super) fn key_of(&self, interest_entry: &InterestEntry) -> Option<FilterKey> {
        match interest_entry {
            InterestEntry::Exact(hash) => Some(FilterKey::Exact(Bucket::of(*hash))),
            InterestEntry::Pattern(pattern) => {
                let filter = FilterRef::new(pattern.subject()).ok()?;
                Some(filter_key(filter, self.seed))
            }
        }
    }

    /// Publishes the key depths of these filters, so that lookups include them.
    fn add_depths<'a>(&mut self, interest_entries: impl Iterator<Item = &'a InterestEntry>) {
        let mut depths = self.remote_mut().depths;
        for interest_entry in interest_entries {
            if let Some(FilterKey::Prefix(_, depth)) = self.key_of(interest_entry) {
                depths.insert(depth);
            }
        }
        if depths != self.remote_mut().depths {
            self.remote_mut().depths = depths;
            self.publish_depths();
        }
    }
}

pub(super) fn pattern(filter: &str, group: &str) -> InterestEntry {
    InterestEntry::Pattern(Pattern {
        filter: filter.into(),
        group: group.into(),
    })
}

#[cfg(test)]
mod tests;
