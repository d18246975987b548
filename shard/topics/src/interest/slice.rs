//! Filters with the shards that want them.

use core::cell::RefCell;

use wire_message::{FilterRef, Seed};

use super::exact::ExactInterest;
use super::shared::SharedSet;
use super::wanted::ShardCounts;
use crate::filters::Filters;
use crate::table::Table;
use crate::{FilterId, Route, TopicKey};

/// A set of filters: exact ones by hash, those with wildcards and the shared ones by text.
#[derive(Debug)]
pub(super) struct Slice {
    pub(super) exact: ExactInterest,
    pub(super) wildcards: Filters<ShardCounts>,
    pub(super) shared: Filters<SharedSet>,
    /// Scratch buffer for lookups.
    matches: RefCell<Vec<FilterId>>,
}

impl Slice {
    pub(super) fn new(seed: Seed) -> Self {
        Self {
            exact: ExactInterest::new(Table::new()),
            wildcards: Filters::new(seed),
            shared: Filters::new(seed),
            matches: RefCell::default(),
        }
    }

    /// Whether there is a wildcard filter or a shared subscription.
    pub(super) const fn has_patterns(&self) -> bool {
        self.wildcards.len() + self.shared.len() > 0
    }

    /// Adds to `route` the subscribers of exactly this wildcard filter.
    pub(super) fn route_of_wildcard(&self, filter: FilterRef<'_>, route: &mut Route) {
        if let Some(id) = self.wildcards.find(filter) {
            self.wildcards.get(id).route(route);
        }
        if let Some(id) = self.shared.find(filter) {
            route
                .groups
                .extend(self.shared.get(id).routes(filter.as_str()));
        }
    }

    /// Adds to `route` what matches the topic.
    pub(super) fn route(&self, key: TopicKey<'_>, route: &mut Route) {
        self.exact.route(key.hash(), route);
        let mut matches = self.matches.borrow_mut();
        self.wildcards.lookup(key, &mut matches);
        for id in matches.drain(..) {
            self.wildcards.get(id).route(route);
        }
        self.shared.lookup(key, &mut matches);
        for id in matches.drain(..) {
            route.merge(Route {
                groups: self.shared.get(id).cached_routes(self.shared.text(id)),
                ..Route::default()
            });
        }
    }
}

/// Updates a filter's value, inserting it if absent and removing it if `is_empty` afterwards.
///
/// Returns the result of `act`, whether the filter was inserted, whether it was removed, and its
/// ID.
pub(super) fn change<V: Default, R>(
    filters: &mut Filters<V>,
    filter: FilterRef<'_>,
    act: impl FnOnce(&mut V) -> R,
    is_empty: impl FnOnce(&V) -> bool,
) -> (R, bool, bool, FilterId) {
    let known = filters.find(filter);
    let id = known.unwrap_or_else(|| filters.insert(filter, V::default()));
    let value = filters.get_mut(id);
    let done = act(value);
    let empty = is_empty(value);
    if empty {
        filters.remove(id);
    }
    (done, known.is_none(), empty, id)
}
