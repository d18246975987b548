//! The subscriptions of a connected client that the ACL denies. They stay in its session, and deliver nothing.

use std::collections::{BTreeMap, BTreeSet};

use shard_topics::SubscriptionId;
use wire_message::{FilterRef, TopicFilter, TopicRef};

/// The denied subscriptions of one connection, and the filters of all its subscriptions. The session's limits bound both.
#[derive(Debug, Default)]
pub(crate) struct DeniedSubscriptions {
    ids: BTreeSet<SubscriptionId>,
    exact: BTreeMap<Box<str>, BTreeSet<SubscriptionId>>,
    wildcards: BTreeMap<SubscriptionId, TopicFilter>,
}

impl DeniedSubscriptions {
    /// Records one of the session's subscriptions, whether or not it is denied.
    pub(crate) fn track(&mut self, id: SubscriptionId, filter: FilterRef<'_>) {
        if filter.is_wildcard() {
            self.wildcards.insert(id, filter.to_owned());
        } else {
            let ids = self.exact.entry(filter.as_str().into()).or_default();
            ids.insert(id);
        }
    }

    /// Forgets a subscription that has ended. Its denial must be lifted too.
    pub(crate) fn untrack(&mut self, id: SubscriptionId, filter: FilterRef<'_>) {
        self.wildcards.remove(&id);
        if let Some(ids) = self.exact.get_mut(filter.as_str())
            && ids.remove(&id)
            && ids.is_empty()
        {
            self.exact.remove(filter.as_str());
        }
    }

    pub(super) fn deny(&mut self, id: SubscriptionId) {
        self.ids.insert(id);
    }

    /// Returns whether the subscription was denied.
    pub(super) fn allow(&mut self, id: SubscriptionId) -> bool {
        self.ids.remove(&id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub(super) fn contains(&self, id: SubscriptionId) -> bool {
        self.ids.contains(&id)
    }

    /// Whether a topic matches a denied subscription, and no allowed one.
    pub(super) fn covers(&self, topic: TopicRef<'_>) -> bool {
        let exact = self.exact.get(topic.as_str()).into_iter().flatten();
        let wildcards = self.wildcards.iter();
        let wildcards = wildcards.filter(|(_, filter)| filter.as_ref().matches(topic));
        let mut matching = exact.chain(wildcards.map(|(id, _)| id)).peekable();
        matching.peek().is_some() && matching.all(|id| self.ids.contains(id))
    }
}
