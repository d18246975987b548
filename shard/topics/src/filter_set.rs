//! A set of topic filters that is built once and then shared: those of rules.

use wire_message::{FilterRef, FilterTarget, Seed, TopicRef};

use crate::{FilterId, Index, SessionIndex, Subscription, TopicKey};

/// Clients only look topics up here and add nothing, so the seed need not be secret.
const SEED: Seed = Seed(0x7275_6c65);

/// Filters, each with the IDs of its owners, such as rules. A lookup's cost does not grow with
/// their number.
#[derive(Debug)]
pub struct FilterSet {
    index: Index,
    has_dollar_topics: bool,
}

impl Default for FilterSet {
    fn default() -> Self {
        Self {
            index: Index::uncached(SEED),
            has_dollar_topics: false,
        }
    }
}

impl FilterSet {
    /// Adds a filter for `owner`.
    pub fn insert(&mut self, filter: FilterRef<'_>, owner: u32) {
        let target = FilterTarget::Plain(filter);
        self.index
            .subscribe(target, SessionIndex(owner), Subscription::default());
    }

    /// Makes [`Self::matches`] true for all topics that start with `$`. They have no owner.
    pub const fn insert_dollar_topics(&mut self) {
        self.has_dollar_topics = true;
    }

    /// Whether it has no filter.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.index.filters() == 0
    }

    /// Whether a filter matches `topic`.
    #[must_use]
    pub fn matches(&self, topic: TopicRef<'_>) -> bool {
        let mut filters = Vec::new();
        self.index.lookup(TopicKey::new(topic, SEED), &mut filters);
        !filters.is_empty() || self.has_dollar_topics && topic.is_dollar()
    }

    /// Replaces `owners` by those with a filter that matches `topic`, each once and in ascending order.
    pub fn owners(&self, topic: TopicRef<'_>, scratch: &mut Vec<FilterId>, owners: &mut Vec<u32>) {
        scratch.clear();
        owners.clear();
        self.index.lookup(TopicKey::new(topic, SEED), scratch);
        for filter in &*scratch {
            self.index
                .filter(*filter)
                .for_each_subscriber(|owner| owners.push(owner.session.0));
        }
        if scratch.len() > 1 {
            owners.sort_unstable();
            owners.dedup();
        }
    }
}
