//! Streams and queues: the state of those that a shard leads, and of its sessions' readers. See `design/streams.md`.

mod catalog;
mod codec;
mod full;
mod indexer;
mod leader;
mod lifecycle;
pub(crate) mod limits;
mod log;
mod matches;
mod properties;
mod queue;
mod reader;
mod readers;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shard_replication::Endpoint;
use shard_topics::{SessionIndex, SubscriptionId};
use wire_message::{Instant, ShardId};

use crate::interface::{ControlRequestId, StreamBody, StreamMismatch, StreamRpc};
use crate::key::SessionKey;
use crate::metrics::Counters;

pub(crate) use self::catalog::{Catalog, is_stream_group, named_group};
pub(crate) use self::full::FullQueues;
pub(crate) use self::leader::Leader;
pub(crate) use self::lifecycle::Lifecycle;
pub(crate) use self::log::Log;
pub(crate) use self::properties::{deletion_notice, delivery_of, gap_notice};
pub(crate) use self::reader::StreamReader;
pub(crate) use self::readers::Readers;

/// Streams subscribe under indices from this one on, which no session has.
const FIRST_INDEX: u32 = 1 << 31;

/// A shard's part in streams and queues.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    pub(crate) catalog: Catalog,
    pub(crate) leaders: Leaders,
    pub(crate) readers: Readers,
    pub(crate) full: FullQueues,
    /// Admin queries with their deadlines, by requester.
    pub(crate) queries: BTreeMap<u64, (ControlRequestId, Instant, StreamRpc)>,
    /// Announcements of filters that are not in force everywhere yet.
    pub(crate) unconfirmed: usize,
    /// When existing shared subscriptions become the consumers of new queues.
    pub(crate) convert_at: Option<Instant>,
    /// Whether the engine has this component in its queue of ready work.
    pub(crate) is_awake: bool,
    pub(crate) is_ticking: bool,
}

/// The streams that this shard leads.
#[derive(Debug, Default)]
pub(crate) struct Leaders {
    by_index: BTreeMap<SessionIndex, Box<Leader>>,
    by_name: BTreeMap<Arc<str>, SessionIndex>,
    /// Indices are not reused, so a late answer of the store finds no other stream.
    count: u32,
    due: BTreeSet<SessionIndex>,
}

/// The sender of a request, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requester {
    /// The channel to its node; `None` on this node.
    pub(crate) channel: Option<Endpoint>,
    pub(crate) shard: ShardId,
    pub(crate) id: u64,
}

/// Replies to send, each with the sequence number of its request.
pub(crate) type Replies = Vec<(Requester, u64, StreamBody)>;

impl Streams {
    /// Asserts what holds between turns.
    pub(crate) fn check_invariants(
        &self,
        is_subscribed: impl Fn(SessionKey, SubscriptionId) -> bool,
    ) {
        for (index, leader) in &self.leaders.by_index {
            assert_eq!(
                self.leaders.find(&leader.name),
                Some(*index),
                "a name has one stream"
            );
            leader.check_invariants();
        }
        self.readers.check_invariants(is_subscribed);
    }
}

impl Leaders {
    pub(crate) fn insert(&mut self, make: impl FnOnce(SessionIndex) -> Leader) -> SessionIndex {
        self.count = self.count.wrapping_add(1);
        let index = SessionIndex(FIRST_INDEX | self.count);
        let leader = Box::new(make(index));
        self.by_name.insert(Arc::clone(&leader.name), index);
        self.by_index.insert(index, leader);
        index
    }

    pub(crate) fn remove(&mut self, index: SessionIndex) -> Option<Box<Leader>> {
        let leader = self.by_index.remove(&index)?;
        self.by_name.remove(&leader.name);
        Some(leader)
    }

    pub(crate) fn find(&self, name: &str) -> Option<SessionIndex> {
        self.by_name.get(name).copied()
    }

    pub(crate) fn at(&mut self, index: SessionIndex) -> Option<&mut Leader> {
        self.by_index.get_mut(&index).map(|it| &mut **it)
    }

    /// Like [`Self::at`], and marks the stream as having work.
    pub(crate) fn touch(&mut self, index: SessionIndex) -> Option<&mut Leader> {
        self.due.insert(index);
        self.at(index)
    }

    /// Counts what a stream has reported with [`Log::discard`].
    pub(crate) fn count_discards(&mut self, index: SessionIndex, counters: &mut Counters) {
        if let Some(leader) = self.at(index) {
            while let Some((reason, count)) = leader.log.discarded.pop_first() {
                counters.discard(reason, count, &leader.name);
            }
        }
    }

    pub(crate) fn indices(&self) -> Vec<SessionIndex> {
        self.by_index.keys().copied().collect()
    }

    /// The streams with messages that differ from the configuration.
    pub(crate) fn mismatches(&self) -> Vec<(Arc<str>, StreamMismatch)> {
        let mut all = Vec::new();
        for leader in self.by_index.values().filter(|it| it.log.head.messages > 0) {
            let found = leader.lifecycle.mismatches().into_iter();
            all.extend(found.map(|it| (Arc::clone(&leader.name), it)));
        }
        all
    }

    pub(crate) fn next_due(&mut self) -> Option<SessionIndex> {
        self.due.pop_first()
    }
}
