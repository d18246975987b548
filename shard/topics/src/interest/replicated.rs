//! Routing to nodes with replicated sessions: persistence marks, fallback routes and stream positions.

use cluster_link::Peer;
use cluster_link::interest::InterestEntry;
use wire_message::{FilterRef, ShardId, ShardSet};

use super::exact::truncate_hash;
use super::nodes::pattern;
use super::{Interest, InterestChange, ScanPosition};
use crate::{FilterKey, filter_key};

/// These methods are for cluster nodes, and may panic in a standalone process.
impl Interest {
    /// Announces for each non-shared filter whether a persistent session subscribes to it, and expects the same of
    /// other nodes. A node is then in [`crate::Route::persistent`] only if it has announced that, or is not in sync.
    ///
    /// Call it before adding any filter.
    pub fn announce_marks(&mut self) {
        self.remote_mut().announces_marks = true;
    }

    /// Whether [`Self::announce_marks`] was called.
    #[must_use]
    pub fn announces_marks(&self) -> bool {
        self.remote.as_ref().is_some_and(|it| it.announces_marks)
    }

    /// Adds `shards` as persistent destinations to every route that this shard resolves or is queried for, except
    /// those of `$SYS` topics. Replaces the previous set.
    pub fn set_fallback(&mut self, shards: ShardSet) {
        let fallback = (!shards.is_empty()).then_some(shards);
        if core::mem::replace(&mut self.remote_mut().fallback, fallback) != fallback {
            self.versions.bump_all();
        }
    }

    /// Whether routes include everything that a remote shard had announced to this one at `position`.
    ///
    /// A stream of announcements that is out of sync covers nothing, although this shard routes
    /// every topic to its node: publishers do not query this shard for a wildcard filter whose
    /// depth they do not know.
    #[must_use]
    pub fn covers(&self, peer: Peer, shard: ShardId, position: u64) -> bool {
        let remote = self.remote.as_ref();
        let version = remote.and_then(|it| it.filters.synced_version(peer, shard));
        version.is_some_and(|version| version >= position)
    }

    /// Queues the announcement of a filter's persistence mark if it has exactly one persistent subscription. Call it
    /// after adding such a subscription, and before removing one.
    pub(super) fn announce_mark(&mut self, is_wanted: bool, filter: FilterRef<'_>) {
        let key = filter_key(filter, self.seed);
        if let FilterKey::Exact(_) = key {
            let hash = self.seed.hash(filter.as_str().as_bytes());
            if self.is_announcing() && self.owned.exact.persistent_count(hash) == 1 {
                self.remote_mut().changes.push(InterestChange {
                    is_wanted,
                    key,
                    interest_entry: InterestEntry::Exact(truncate_hash(hash)).persistence_mark(),
                    place: ScanPosition::of_exact(hash),
                });
            }
            return;
        }
        let filters = &self.slice(key).wildcards;
        if let Some(id) = filters.find(filter)
            && filters.get(id).persistent_count() == 1
        {
            let interest_entry = pattern(filter.as_str(), "").persistence_mark();
            self.push_change(is_wanted, filter, interest_entry, (false, id));
        }
    }
}
