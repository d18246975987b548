//! Routes that are requested ahead of the messages that need them.

use wire_message::ShardId;

use crate::query::{RouteQuery, TopicList};
use crate::{Pending, TopicKey};

/// Words of the filter that spares most searches for absent topics.
const FILTER_WORDS: usize = 32;

/// The routes of topics that a client is about to publish on, in the order of its packets.
///
/// Like a cached route, each is used only while its epochs are unchanged.
#[derive(Debug, Default)]
pub struct Prefetch {
    topics: TopicList,
    routes: Vec<Pending>,
    /// The place behind the last one that was used.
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

    /// Adds a topic, and returns its place.
    #[inline]
    pub fn push(&mut self, key: TopicKey<'_>, pending: Pending) -> usize {
        let (word, bit) = filter_bit(key);
        self.filter[word] |= bit;
        self.topics.push(key);
        self.routes.push(pending);
        self.routes.len() - 1
    }

    /// Adds an owner's answers.
    pub fn merge(&mut self, from: ShardId, answered: RouteQuery) {
        for (place, route) in answered.into_routes() {
            self.routes[place].merge(from, route);
        }
    }

    /// The topic's route, which counts as used, as do those before it.
    pub(super) fn route(&mut self, key: TopicKey<'_>) -> Option<&Pending> {
        let place = self.position(key)?;
        self.next = self.next.max(place + 1);
        Some(&self.routes[place])
    }

    /// The routes that have not been used.
    pub(super) fn unused(&self) -> impl Iterator<Item = (TopicKey<'_>, &Pending)> {
        (self.next..self.routes.len()).map(|place| (self.topics.key(place), &self.routes[place]))
    }

    #[inline]
    fn position(&self, key: TopicKey<'_>) -> Option<usize> {
        let (word, bit) = filter_bit(key);
        if self.filter[word] & bit == 0 {
            return None;
        }
        let mut places = (self.next..self.routes.len()).chain(0..self.next);
        places.find(|place| self.topics.is_at(*place, key))
    }
}

fn filter_bit(key: TopicKey<'_>) -> (usize, u64) {
    let bucket = key.bucket().index();
    (bucket / 64 % FILTER_WORDS, 1 << (bucket % 64))
}
