//! Which disks hold each retained message. A topic has one publisher, so a higher message number is a later value.

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::NodeId;
use store_memory::Image;
use store_model::Family;

use crate::replicated::context::{Context, label};
use crate::replicated::logs::messages_in;
use crate::violation::{Checked, ensure};

#[derive(Default)]
pub(in crate::replicated) struct Retained {
    /// By message.
    topics: BTreeMap<usize, String>,
    /// The messages that each disk has synced. Includes lost disks.
    disks: BTreeMap<NodeId, BTreeSet<usize>>,
    acknowledged: Vec<usize>,
}

impl Retained {
    pub(in crate::replicated) fn published(&mut self, message: usize, topic: &str) {
        self.topics.insert(message, topic.to_owned());
    }

    pub(in crate::replicated) fn synced(&mut self, node: NodeId, payload: &[u8]) {
        self.disks
            .entry(node)
            .or_default()
            .extend(messages_in(payload));
    }

    /// Reads a store, since unsynced writes may have survived a crash.
    pub(in crate::replicated) fn reload(&mut self, node: NodeId, image: &Image) {
        self.disks.insert(node, stored(image));
    }

    pub(in crate::replicated) fn rename(&mut self, node: NodeId, name: NodeId) {
        if let Some(held) = self.disks.remove(&node) {
            self.disks.insert(name, held);
        }
    }

    pub(super) fn acknowledge(&mut self, message: usize, context: &mut Context) -> Checked {
        if !self.topics.contains_key(&message) {
            return Ok(());
        }
        context.stats.retained += 1;
        self.acknowledged.push(message);
        let copies = self.disks.values().filter(|it| self.covers(it, message));
        ensure(copies.count() >= 2, "retained", || {
            format!("m{message} was acknowledged without two copies")
        })
    }

    /// Checks that a node's store has every acknowledged retained message, or a later one of its
    /// topic.
    pub(in crate::replicated) fn check(&self, node: NodeId, image: &Image) -> Checked {
        let held = stored(image);
        self.acknowledged.iter().try_for_each(|message| {
            ensure(self.covers(&held, *message), "retained", || {
                format!("n{} has neither m{message} nor a later value", label(node))
            })
        })
    }

    /// Checks the same for the bytes that a new subscriber has received.
    pub(in crate::replicated) fn check_delivered(&self, node: NodeId, bytes: &[u8]) -> Checked {
        let received = messages_in(bytes).collect();
        self.acknowledged.iter().try_for_each(|message| {
            ensure(self.covers(&received, *message), "retained", || {
                format!("a new subscriber on n{} misses m{message}", label(node))
            })
        })
    }

    /// Whether `held` has a message, or a later one of its topic.
    fn covers(&self, held: &BTreeSet<usize>, message: usize) -> bool {
        held.range(message..)
            .any(|it| self.topics[it] == self.topics[&message])
    }
}

fn stored(image: &Image) -> BTreeSet<usize> {
    let records = image.prefixed(Family::Retained, &[]);
    records.flat_map(|(_, value)| messages_in(value)).collect()
}
