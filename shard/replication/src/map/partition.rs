//! One partition's entry in the map.

use std::collections::BTreeSet;

use cluster_link::NodeId;
use cluster_link::link::Epoch;
use serde::{Deserialize, Serialize};
use wire_message::{ClientId, ShardId};

use super::{MapError, Member, encoding};
use crate::limits::IN_SYNC_MIN;

/// The number of a partition, from zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct PartitionId(pub u16);

impl PartitionId {
    /// The partition of a client ID. The hash decides where stored data is, so it never changes.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "below `partitions`")]
    pub fn of(mut client_id: &str, partitions: u16) -> Self {
        // The tenant is known only after authentication, which runs on the partition's leader.
        while let Some(within) = ClientId::within_tenant(client_id) {
            client_id = within;
        }
        // A CRC is linear, so similar IDs would share its low bits. Fibonacci hashing mixes them.
        let hash = crc32c::crc32c(client_id.as_bytes()).wrapping_mul(0x9e37_79b9);
        Self(((u64::from(hash) * u64::from(partitions)) >> 32) as u16)
    }

    /// The shard that holds the partition on a node with `shards` shards.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a node has at most 256 shards"
    )]
    pub const fn shard(self, shards: usize) -> ShardId {
        ShardId((self.0 as usize % shards) as u8)
    }
}

/// A version of the map.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct Version(pub u64);

impl Version {
    /// The epoch that this version begins, if it changes a node or a leader.
    #[must_use]
    pub const fn as_epoch(self) -> Epoch {
        Epoch(self.0)
    }
}

/// The leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Leader {
    /// A restart ends the leadership, since it loses entries that were sent and not synced.
    pub member: Member,
    /// The leader epoch: the version of the map that appointed it.
    #[serde(with = "encoding::epoch")]
    pub epoch: Epoch,
}

/// Where a partition is stored, and which copy leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Partition {
    /// The nodes that hold a copy, or are building one.
    #[serde(with = "encoding::node_ids")]
    pub replicas: BTreeSet<NodeId>,
    /// The in-sync replicas. Each has every committed entry on disk.
    #[serde(with = "encoding::node_ids")]
    pub isr: BTreeSet<NodeId>,
    /// Nothing is committed with fewer in-sync replicas. It falls only to the number of replicas, or in a recovery.
    pub min_isr: usize,
    /// `None` while no in-sync replica is live.
    pub leader: Option<Leader>,
    /// Fences stale ISR proposals. Incremented by a move, an ISR change, or a state change of a replica's node.
    pub revision: u64,
    /// The replicas that were dropped in this leader epoch.
    #[serde(default, with = "encoding::node_ids")]
    pub dropped: BTreeSet<NodeId>,
    /// The replicas that have left the ISR with their data, in that order: the last has the most.
    #[serde(with = "encoding::node_ids")]
    pub former_isr: Vec<NodeId>,
    /// The version at which committed entries may last have been lost; zero if never. Logs that end earlier may have diverged.
    pub history: Version,
    /// Whether its leader only replicates the log and announces the filters. It changes only with the leader epoch.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_suspended: bool,
}

impl Partition {
    pub(super) fn set_isr(&mut self, isr: BTreeSet<NodeId>) {
        self.min_isr = self.min_isr.max(isr.len().min(IN_SYNC_MIN));
        self.former_isr.extend(&self.isr);
        self.former_isr
            .retain(|it| !isr.contains(it) && self.replicas.contains(it));
        self.isr = isr;
        self.revision += 1;
    }

    /// Notes that a node's copy no longer exists.
    pub(super) fn discard_copy(&mut self, node: NodeId) {
        self.isr.remove(&node);
        self.former_isr.retain(|it| *it != node);
    }

    pub(super) fn change_isr(
        &mut self,
        revision: u64,
        isr: BTreeSet<NodeId>,
    ) -> Result<(), MapError> {
        if revision != self.revision {
            return Err(MapError::Stale);
        }
        let has_leader = self.leader.is_some_and(|it| isr.contains(&it.member.node));
        if !has_leader || isr.len() < self.min_isr || !isr.is_subset(&self.replicas) {
            return Err(MapError::InvalidIsr);
        }
        self.set_isr(isr);
        Ok(())
    }

    /// Takes the leadership from a node, and its place in the ISR unless that would leave too few.
    pub(super) fn demote(&mut self, node: NodeId) {
        self.leader.take_if(|leader| leader.member.node == node);
        if self.isr.len() > self.min_isr {
            self.former_isr.extend(self.isr.take(&node));
        }
    }
}
