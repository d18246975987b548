//! The persisted list of peers, by which a restarted node finds its cluster and knows who is missing.

use core::net::SocketAddr;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use cluster_link::{NodeId, PEERS_MAX};
use serde::{Deserialize, Serialize};
use shard_runtime::ClusterCommand;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::{MemberState, Nodes, Table};
use crate::files::write_private;

/// Another node that is up or expected back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) struct KnownPeer {
    pub(in crate::cluster) id: NodeId,
    pub(in crate::cluster) name: Box<str>,
    pub(in crate::cluster) address: SocketAddr,
    pub(in crate::cluster) is_up: bool,
    run: u64,
    weight: u16,
}

/// The stored form of a [`KnownPeer`].
#[derive(Debug, Deserialize, PartialEq, Eq, Serialize)]
struct PeerRecord {
    id: Box<str>,
    name: Box<str>,
    address: SocketAddr,
    run: u64,
    weight: u16,
}

impl PeerRecord {
    fn of(known: &KnownPeer) -> Self {
        Self {
            id: known.id.to_string().into(),
            name: known.name.clone(),
            address: known.address,
            run: known.run,
            weight: known.weight,
        }
    }

    /// A restored peer counts as down until gossip reports it.
    fn peer(self) -> Option<KnownPeer> {
        Some(KnownPeer {
            id: NodeId::parse(&self.id)?,
            name: self.name,
            address: self.address,
            is_up: false,
            run: self.run,
            weight: self.weight,
        })
    }
}

impl Nodes {
    /// Adds the peers of the previous incarnation as down. Each gets the full time to come back.
    pub(in crate::cluster) fn restore_peers(self: &Arc<Self>, previous: Vec<KnownPeer>) {
        for known in previous.into_iter().take(PEERS_MAX) {
            let Some(peer) = self.number(known.id, true) else {
                continue;
            };
            info!(code = "node_awaited", node = %known.id, name = %known.name, address = %known.address, "Waiting for a peer that was \
             known before the restart");
            let mut table = self.table();
            let node = &mut table.nodes[usize::from(peer.0)];
            (node.run, node.weight, node.name) = (known.run, known.weight, known.name);
            (node.state, node.since) = (MemberState::Down, Instant::now());
            node.address.send_replace(Some(known.address));
            self.publish_members(&table);
            self.broadcast(|| ClusterCommand::Recall(peer));
            self.broadcast(|| ClusterCommand::Down(peer));
        }
    }

    /// Publishes the list of peers. It is frozen once this node has left, so that the node rejoins them after a restart.
    pub(super) fn publish_known_peers(&self, table: &Table) {
        if self.has_left() {
            return;
        }
        let nodes = table.nodes.iter();
        let nodes = nodes.filter(|node| node.state != MemberState::Gone);
        let known = nodes.filter_map(|node| {
            Some(KnownPeer {
                id: node.id,
                name: node.name.clone(),
                address: (*node.address.borrow())?,
                is_up: node.state == MemberState::Up,
                run: node.run,
                weight: node.weight,
            })
        });
        let known: Vec<KnownPeer> = known.collect();
        self.known_peers.send_if_modified(|before| {
            let is_changed = *before != known;
            *before = known;
            is_changed
        });
    }

    /// Subscribes to the list of peers.
    pub(in crate::cluster) fn known_peers(&self) -> watch::Receiver<Vec<KnownPeer>> {
        self.known_peers.subscribe()
    }
}

/// Reads the stored peers. A missing or damaged file gives an empty list and does not prevent startup.
pub(in crate::cluster) fn read(file: &Path) -> Vec<KnownPeer> {
    let read = match fs::read(file) {
        Ok(text) => parse(&text).map_err(io::Error::other),
        Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
        Err(error) => Err(error),
    };
    read.unwrap_or_else(|error| {
        warn!(code = "nodes_not_recalled", file = %file.display(), %error, "Could not read the list of known peers");
        Vec::new()
    })
}

fn parse(text: &[u8]) -> serde_json::Result<Vec<KnownPeer>> {
    let records: Vec<PeerRecord> = serde_json::from_slice(text)?;
    Ok(records.into_iter().filter_map(PeerRecord::peer).collect())
}

fn write(known: &[KnownPeer]) -> Vec<u8> {
    let records: Vec<PeerRecord> = known.iter().map(PeerRecord::of).collect();
    let mut text = serde_json::to_vec_pretty(&records).unwrap_or_default();
    text.push(b'\n');
    text
}

/// Writes the list of peers to `file` whenever it changes.
pub(in crate::cluster) async fn persist(file: PathBuf, nodes: Arc<Nodes>) {
    let (mut known, mut written) = (nodes.known_peers(), Vec::new());
    // `nodes` owns the sender, so this runs until shutdown.
    while known.changed().await.is_ok() {
        let text = write(&known.borrow_and_update());
        if text == written {
            continue;
        }
        let (file, content) = (file.clone(), text.clone());
        let done = spawn_blocking(move || write_private(&file, &content)).await;
        match done.map_err(io::Error::other).flatten() {
            Ok(()) => written = text,
            Err(error) => {
                warn!(code = "nodes_not_written", %error, "Could not save the list of known peers");
            }
        }
    }
}

#[cfg(test)]
mod tests;
