//! Interning the shared subscriptions of cached routes.

use crate::bits::low_32;
use crate::route::{GroupRoutes, Route};

/// The number of lists that are remembered. Full: a new list replaces the one in its slot.
const LISTS_MAX: usize = 256;

/// The size of the largest list that is interned. Full: each route keeps its own copy.
const LIST_BYTES_MAX: usize = 2048;

/// Recent lists of shared subscriptions, by the hashes of their groups.
///
/// Thousands of topics usually match the same groups. One list for all of them stays in the CPU's cache, whereas a copy per
/// topic costs five allocations, and several cache misses for every message.
#[derive(Debug, Default)]
pub(super) struct GroupInterner {
    /// Empty until the first use.
    lists: Vec<GroupRoutes>,
}

impl GroupInterner {
    /// Replaces the route's groups with an equal recent list, or else remembers them.
    pub(super) fn intern(&mut self, route: &mut Route) {
        if route.heap_bytes() > LIST_BYTES_MAX {
            return;
        }
        self.lists.resize_with(LISTS_MAX, GroupRoutes::default);
        let hash = route.groups.iter().fold(0, |all, group| all ^ group.hash);
        let known = &mut self.lists[low_32(hash) as usize % LISTS_MAX];
        if *known == route.groups {
            route.groups.clone_from(known);
        } else {
            known.clone_from(&route.groups);
        }
    }
}
