//! Routes that are requested ahead of the messages that need them.

use wire_message::ShardId;

use crate::query::{RouteQuery, TopicList};
use crate::{PendingRoute, TopicKey};

/// The size in words of the Bloom filter that avoids most searches for absent topics.
const FILTER_WORDS: usize = 32;

/// The routes of topics that a client is about to publish on, in the order of its packets.
///
/// Like a cached route, each is used only while its versions are unchanged.
#[derive(Debug, Default)]
pub struct Prefetch {
    topics: TopicList,
    routes: Vec<PendingRoute>,
    /// The index after the last route used.
    next: usize,
    filter: [u64; FILTER_WORDS],
}

impl Prefetch {
    /// Whether there is no topic.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    /// Whether the topic has been added.
    #[must_use]
    pub fn contains(&self, key: TopicKey<'_>) -> bool {
        self.position(key).is_some()
    }

    /// Adds a topic and returns its index.
    pub fn push(&mut self, key: TopicKey<'_>, pending: PendingRoute) -> usize {
        let (word, bit) = filter_bit(key);
        self.filter[word] |= bit;
        self.topics.push(key);
        self.routes.push(pending);
        self.routes.len() - 1
    }

    /// Adds an owner's answers.
    pub fn merge(&mut self, from: ShardId, answered: RouteQuery) {
        for (index, route) in answered.into_routes() {
            self.routes[index].merge(from, route);
        }
    }

    /// The topic's route, which counts as used, as do those before it.
    pub(super) fn route(&mut self, key: TopicKey<'_>) -> Option<&PendingRoute> {
        let index = self.position(key)?;
        self.next = self.next.max(index + 1);
        Some(&self.routes[index])
    }

    /// The routes that have not been used.
    pub(super) fn unused(&self) -> impl Iterator<Item = (TopicKey<'_>, &PendingRoute)> {
        (self.next..self.routes.len()).map(|index| (self.topics.key(index), &self.routes[index]))
    }

    fn position(&self, key: TopicKey<'_>) -> Option<usize> {
        let (word, bit) = filter_bit(key);
        if self.filter[word] & bit == 0 {
            return None;
        }
        let mut indices = (self.next..self.routes.len()).chain(0..self.next);
        indices.find(|index| self.topics.is_at(*index, key))
    }
}

fn filter_bit(key: TopicKey<'_>) -> (usize, u64) {
    let bucket = key.bucket().index();
    (bucket / 64 % FILTER_WORDS, 1 << (bucket % 64))
}
