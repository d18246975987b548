//! The non-shared subscribers of all filters that match a topic.

use shard_topics::{Entry, FilterId, Index, Subscriber};

/// Subscribers that each get one copy of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Receivers<'a> {
    /// Those of the only matching filter.
    Filter(Entry<'a>),
    /// Those of any other number of filters.
    Listed(&'a [Subscriber]),
}

impl<'a> Receivers<'a> {
    /// The subscribers of `matches`; `None` if a session has several of these filters, whose options must be merged.
    pub(crate) fn of(
        matches: &[FilterId],
        index: &'a Index,
        scratch: &'a mut Vec<Subscriber>,
    ) -> Option<Self> {
        match matches {
            [] => Some(Self::Listed(&[])),
            [only] => Some(Self::Filter(index.filter(*only))),
            _ => {
                list_by_session(matches, index, scratch);
                let are_distinct = scratch.is_sorted_by(|one, next| one.session < next.session);
                are_distinct.then_some(Self::Listed(scratch))
            }
        }
    }

    /// The subscriber, if there is exactly one.
    pub(crate) fn only(self) -> Option<Subscriber> {
        match self {
            Self::Filter(filter) => filter.only_subscriber(),
            Self::Listed(&[only]) => Some(only),
            Self::Listed(_) => None,
        }
    }

    /// Whether no filter has a subscriber. A filter that only shared subscriptions have counts as having one.
    pub(crate) const fn is_empty(self) -> bool {
        matches!(self, Self::Listed([]))
    }

    /// How many of them are persistent, up to two.
    pub(crate) fn persistent_count(self) -> usize {
        let is_persistent = |one: &Subscriber| one.subscription.persistent;
        match self {
            Self::Filter(filter) => filter.subscribers().filter(is_persistent).take(2).count(),
            Self::Listed(all) => all.iter().copied().filter(is_persistent).take(2).count(),
        }
    }

    /// Calls `each` in ascending order of sessions.
    pub(crate) fn for_each(self, each: impl FnMut(Subscriber)) {
        match self {
            Self::Filter(filter) => filter.for_each_subscriber(each),
            Self::Listed(all) => all.iter().copied().for_each(each),
        }
    }
}

fn list_by_session(matches: &[FilterId], index: &Index, list: &mut Vec<Subscriber>) {
    list.clear();
    for id in matches {
        index.filter(*id).for_each_subscriber(|one| list.push(one));
    }
    // Each filter's subscribers are sorted, and the stable sort merges such runs in linear time.
    list.sort_by_key(|one| one.session);
}
