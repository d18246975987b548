//! The frames for other nodes whose publishers have not been acknowledged.
//!
//! A PUBACK or PUBREC waits until every live node with a subscriber has the message. Otherwise the client could move to
//! another node, and a later message would overtake this one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use wire_message::{Instant, ShardId, ShardSet};

use crate::key::ConnectionKey;
use crate::persistence::Watermarks;

/// The unacknowledged frames of each node, in order. Bounded by the frames that its link keeps.
#[derive(Debug, Default)]
pub(crate) struct Receipts(BTreeMap<ShardId, Pending>);

#[derive(Debug, Default)]
struct Pending {
    frames: VecDeque<Expected>,
    /// The publishers of frames that the link has dropped.
    refused: Vec<ConnectionKey>,
}

/// A frame with messages of one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected {
    /// The number of its ring entry.
    pub(crate) entry: u64,
    /// `None` if it is never void, like a message of the API.
    pub(crate) publisher: Option<ConnectionKey>,
    pub(crate) sent_at: Instant,
}

impl Receipts {
    /// Records a frame, or a further message of the last one.
    pub(crate) fn expect(&mut self, node: ShardId, frame: Expected) {
        let frames = &mut self.0.entry(node).or_default().frames;
        if frames.back().is_none_or(|it| it.entry != frame.entry) {
            frames.push_back(frame);
        }
    }

    /// Adds the last frame of each of `nodes` to `waits`.
    pub(crate) fn await_last(&self, nodes: &ShardSet, waits: &mut Watermarks) {
        for (node, pending) in self.0.iter().filter(|(node, _)| nodes.contains(**node)) {
            if let Some(last) = pending.frames.back() {
                waits.add(*node, last.entry);
            }
        }
    }

    /// Forgets the frames that a node has, or that are no longer awaited.
    pub(crate) fn acknowledge(&mut self, node: ShardId, through: u64) {
        if let Some(Pending { frames, .. }) = self.0.get_mut(&node) {
            while frames.pop_front_if(|it| it.entry <= through).is_some() {}
        }
    }

    /// Exempts the present frames of `nodes` from being void.
    pub(crate) fn keep(&mut self, nodes: &ShardSet) {
        for (_, pending) in self.0.iter_mut().filter(|(node, _)| nodes.contains(**node)) {
            pending.frames.iter_mut().for_each(|it| it.publisher = None);
        }
    }

    /// Records that a link has dropped an entry.
    pub(crate) fn refuse(&mut self, node: ShardId, entry: u64) {
        if let Some(Pending { frames, refused }) = self.0.get_mut(&node)
            && let Ok(index) = frames.binary_search_by_key(&entry, |it| it.entry)
        {
            refused.extend(frames.remove(index).and_then(|it| it.publisher));
        }
    }

    /// Takes the publishers of dropped entries. They must be closed before the link's next acknowledgement is applied.
    pub(crate) fn take_refused(&mut self, node: ShardId) -> Vec<ConnectionKey> {
        let pending = self.0.get_mut(&node);
        pending.map_or_else(Vec::new, |it| core::mem::take(&mut it.refused))
    }

    /// Takes all frames of the clients that have one for which `is_void` holds. A later one must not overtake its repetition.
    pub(crate) fn take_void(
        &mut self,
        node: ShardId,
        is_void: impl Fn(&Expected) -> bool,
    ) -> Vec<Expected> {
        let Some(Pending { frames, .. }) = self.0.get_mut(&node) else {
            return Vec::new();
        };
        let first = frames.iter().take_while(|it| is_void(it));
        let publishers: BTreeSet<_> = first.filter_map(|it| it.publisher).collect();
        if publishers.is_empty() {
            return Vec::new();
        }
        let is_theirs =
            |frame: &Expected| frame.publisher.is_some_and(|it| publishers.contains(&it));
        let void = frames.iter().copied().filter(is_theirs).collect();
        frames.retain(|it| !is_theirs(it));
        void
    }

    /// Whether a frame to a node is awaited.
    pub(crate) fn is_pending(&self, node: ShardId) -> bool {
        self.0.get(&node).is_some_and(|it| !it.frames.is_empty())
    }
}
