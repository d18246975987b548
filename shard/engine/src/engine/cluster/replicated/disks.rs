//! The disk budgets of all nodes, since a publish on any node fills the disks of others.
//!
//! A shard announces a change of its node's pressure as the payload of a heartbeat.

use std::collections::BTreeMap;

use cluster_link::NodeId;
use shard_replication::{Channels, Endpoint, Partition, PartitionMap, Service};
use store_model::DiskPressure;

/// The disk pressure of this node and its peers.
#[derive(Debug, Default)]
pub(super) struct Disks {
    own: DiskPressure,
    /// The last report on each open channel, unless it was normal.
    received: BTreeMap<Endpoint, DiskPressure>,
    /// The same for the reports to it.
    sent: BTreeMap<Endpoint, DiskPressure>,
}

impl Disks {
    pub(super) const fn set_own(&mut self, pressure: DiskPressure) {
        self.own = pressure;
    }

    /// Takes the payload of a heartbeat.
    pub(super) fn receive(&mut self, from: Endpoint, payload: &[u8]) {
        match payload.first() {
            None => {}
            Some(0) => _ = self.received.remove(&from),
            Some(1) => _ = self.received.insert(from, DiskPressure::High),
            Some(_) => _ = self.received.insert(from, DiskPressure::Exhausted),
        }
    }

    pub(super) fn forget(&mut self, closed: Endpoint) {
        self.received.remove(&closed);
        self.sent.remove(&closed);
    }

    /// Reports this node's pressure on the channels that do not have it yet.
    pub(super) fn announce(&mut self, channels: &mut Channels) {
        let own = self.own;
        let is_stale = |to: &Endpoint| self.sent.get(to).copied().unwrap_or_default() != own;
        let stale: Vec<_> = channels.endpoints().filter(is_stale).collect();
        for to in stale {
            channels.send(to, Service::Ping, |out| out.push(own as u8));
            self.sent.insert(to, own);
        }
        self.sent.retain(|_, it| *it != DiskPressure::Normal);
    }

    /// The highest pressure on the replicas that any partition needs to commit. So one full disk of three stops nobody.
    pub(super) fn pressure(&self, map: &PartitionMap, own: NodeId) -> DiskPressure {
        if self.own == DiskPressure::Normal && self.received.is_empty() {
            return DiskPressure::Normal;
        }
        let peers = self.received.iter().map(|(from, it)| (from.node, *it));
        let nodes: BTreeMap<_, _> = peers.chain([(own, self.own)]).collect();
        let of_partition = |partition: &Partition| {
            let of_node = |node| nodes.get(node).copied().unwrap_or_default();
            let mut levels: Vec<_> = partition.isr.iter().map(of_node).collect();
            levels.sort_unstable();
            levels.into_iter().take(partition.min_isr.max(1)).max()
        };
        let levels = map.partitions().filter_map(|(_, it)| of_partition(it));
        levels.max().unwrap_or_default()
    }
}

/// The part of a node's queue quota that is for the sessions which it leads, as a numerator and a denominator. The rest is for
/// its follower copies. A node that leads few partitions for the moment keeps the share that it has in a balanced cluster.
pub(super) fn leader_share(map: &PartitionMap, own: NodeId) -> (u64, u64) {
    let (mut led, mut held, mut copies) = (0, 0, 0);
    for (_, partition) in map
        .partitions()
        .filter(|(_, it)| it.replicas.contains(&own))
    {
        led += u64::from(partition.leader.is_some_and(|it| it.member.node == own));
        held += 1;
        copies += partition.replicas.len() as u64;
    }
    if held == 0 {
        (1, 1)
    } else if led * copies > held * held {
        (led, held)
    } else {
        (held, copies)
    }
}
