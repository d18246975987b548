//! The migrations, merges, exports and relay obligations of a shard.

use std::collections::BTreeMap;

use cluster_link::{NodeId, PeerSet};
use shard_table::Slab;

use super::Migration;
use super::export::Export;
use super::merge::Merge;
use super::relay::RelayObligations;
use crate::key::OfExport;

/// Sessions that move to or from a shard, by the hash of their client id.
#[derive(Debug)]
pub(crate) struct Migrations {
    /// Clients that wait to be connected. As many as there are connections that wait.
    pub(super) active: BTreeMap<u64, Migration>,
    /// Sessions that get what waited for them on other nodes.
    pub(super) merges: BTreeMap<u64, Merge>,
    /// Those of which the other node does not answer. They go on when it is heard of again, unless the session here has
    /// ended: one for each session and node at the most.
    pub(super) halted: BTreeMap<u64, Vec<Merge>>,
    /// Nodes that have older sessions of clients, to be merged next.
    pub(super) older: BTreeMap<u64, Vec<NodeId>>,
    /// What other nodes have asked for. A few for each client that connects there.
    pub(super) exports: Slab<Export, OfExport>,
    pub(super) relays: RelayObligations,
}

impl Migrations {
    pub(crate) fn new() -> Self {
        Self {
            active: BTreeMap::new(),
            merges: BTreeMap::new(),
            halted: BTreeMap::new(),
            older: BTreeMap::new(),
            exports: Slab::new(),
            relays: RelayObligations::default(),
        }
    }

    /// Whether there is something to do, while these nodes are `up` and those have `missed` the last barrier.
    pub(crate) fn is_busy(&self, up: PeerSet, missed: PeerSet) -> bool {
        !self.active.is_empty() || !self.merges.is_empty() || self.relays.is_busy(up, missed)
    }

    pub(crate) fn contains(&self, client: u64) -> bool {
        self.active.contains_key(&client)
    }

    /// Whether a session of the client is being fetched or merged from another node.
    pub(crate) fn is_incoming(&self, client: u64) -> bool {
        self.contains(client) || self.merges.contains_key(&client)
    }

    /// The client of each migration, and its last claim unless the answer to that is awaited.
    pub(crate) fn claims(&self) -> Vec<(u64, Option<u64>)> {
        let active = self.active.iter();
        active
            .map(|(client, it)| (*client, it.last_answered()))
            .collect()
    }

    /// The number of nodes for which messages are relayed.
    pub(crate) fn relay_count(&self) -> usize {
        self.relays.count()
    }

    /// Notes that a node has an older session of a client, which is to be merged next.
    pub(super) fn add_older(&mut self, client: u64, node: NodeId) {
        let older = self.older.entry(client).or_default();
        if !older.contains(&node) {
            older.push(node);
        }
    }

    /// Takes the nodes whose older sessions of a client are to be merged.
    pub(crate) fn take_older(&mut self, client: u64) -> Vec<NodeId> {
        self.older.remove(&client).unwrap_or_default()
    }

    /// Drops the stalled merges of a session that has ended.
    pub(crate) fn forget_halted(&mut self, client: u64) {
        self.halted.remove(&client);
    }
}
