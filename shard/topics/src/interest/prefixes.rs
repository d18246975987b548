//! Listing the wildcard filters that have one literal prefix, for the [`crate::PrefixCache`] of another shard.

use std::collections::{BTreeMap, BTreeSet};

use wire_message::{FilterRef, Seed};

use super::Interest;
use crate::bits::high_32;
use crate::{FilterId, Route};

/// Filters, each with the route of the topics that it matches.
pub(crate) type FilterRoutes = BTreeMap<Box<str>, Route>;

/// The memory of a cached filter, besides its text and its groups.
const FILTER_BYTES: usize = 144;

/// The filters of the form `prefix/+...`, by the hash of their prefix. The trie cannot list them.
#[derive(Debug, Default)]
pub(super) struct PrefixIndex(BTreeSet<(u32, FilterId)>);

impl PrefixIndex {
    /// Records that a filter of any form was added or removed.
    pub(super) fn change(
        &mut self,
        is_added: bool,
        filter: FilterRef<'_>,
        id: FilterId,
        seed: Seed,
    ) {
        let (prefix, _) = filter.literal_prefix();
        if !filter.as_str()[prefix.len()..].starts_with("/+") {
            return;
        }
        let entry = (high_32(seed.hash(prefix.as_bytes())), id);
        if is_added {
            self.0.insert(entry);
        } else {
            self.0.remove(&entry);
        }
    }

    /// The filters whose prefix has the same hash as this one.
    fn candidates(&self, prefix: &str, seed: Seed) -> impl Iterator<Item = FilterId> {
        let hash = high_32(seed.hash(prefix.as_bytes()));
        let entries = self
            .0
            .range((hash, FilterId(0))..=(hash, FilterId(u32::MAX)));
        entries.map(|(_, id)| *id)
    }
}

impl Interest {
    /// The wildcard filters of all nodes whose literal prefix is `prefix`, or `None` if they exceed `bytes_max`.
    ///
    /// The route of `prefix/#` includes the destinations that this shard adds to every route.
    pub(crate) fn filters_with_prefix(
        &self,
        prefix: &str,
        bytes_max: usize,
    ) -> Option<FilterRoutes> {
        let (subtree, start) = (format!("{prefix}/#"), format!("{prefix}/+"));
        let plain = self.wildcard_prefixes.candidates(prefix, self.seed);
        let plain = plain.map(|id| self.owned.wildcards.text(id));
        let shared = self.shared_prefixes.candidates(prefix, self.seed);
        let shared = shared.map(|id| self.owned.shared.text(id));
        let local = plain.chain(shared).filter(|it| it.starts_with(&start));
        let remote = self.remote.iter();
        let remote = remote.flat_map(|it| it.filters.filters_starting_with(&start));
        let (mut routes, mut bytes_left) = (FilterRoutes::new(), bytes_max);
        for text in local.chain(remote).chain([&*subtree]) {
            if routes.contains_key(text) {
                continue;
            }
            let (filter, mut route) = (FilterRef::new(text).ok()?, Route::default());
            self.owned.route_of_wildcard(filter, &mut route);
            if let Some(remote) = &self.remote {
                remote.route_of_wildcard(filter, &mut route);
            }
            bytes_left = bytes_left.checked_sub(FILTER_BYTES + text.len() + route.heap_bytes())?;
            if !route.is_empty() {
                routes.insert(text.into(), route);
            }
        }
        Some(routes)
    }
}
