//! Yielding by work done: a message can match thousands of filters, so a count of messages does not bound a turn.

use std::collections::VecDeque;
use std::vec;

use wire_message::ShardId;

use crate::interface::{Publish, PublishBatch};
use crate::limits::{MATCHES_FREE_MAX, MATCHES_PER_TURN_MAX};

/// The matches since a source of messages last yielded, and the work that waits for the next turn.
#[derive(Debug, Default)]
pub(crate) struct MatchBudget {
    spent: usize,
    /// At most one for each ring.
    remainders: VecDeque<(ShardId, EntryRest)>,
    /// Whether internal publishes and other nodes' frames have yielded.
    internal_waits: bool,
}

/// The remainder of a ring entry that has yielded. Even if empty, it blocks the ring's next entry.
#[derive(Debug)]
pub(crate) enum EntryRest {
    /// The packets from this byte on.
    Packets(Box<PublishBatch>, usize),
    /// These publishes, and what those before them have written.
    Publishes(vec::IntoIter<Publish>, Written),
}

/// What the publishes of one ring entry have written.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Written {
    /// Whether the sender needs a durability notification.
    pub(crate) is_stored: bool,
    /// Whether a client waits for durability.
    pub(crate) is_urgent: bool,
}

impl MatchBudget {
    /// Counts the filters or groups that one message has matched.
    pub(crate) const fn charge(&mut self, matches: usize) {
        if matches > MATCHES_FREE_MAX {
            self.spent += matches;
        }
    }

    /// Whether the current source must yield.
    pub(crate) const fn is_spent(&self) -> bool {
        self.spent >= MATCHES_PER_TURN_MAX
    }

    /// Resets the budget for the next source.
    pub(crate) const fn renew(&mut self) {
        self.spent = 0;
    }

    /// Defers the remainder of a ring entry to the next turn.
    pub(crate) fn defer_entry(&mut self, from: ShardId, rest: EntryRest) {
        self.renew();
        self.remainders.push_back((from, rest));
    }

    /// How many rings have yielded.
    pub(crate) fn deferred_entries(&self) -> usize {
        self.remainders.len()
    }

    /// Whether the ring from this shard has yielded.
    pub(crate) fn has_entry_of(&self, from: ShardId) -> bool {
        !self.remainders.is_empty() && self.remainders.iter().any(|(shard, _)| *shard == from)
    }

    /// Takes the oldest deferred entry.
    pub(crate) fn take_entry(&mut self) -> Option<(ShardId, EntryRest)> {
        self.remainders.pop_front()
    }

    /// Internal publishes and other nodes' frames yield until [`Self::begin_turn`].
    pub(crate) const fn defer_internal(&mut self) {
        self.renew();
        self.internal_waits = true;
    }

    pub(crate) const fn internal_waits(&self) -> bool {
        self.internal_waits
    }

    pub(crate) const fn begin_turn(&mut self) {
        self.internal_waits = false;
    }
}
