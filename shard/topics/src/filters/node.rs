//! An inner node of the filter trie, which follows a `+`.
//!
//! A run is a sequence of consecutive literal levels in a filter.

use super::runs::{Hasher, Kind, Run};

/// The ID of the root. Node `n` has index `n - 1` in the pool.
pub(super) const ROOT: u32 = 0;

/// A node's outgoing edges, which determine the runs to look up.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// Filters that lead through here or end in a slot below.
    pub(super) filters: u32,
    pub(super) edges: Vec<Edge>,
}

/// Runs of one length with the same terminator, below one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edge {
    pub(super) levels: u32,
    pub(super) kind: Kind,
    /// The number of filters that use this edge.
    filters: u32,
    /// [`Hasher::salt`] of these runs.
    salt: u64,
    /// [`Hasher::power`] of the levels.
    power: u64,
}

impl Edge {
    /// The key of the topic's run after its first `start` levels, computed from the prefix hashes.
    pub(super) fn key(&self, hasher: &Hasher, prefixes: &[u64], start: usize) -> u32 {
        let before = prefixes[start].wrapping_mul(self.power);
        let hash = prefixes[start + self.levels as usize].wrapping_sub(before);
        hasher.salted(hash, self.salt)
    }
}

impl Node {
    /// Counts a filter on the edge for `run`. `number` is this node's ID.
    pub(super) fn add(&mut self, number: u32, run: &Run, hasher: &Hasher) {
        self.filters += 1;
        let same = |edge: &&mut Edge| edge.levels == run.levels && edge.kind == run.kind;
        if let Some(edge) = self.edges.iter_mut().find(same) {
            edge.filters += 1;
        } else {
            self.edges.push(Edge {
                levels: run.levels,
                kind: run.kind,
                filters: 1,
                salt: hasher.salt(number, run.levels, run.kind),
                power: hasher.power(run.levels),
            });
        }
    }

    /// Removes a filter from the edge for `run`.
    pub(super) fn remove(&mut self, run: &Run) {
        self.filters -= 1;
        let same = |edge: &Edge| edge.levels == run.levels && edge.kind == run.kind;
        let position = self
            .edges
            .iter()
            .position(same)
            .expect("the filter's edge was counted");
        self.edges[position].filters -= 1;
        if self.edges[position].filters == 0 {
            self.edges.swap_remove(position);
        }
        if self.edges.is_empty() {
            self.edges = Vec::new();
        }
    }
}
