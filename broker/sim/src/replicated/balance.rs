//! What the nodes of a cluster may discard.

use shard_engine::{Discard, Discards};

use super::node::Node;
use crate::property::check_reasons;
use crate::violation::Checked;

/// No limit is reached, so no fault may make a node discard what nobody asked it to.
const ALLOWED: [Discard; 5] = [
    Discard::Expired,
    Discard::SessionEnded,
    Discard::SessionExpired,
    Discard::StreamRetention,
    Discard::Superseded,
];

/// The discards of the processes that have ended.
#[derive(Default)]
pub(super) struct Balance(Discards);

impl Balance {
    /// Keeps the counts of a node that is about to crash.
    pub(super) fn add(&mut self, node: &Node) {
        for engine in &node.machine.engines {
            self.0.add(&engine.counters().discards);
        }
    }

    /// Checks the reasons of all processes so far.
    pub(super) fn check(&self, nodes: &[Option<Node>]) -> Checked {
        check_reasons(&self.0, &ALLOWED)?;
        let mut engines = nodes.iter().flatten().flat_map(|it| &it.machine.engines);
        engines.try_for_each(|it| check_reasons(&it.counters().discards, &ALLOWED))
    }
}
