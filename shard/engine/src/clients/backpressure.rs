//! Backpressure from session queues to publishers.
//!
//! When a queue passes its high-water mark, its shard announces the session's filters to all
//! shards. Until they are withdrawn, matching QoS 1 and 2 publishes are paused or refused on the
//! publisher's shard, before they are acknowledged. Messages already in transit are still queued.

use std::collections::BTreeMap;

use shard_topics::{FilterId, Index, SessionIndex, Subscription, SubscriptionId, TopicKey};
use wire_message::{FilterTarget, Instant, Seed, TopicRef};

use crate::interface::{Block, BlockNotice};
use crate::key::{ConnectionKey, SessionKey};

/// A period during which a session of this shard blocks publishers.
#[derive(Debug)]
pub(crate) struct ActiveBlock {
    pub(crate) notice: BlockNotice,
    /// When a pausing session is disconnected, or a refusing one is rechecked.
    pub(crate) deadline: Instant,
}

/// The filters that slow subscribers block, and the publishers that wait for them.
#[derive(Debug)]
pub(crate) struct Backpressure {
    seed: Seed,
    /// The blocked filters of all shards, with a [`Block`] in place of a session. Made when it is first needed.
    filters: Option<Box<Index>>,
    /// How many sessions block each of them.
    counts: BTreeMap<(SubscriptionId, Block), u32>,
    /// Scratch buffer.
    matches: Vec<FilterId>,
    pub(crate) blocks: BTreeMap<SessionKey, ActiveBlock>,
    /// Sessions whose blocks may begin or end at the end of the call.
    pub(crate) changed: Vec<SessionKey>,
    paused: Vec<ConnectionKey>,
}

impl Backpressure {
    pub(crate) const fn new(seed: Seed) -> Self {
        Self {
            seed,
            filters: None,
            counts: BTreeMap::new(),
            matches: Vec::new(),
            blocks: BTreeMap::new(),
            changed: Vec::new(),
            paused: Vec::new(),
        }
    }

    /// The block that applies to a QoS 1 or 2 publish to the topic, if any.
    pub(crate) fn block_of(&mut self, topic: TopicRef<'_>) -> Option<Block> {
        if self.counts.is_empty() {
            None
        } else {
            self.look_up(topic)
        }
    }

    fn look_up(&mut self, topic: TopicRef<'_>) -> Option<Block> {
        let filters = self.filters.as_ref()?;
        self.matches.clear();
        filters.lookup(TopicKey::new(topic, self.seed), &mut self.matches);
        let block_of = |id: &FilterId| {
            let is_on = |block: &Block| self.counts.contains_key(&((*id).into(), *block));
            [Block::FullQueue, Block::Refuse]
                .into_iter()
                .find(is_on)
                .unwrap_or(Block::Pause)
        };
        self.matches.iter().map(block_of).max()
    }

    /// Whether a session of this shard blocks publishers.
    pub(crate) fn is_blocking(&self, key: SessionKey) -> bool {
        !self.blocks.is_empty() && self.blocks.contains_key(&key)
    }

    /// Schedules a recheck of a blocking session, after its queue shrinks, it disconnects or its
    /// timer fires.
    pub(crate) fn recheck(&mut self, key: SessionKey) {
        if self.is_blocking(key) {
            self.check(key);
        }
    }

    /// Schedules a check of whether a session must block publishers.
    pub(crate) fn check(&mut self, key: SessionKey) {
        if self.changed.last() != Some(&key) {
            self.changed.push(key);
        }
    }

    /// The number of sessions to recheck.
    pub(crate) const fn changes(&self) -> usize {
        self.changed.len()
    }

    /// Registers a paused connection.
    pub(crate) fn pause(&mut self, key: ConnectionKey) {
        self.paused.push(key);
    }

    /// Applies a notice of any shard. Returns the connections that may try again.
    pub(crate) fn apply(&mut self, notice: &BlockNotice) -> Vec<ConnectionKey> {
        let seed = self.seed;
        let filters = self
            .filters
            .get_or_insert_with(|| Box::new(Index::uncached(seed)));
        let blocker = SessionIndex(notice.block as u32);
        for filter in notice.filters.iter() {
            let target = FilterTarget::Plain(filter.as_ref());
            let id = filters.subscribe(target, blocker, Subscription::default());
            let id = id.id;
            let count = self.counts.entry((id, notice.block)).or_default();
            *count = if notice.is_on { *count + 1 } else { *count - 1 };
            if *count == 0 {
                self.counts.remove(&(id, notice.block));
                filters.unsubscribe(id, blocker);
            }
        }
        if notice.is_on || notice.block != Block::Pause {
            return Vec::new();
        }
        core::mem::take(&mut self.paused)
    }
}
