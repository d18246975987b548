//! A message goes into the ring to a shard once, however many subscribers are there.
//!
//! Source: ARCHITECTURE.md, "Overview".

use crate::context::SimContext;
use crate::history::History;
use crate::violation::{Checked, ensure};

/// Checks the property for every pair of shards.
pub(crate) fn check(history: &History, context: &SimContext) -> Checked {
    for ((id, from, to), count) in context.monitors.entries() {
        let copies = history.copies(*id);
        ensure(*count <= copies, "entries", || {
            format!("{id:?}, sent {copies} times, went {count} times from shard {from} to {to}")
        })?;
    }
    Ok(())
}
