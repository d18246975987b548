//! What this node asks of the controller: its weight, its departure, and the removal of lost nodes.

use core::num::NonZeroU16;

use cluster_link::NodeId;
use cluster_link::membership::Profile;
use shard_replication::{Command, Health, Heartbeat, Member, PartitionMap, Stalls};

use super::channels::Channels;
use super::{MemberState, Nodes, Table};
use crate::clock::wall_time;

/// Why a node gives up all its partitions at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Departure {
    /// It keeps its replicas for its next start.
    Stop,
    /// It is removed from the map.
    Leave,
}

impl Nodes {
    pub(in crate::cluster) fn set_departure(&self, departure: Option<Departure>) {
        self.table().departure = departure;
        self.report_now.notify_one();
    }

    /// Whether this incarnation of another node is up.
    pub(in crate::cluster) fn is_up(&self, member: Member) -> bool {
        self.table().nodes.iter().any(|it| {
            (it.id, it.run, it.state) == (member.node, member.incarnation.0, MemberState::Up)
        })
    }

    /// Sets the sessions per second that an evacuation or a rebalance moves; zero without one.
    pub(in crate::cluster) fn set_session_rate(&self, rate: u32) {
        self.table().session_rate = rate;
    }

    /// Fills in this node's weight and shards, whether it is stopping, and how many partitions per second the
    /// balancer may move off it.
    pub(in crate::cluster) fn complete(&self, mut heartbeat: Heartbeat) -> Heartbeat {
        let table = self.table();
        // A replicant (non-core node) holds no partitions, so its weight stays zero.
        if heartbeat.registration.weight > 0 {
            heartbeat.registration.weight = table.weight / Profile::WEIGHT;
        }
        heartbeat.registration.shards = u16::try_from(self.shards).ok().and_then(NonZeroU16::new);
        heartbeat.stopping = table.departure.is_some();
        let partitions = table.map.iter().flat_map(|map| map.partitions());
        let leaders = partitions.filter_map(|(_, it)| it.leader);
        let led = leaders.filter(|it| it.member.node == self.own.node).count() as u64;
        let rate = match self.hosted_sessions() {
            0 => u64::MAX,
            sessions => (u64::from(table.session_rate) * led).div_ceil(sessions),
        };
        heartbeat.release_rate = u16::try_from(rate).unwrap_or(u16::MAX);
        heartbeat
    }

    /// What this node measures about itself. Unless it `follows` a map, its last one is from another group.
    pub(in crate::cluster) fn health(&self, follows: bool) -> Health {
        let stalls = self.metrics.iter().map(|it| it.stalls());
        let map_version = self.map().filter(|_| follows).map(|it| it.version());
        let table = self.table();
        let paths = || table.nodes.iter().map(|it| &it.channels);
        Health {
            stalls: stalls.fold(Stalls::default(), Stalls::longest),
            map_version,
            wall_ms: wall_time().0,
            is_flapping: paths().any(Channels::is_flapping),
            lossy_paths: paths().filter(|it| it.is_lossy()).count(),
        }
    }

    /// The sessions of the partitions that this node leads.
    pub(in crate::cluster) fn hosted_sessions(&self) -> u64 {
        self.metrics.iter().map(|it| it.hosted_sessions()).sum()
    }

    /// The commands that take absent nodes out of the partition map.
    pub(in crate::cluster) fn removals_for_map(&self) -> Vec<Command> {
        let table = self.table();
        let Some(map) = &table.map else {
            return Vec::new();
        };
        let command = |id: NodeId| {
            if id == self.own.node {
                (table.departure == Some(Departure::Leave)).then_some(Command::Remove(id))
            } else if self.has_removal(id, incarnation(map, id)) {
                Some(Command::Abandon(id))
            } else {
                self.is_removable(id, map, &table)
                    .then_some(Command::Remove(id))
            }
        };
        absent(map).filter_map(command).collect()
    }

    /// Whether an absent node is not expected back, and others can take its replicas. Until then its copies count as missing.
    fn is_removable(&self, id: NodeId, map: &PartitionMap, table: &Table) -> bool {
        let has_failed = map.failed_nodes().any(|it| it == id);
        let is_lost = match table.nodes.iter().find(|node| node.id == id) {
            Some(node) => {
                node.state == MemberState::Gone || has_failed && self.is_replaced(node, table)
            }
            // This node has joined since the failure.
            None => has_failed && map.live_node(self.own.node).is_some_and(|it| it.weight > 0),
        };
        is_lost && map.can_replace(id)
    }
}

/// The nodes that are marked as failed, or are not live and have yet to import their data.
pub(super) fn absent(map: &PartitionMap) -> impl Iterator<Item = NodeId> {
    let importing = map.importing().filter(|id| map.live_node(*id).is_none());
    map.failed_nodes().chain(importing)
}

/// A node's last registered incarnation; zero without one.
pub(super) fn incarnation(map: &PartitionMap, id: NodeId) -> u64 {
    let registration = map.registrations().find(|it| it.member.node == id);
    registration.map_or(0, |it| it.member.incarnation.0)
}
