//! What routing needs of one epoch of the partition map.

use std::collections::BTreeSet;

use cluster_link::NodeId;
use shard_replication::{Epoch, Member, PartitionId, PartitionMap, Stamp};
use shard_topics::node_shard;
use wire_message::{ShardId, ShardSet};

use crate::engine::cluster::members::Members;
use crate::interface::Address;

/// The live nodes of an epoch, as destinations of messages.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub(super) epoch: Epoch,
    /// The local shards, then the other nodes.
    pub(super) destinations: Vec<Destination>,
    /// Every other shard of the live nodes.
    pub(super) shards: Vec<LiveShard>,
    /// The destination of each partition that has a leader.
    pub(super) leaders: Vec<Option<ShardId>>,
    /// The partitions whose messages wait for a later epoch, including those without a leader.
    pub(super) suspended: BTreeSet<PartitionId>,
}

/// A shard of a live node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LiveShard {
    pub(super) address: Address,
    /// Itself if it is local, or else its node.
    pub(super) destination: ShardId,
    /// The fencing token of its node.
    pub(super) stamp: Stamp,
}

/// A local shard, or another node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Destination {
    pub(super) id: ShardId,
    pub(super) node: NodeId,
    /// The fencing token of its node.
    pub(super) stamp: Stamp,
    /// The highest leader epoch of its node; `None` if that leads nothing.
    pub(super) last_leader_epoch: Option<Epoch>,
    /// The lowest leader epoch of its node.
    pub(super) first_leader_epoch: Option<Epoch>,
    /// The epoch since which its node has been live.
    live_since: Epoch,
}

impl View {
    /// Returns `None` unless `own` is live, the partitions are open, and every live node has been linked.
    pub(super) fn new(map: &PartitionMap, own: Member, members: &Members) -> Option<Self> {
        if !map.is_live(own) || map.importing().next().is_some() {
            return None;
        }
        let mut view = Self {
            epoch: map.epoch(),
            suspended: map.suspended(),
            ..Self::default()
        };
        for node in map.live_nodes().map(|it| it.member.node) {
            let stamp = Stamp::expected(map, node)?;
            let last_leader_epoch = map.last_appointment(node);
            let first_leader_epoch = map.first_appointment(node);
            let live_since = map.live_since(node)?;
            let destination = |id| Destination {
                id,
                node,
                stamp,
                last_leader_epoch,
                first_leader_epoch,
                live_since,
            };
            if node == own.node {
                for shard in (0..=u8::MAX).map(ShardId).take(members.own_shards()) {
                    view.destinations.push(destination(shard));
                    let address = Address { node: None, shard };
                    view.shards.push(LiveShard {
                        address,
                        destination: shard,
                        stamp,
                    });
                }
            } else {
                let peer = members.incarnation(members.peer(node)?)?.peer;
                let id = node_shard(peer, members.own_shards());
                view.destinations.push(destination(id));
                view.shards
                    .extend(members.shards_of(peer).map(|address| LiveShard {
                        address,
                        destination: id,
                        stamp,
                    }));
            }
        }
        view.shards.retain(|it| it.address != members.own_address());
        view.destinations.sort_unstable_by_key(|it| it.id);
        for (id, partition) in map.partitions() {
            view.leaders
                .push(match partition.leader.map(|it| it.member.node) {
                    Some(node) if node == own.node => Some(id.shard(members.own_shards())),
                    Some(node) => Some(members.node_shard(members.peer(node)?)),
                    None => {
                        view.suspended.insert(id);
                        None
                    }
                });
        }
        Some(view)
    }

    pub(super) fn destination(&self, id: ShardId) -> Option<&Destination> {
        self.destinations.iter().find(|it| it.id == id)
    }

    /// Leaves out the failed nodes, whose filters remain for their clean sessions.
    pub(super) fn live(&self, ids: ShardSet) -> ShardSet {
        ids.iter()
            .filter(|id| self.destination(*id).is_some())
            .collect()
    }

    /// The destinations that have failed or lost a partition, according to a later map.
    pub(super) fn deposed(&self, map: &PartitionMap) -> ShardSet {
        let all = self.destinations.iter();
        all.filter(|it| Stamp::expected(map, it.node) != Some(it.stamp))
            .map(|it| it.id)
            .collect()
    }

    /// Whether a destination has been live from this epoch until a `later` one.
    pub(super) fn stays_live(&self, id: ShardId, later: &Self) -> bool {
        later
            .destination(id)
            .is_some_and(|it| it.live_since <= self.epoch)
    }

    /// The same for this node, until a later map.
    pub(super) fn stays_live_in(&self, map: &PartitionMap, own: Member) -> bool {
        map.is_live(own) && map.live_since(own.node).is_some_and(|it| it <= self.epoch)
    }

    pub(super) fn stamp(&self, id: ShardId) -> Option<Stamp> {
        self.destination(id).map(|it| it.stamp)
    }

    pub(super) fn own_stamp(&self) -> Option<Stamp> {
        self.stamp(ShardId(0))
    }
}

#[cfg(test)]
impl View {
    /// A local shard that leads since epoch 1, and the node `ShardId(1)`, whose leaders are all of `epoch`.
    pub(super) fn with_remote_leader(epoch: Epoch, stamp: Stamp) -> Self {
        let destination = |id, epoch, stamp| Destination {
            id: ShardId(id),
            node: NodeId([id; 16]),
            stamp,
            last_leader_epoch: Some(epoch),
            first_leader_epoch: Some(epoch),
            live_since: epoch,
        };
        Self {
            epoch,
            destinations: vec![
                destination(0, Epoch(1), Stamp::from_bits(2)),
                destination(1, epoch, stamp),
            ],
            ..Self::default()
        }
    }
}
