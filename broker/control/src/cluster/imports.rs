//! Imports the sessions that do not belong to the current partition map.

use std::collections::BTreeSet;
use std::io;

use broker_consensus::MapId;
use cluster_link::NodeId;

#[derive(Clone, Debug)]
pub(super) struct Imports;

impl Imports {
    pub(super) fn is_pending(&self) -> bool {
        false
    }

    pub(super) fn former_members(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }

    pub(super) async fn set_aside(&self, _source: MapId) -> io::Result<()> {
        Err(io::Error::other(
            "its stored partitions belong to another map",
        ))
    }
}
