//! Which disks hold each retained message. A topic has one publisher, so a higher message number is a later value.

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::NodeId;
use store_memory::Image;
use store_model::Family;

use crate::history::{History, MARKER, PublishId, marked_in};
use crate::replicated::context::{Context, label};
use crate::violation::{Checked, ensure};

#[derive(Default)]
pub(in crate::replicated) struct Retained {
    /// The messages that each disk has synced. Includes lost disks.
    disks: BTreeMap<NodeId, BTreeSet<PublishId>>,
    acknowledged: Vec<PublishId>,
}

impl Retained {
    pub(in crate::replicated) fn synced(&mut self, node: NodeId, payload: &[u8]) {
        self.disks
            .entry(node)
            .or_default()
            .extend(marked_in(payload, MARKER));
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

    /// Checks a message that has just been acknowledged.
    pub(super) fn check_copies(&mut self, id: PublishId, context: &mut Context) -> Checked {
        if !context.history.message(id).retain {
            return Ok(());
        }
        context.stats.retained += 1;
        self.acknowledged.push(id);
        let copies = self
            .disks
            .values()
            .filter(|it| covers(it, id, &context.history));
        ensure(copies.count() >= 2, "retained", || {
            format!("{id} was acknowledged without two copies")
        })
    }

    /// Checks that a node's store has every acknowledged retained message, or a later one of its
    /// topic.
    pub(in crate::replicated) fn check(
        &self,
        node: NodeId,
        image: &Image,
        history: &History,
    ) -> Checked {
        let held = stored(image);
        self.acknowledged.iter().try_for_each(|id| {
            ensure(covers(&held, *id, history), "retained", || {
                format!("n{} has neither {id} nor a later value", label(node))
            })
        })
    }
}

/// Whether `held` has a message, or a later one of its topic.
fn covers(held: &BTreeSet<PublishId>, id: PublishId, history: &History) -> bool {
    held.range(id..)
        .any(|it| history.message(*it).topic == history.message(id).topic)
}

fn stored(image: &Image) -> BTreeSet<PublishId> {
    let records = image.prefixed(Family::Retained, &[]);
    records
        .flat_map(|(_, value)| marked_in(value, MARKER))
        .collect()
}
