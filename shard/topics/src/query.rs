//! A batched route query to one owner shard.

use wire_message::TopicRef;

use crate::interest::FilterRoutes;
use crate::{Interest, Route, TopicKey};

/// Topics for their owner, which fills in its parts of their routes and sends the query back.
#[derive(Debug, Default)]
pub struct RouteQuery {
    topics: TopicList,
    /// The requester's number for each topic, and the answer.
    routes: Vec<(usize, Route)>,
    pub(crate) prefixes: Vec<PrefixQuery>,
}

/// A request for the filters of one prefix, for the requester's [`crate::PrefixCache`].
#[derive(Debug)]
pub(crate) struct PrefixQuery {
    pub(crate) prefix: Box<str>,
    /// Read before the request was sent, so the answer is never older.
    pub(crate) version: u64,
    pub(crate) bytes_max: usize,
    /// The answer, unless it exceeds `bytes_max`.
    pub(crate) filters: Option<FilterRoutes>,
}

impl RouteQuery {
    /// Adds a topic under the requester's index.
    pub fn push(&mut self, index: usize, key: TopicKey<'_>) {
        self.topics.push(key);
        self.routes.push((index, Route::default()));
    }

    /// Whether it is about more than one topic.
    #[must_use]
    pub const fn is_batch(&self) -> bool {
        self.routes.len() > 1
    }

    /// Fills in the owner's part of each route.
    pub fn answer(&mut self, interest: &Interest) {
        for (number, (_, route)) in self.routes.iter_mut().enumerate() {
            interest.add_owned(self.topics.key(number), route);
            if !route.groups.is_empty() {
                // The requester gets a copy: each message changes the list's reference count, which two CPUs must not share.
                route.groups.to_mut();
            }
        }
        for query in &mut self.prefixes {
            query.filters = interest.filters_with_prefix(&query.prefix, query.bytes_max);
        }
    }

    /// The answers, with the requester's numbers.
    pub fn into_routes(self) -> impl Iterator<Item = (usize, Route)> {
        self.routes.into_iter()
    }
}

/// Topics with their hashes, in two allocations.
#[derive(Debug, Default)]
pub(crate) struct TopicList {
    text: String,
    /// Each topic's hash, and its end in `text`.
    ends: Vec<(u64, usize)>,
}

impl TopicList {
    pub(crate) fn push(&mut self, key: TopicKey<'_>) {
        self.text.push_str(key.topic().as_str());
        self.ends.push((key.hash(), self.text.len()));
    }

    pub(crate) fn key(&self, index: usize) -> TopicKey<'_> {
        let topic = TopicRef::new(self.text(index)).expect("only topics are added");
        TopicKey::with_hash(topic, self.ends[index].0)
    }

    pub(crate) fn is_at(&self, index: usize, key: TopicKey<'_>) -> bool {
        self.ends[index].0 == key.hash() && self.text(index) == key.topic().as_str()
    }

    fn text(&self, index: usize) -> &str {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before].1);
        &self.text[start..self.ends[index].1]
    }
}
