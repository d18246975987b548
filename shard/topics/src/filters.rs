//! A burst trie that maps filters to values, and finds all filters that match a topic.
//!
//! A filter is split at its wildcards into runs of literal levels. One hash table holds all edges,
//! keyed by node, run and terminator. An exact filter is keyed by the hash of its whole text. A run
//! that ends the filter or precedes `#` leads to the filter. A run before `+` leads to a child
//! node, or to at most [`LEAVES`] unsplit filters. A filter thus costs an entry (one cache line if
//! its text is short), a slot, and rarely part of a node:
//!
//! ```text
//! root --[site] +--> node --[dev/7] end--> site/+/dev/7        site/9/dev/7   (a whole text)
//!      |                  `-[] #---------> site/+/#
//!      `-[tank/1] +--> tank/1/+/level, tank/1/+/alarm          (filters below LEAVES)
//! ```
//!
//! A lookup visits every node that the topic reaches, probes only the run lengths present there,
//! and then verifies each candidate's text. Keys are 32-bit hashes, so colliding runs share nodes
//! or slots, which only costs comparisons.

mod change;
mod lookup;
mod node;
mod runs;
mod target;
mod text;

use wire_message::Seed;

use self::node::Node;
use self::runs::Hasher;
use self::text::Text;
use crate::pool::Pool;
use crate::table::Table;

/// The number of filters after one `+` that share a key before they burst into a node.
const LEAVES: usize = 4;

/// The maximum node depth in wildcards. Full: filters after the next `+` stay in a list.
///
/// Each burst costs time proportional to the filters' wildcards. Deeper filters occur only if topic
/// levels are unlimited.
const NODE_DEPTH_MAX: usize = 128;

/// The number of a filter in its index, valid until the filter is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FilterId(pub(crate) u32);

/// Filters and their values.
#[derive(Debug)]
pub(crate) struct Filters<V> {
    hasher: Hasher,
    table: Table,
    root: Node,
    nodes: Pool<Node>,
    entries: Pool<Entry<V>>,
}

/// A filter and its value: with a value of 16 bytes, one cache line.
#[derive(Debug)]
#[repr(align(64))]
struct Entry<V> {
    text: Text,
    value: V,
}

impl<V> Filters<V> {
    pub(crate) fn new(seed: Seed) -> Self {
        Self {
            hasher: Hasher::new(seed),
            table: Table::new(),
            root: Node::default(),
            nodes: Pool::new(),
            entries: Pool::new(),
        }
    }

    /// Number of filters.
    pub(crate) const fn len(&self) -> usize {
        self.entries.len()
    }

    /// The filter's text.
    pub(crate) fn text(&self, id: FilterId) -> &str {
        self.entries.get(id.0).text.as_str()
    }

    /// Visits a chunk of filters starting at `from`. Returns the next cursor, or `None` at the end.
    pub(crate) fn each_from(
        &self,
        from: FilterId,
        mut take: impl FnMut(&str, &V),
    ) -> Option<FilterId> {
        let next = self
            .entries
            .walk(from.0, |entry| take(entry.text.as_str(), &entry.value));
        next.map(FilterId)
    }

    /// The first filter from `from` on, with its value.
    pub(crate) fn first_from(&self, from: FilterId) -> Option<(FilterId, &V)> {
        let (id, entry) = self.entries.first_from(from.0)?;
        Some((FilterId(id), &entry.value))
    }

    pub(crate) fn get(&self, id: FilterId) -> &V {
        &self.entries.get(id.0).value
    }

    /// As [`Self::get`], for a filter that may have been removed.
    pub(crate) fn try_get(&self, id: FilterId) -> Option<&V> {
        self.entries.try_get(id.0).map(|entry| &entry.value)
    }

    pub(crate) fn get_mut(&mut self, id: FilterId) -> &mut V {
        &mut self.entries.get_mut(id.0).value
    }

    fn node_mut(&mut self, id: u32) -> &mut Node {
        if id == node::ROOT {
            &mut self.root
        } else {
            self.nodes.get_mut(id - 1)
        }
    }
}

#[cfg(test)]
mod tests;
