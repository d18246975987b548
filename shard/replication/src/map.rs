//! The partition map: the replicas, in-sync replicas and leader of every partition.

mod balancer;
mod command;
mod count;
mod delta;
pub(crate) mod encoding;
mod imports;
mod layout;
mod moves;
mod partition;
mod placement;
mod queries;
mod recovery;
mod shard_load;
mod suspension;

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::Epoch;
use cluster_link::{FeatureLevel, NodeId};
use serde::{Deserialize, Serialize};

pub use self::balancer::Balancer;
pub use self::command::{Command, Incarnation, MapError, Member, Registration};
pub use self::delta::MapDelta;
use self::layout::Planner;
pub use self::moves::{Move, MoveStep};
pub use self::partition::{Leader, Partition, PartitionId, Version};
use crate::limits::PARTITIONS_MAX;

/// The state of the consensus group. The controller applies [`Command`]s to it, and replicates the [`MapDelta`].
///
/// A stored log of level 1 holds the commands, which each node replays. So a changed rule must not apply at that level.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct PartitionMap {
    version: Version,
    #[serde(with = "encoding::epoch")]
    epoch: Epoch,
    /// A map of level 1 is stored without it.
    #[serde(
        default,
        skip_serializing_if = "encoding::level::is_first",
        with = "encoding::level"
    )]
    level: FeatureLevel,
    replication_factor: usize,
    #[serde(with = "encoding::nodes")]
    nodes: BTreeMap<NodeId, Node>,
    partitions: Vec<Partition>,
    #[serde(with = "encoding::node_ids")]
    importing: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
struct Node {
    registration: Registration,
    failed: bool,
    generation: Version,
    /// The version since which it has been live, once a lost leadership has begun a later generation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    live_since: Option<Version>,
}

impl PartitionMap {
    /// Creates a map of empty partitions at the latest feature level, spread over `founders`.
    ///
    /// # Errors
    ///
    /// If the number of partitions is out of range, or no replica can be placed.
    pub fn new(
        partitions: u16,
        replication_factor: usize,
        founders: impl IntoIterator<Item = Registration>,
    ) -> Result<Self, MapError> {
        if !(1..=PARTITIONS_MAX).contains(&partitions) {
            return Err(MapError::PartitionCount(partitions));
        }
        let mut map = Self {
            version: Version(0),
            epoch: Epoch(1),
            level: FeatureLevel::LATEST,
            replication_factor,
            nodes: BTreeMap::new(),
            partitions: vec![Partition::default(); partitions.into()],
            importing: BTreeSet::new(),
        };
        for founder in founders {
            map.register(founder)?;
        }
        map.version.0 += 1;
        map.epoch = map.version.as_epoch();
        map.place_replicas();
        for partition in &mut map.partitions {
            if partition.replicas.is_empty() {
                return Err(MapError::NoReplicas);
            }
            partition.set_isr(partition.replicas.clone());
        }
        map.elect_leaders();
        Ok(map)
    }

    /// Checks a map that was read from a file or received from another node.
    ///
    /// # Errors
    ///
    /// If the number of partitions is out of range, a replica is no node, an in-sync replica is no replica, or a leader is
    /// not in sync.
    pub fn validate(&self) -> Result<(), MapError> {
        let count = u16::try_from(self.partitions.len()).unwrap_or(u16::MAX);
        if !(1..=PARTITIONS_MAX).contains(&count) {
            return Err(MapError::PartitionCount(count));
        }
        for (id, partition) in self.partitions() {
            let Partition {
                replicas,
                isr,
                leader,
                ..
            } = partition;
            if !replicas.iter().all(|it| self.nodes.contains_key(it))
                || !isr.is_subset(replicas)
                || leader.is_some_and(|it| !isr.contains(&it.member.node))
            {
                return Err(MapError::InvalidPartition(id));
            }
        }
        Ok(())
    }

    /// Completes a new map that no node has seen: balances it by node and shard, and sets its level.
    pub fn start_at(&mut self, level: FeatureLevel) {
        let targets = Planner::for_new_map(self).targets();
        for (partition, target) in self.partitions.iter_mut().zip(targets) {
            partition.isr.clone_from(&target.replicas);
            partition.replicas = target.replicas;
            partition.leader = target.leader.map(|id| Leader {
                member: self.nodes[&id].registration.member,
                epoch: self.epoch,
            });
        }
        self.level = level;
    }

    /// Grows by one with each accepted command.
    #[must_use]
    pub const fn version(&self) -> Version {
        self.version
    }

    /// The version that last changed a node or a leader. Changes of in-sync replicas do not affect routing.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The cluster's feature level. Frames, records and rules of a higher one must not be used.
    #[must_use]
    pub const fn level(&self) -> FeatureLevel {
        self.level
    }

    /// Raises the feature level in a new version, unless it is that high already.
    pub fn raise_level(&mut self, level: FeatureLevel) {
        if level > self.level {
            self.level = level;
            self.version.0 += 1;
        }
    }

    /// A node's generation: the version since which it has been live continuously, and has lost no
    /// leadership.
    #[must_use]
    pub fn generation(&self, id: NodeId) -> Option<Version> {
        let node = self.nodes.get(&id)?;
        (!node.failed).then_some(node.generation)
    }

    /// The epoch since which a node has been live continuously. It can be a later one if it dates from before feature level 4.
    #[must_use]
    pub fn live_since(&self, id: NodeId) -> Option<Epoch> {
        let node = self.nodes.get(&id).filter(|it| !it.failed)?;
        let since = node.live_since.unwrap_or(node.generation).as_epoch();
        // A failure ends all of its leader epochs.
        self.appointments(id).chain([since]).min()
    }

    /// The lowest leader epoch among the partitions that a node leads.
    #[must_use]
    pub fn first_appointment(&self, id: NodeId) -> Option<Epoch> {
        self.appointments(id).min()
    }

    /// The highest leader epoch among the partitions that a node leads.
    #[must_use]
    pub fn last_appointment(&self, id: NodeId) -> Option<Epoch> {
        self.appointments(id).max()
    }

    fn appointments(&self, id: NodeId) -> impl Iterator<Item = Epoch> {
        let leaders = self.partitions.iter().filter_map(|it| it.leader);
        let own = leaders.filter(move |it| it.member.node == id);
        own.map(|it| it.epoch)
    }

    /// The partition of a client ID.
    #[must_use]
    pub fn partition_of(&self, client_id: &str) -> PartitionId {
        PartitionId::of(client_id, self.partition_count())
    }

    /// One partition, if the map has that many.
    #[must_use]
    pub fn partition(&self, id: PartitionId) -> Option<&Partition> {
        self.partitions.get(usize::from(id.0))
    }

    /// All partitions, in order.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Partition)> {
        (0..).map(PartitionId).zip(&self.partitions)
    }

    /// The registration of a node, unless it is unknown or marked as failed.
    #[must_use]
    pub fn live_node(&self, id: NodeId) -> Option<&Registration> {
        let node = self.nodes.get(&id)?;
        (!node.failed).then_some(&node.registration)
    }

    /// The registration of a live or failed node.
    #[must_use]
    pub fn registration(&self, id: NodeId) -> Option<&Registration> {
        self.nodes.get(&id).map(|it| &it.registration)
    }

    /// The nodes that are not marked as failed.
    pub fn live_nodes(&self) -> impl Iterator<Item = &Registration> {
        self.nodes.keys().filter_map(|id| self.live_node(*id))
    }

    /// The nodes that are marked as failed, and not removed.
    pub fn failed_nodes(&self) -> impl Iterator<Item = NodeId> {
        let failed = self.nodes.iter().filter(|(_, node)| node.failed);
        failed.map(|(id, _)| *id)
    }

    /// Whether this is the current incarnation of a node that is not marked as failed.
    #[must_use]
    pub fn is_live(&self, member: Member) -> bool {
        self.live_node(member.node)
            .is_some_and(|node| node.member == member)
    }

    /// Applies a committed command, then places missing replicas and elects missing leaders.
    ///
    /// # Errors
    ///
    /// If the command is stale or invalid. The map is then unchanged.
    pub fn apply(&mut self, command: Command) -> Result<(), MapError> {
        let affects_routing = !matches!(command, Command::ChangeIsr { .. } | Command::Move(_));
        match command {
            Command::Register(registration) => self.register(registration),
            Command::MarkFailed(member) => self.mark_failed(member),
            Command::Resign(partition, leader) => self.resign(partition, leader),
            Command::Suspend(partitions) => self.suspend(&partitions),
            Command::Remove(node) => self.remove(node),
            Command::Abandon(node) => self.abandon(node),
            Command::Imported(node) => self.importing.take(&node).map(drop).ok_or(MapError::Stale),
            Command::Move(planned) => self.apply_move(planned),
            Command::ChangeIsr {
                partition,
                revision,
                isr,
            } => self
                .partitions
                .get_mut(usize::from(partition.0))
                .ok_or(MapError::UnknownPartition(partition))?
                .change_isr(revision, isr),
        }?;
        self.version.0 += 1;
        if affects_routing {
            self.epoch = self.version.as_epoch();
            self.repair();
        }
        Ok(())
    }

    fn register(&mut self, registration: Registration) -> Result<(), MapError> {
        let member = registration.member;
        let previous = self.nodes.get(&member.node);
        let previous = previous.map(|node| node.registration.start());
        if previous > Some(registration.start())
            || self.live_node(member.node) == Some(&registration)
        {
            return Err(MapError::Stale);
        }
        let restarted = previous != Some(registration.start());
        self.version = self.version.max(registration.min_version);
        self.update_partitions_of(member.node, |partition| {
            if restarted {
                partition.demote(member.node);
                if registration.lost_data {
                    partition.discard_copy(member.node);
                }
            }
        });
        let known = self.nodes.get(&member.node);
        let unbroken = known.filter(|it| !it.failed && !restarted);
        let node = Node {
            registration,
            failed: false,
            generation: unbroken.map_or(Version(self.version.0 + 1), |it| it.generation),
            live_since: unbroken.and_then(|it| it.live_since),
        };
        self.nodes.insert(member.node, node);
        Ok(())
    }

    fn mark_failed(&mut self, member: Member) -> Result<(), MapError> {
        if !self.is_live(member) {
            return Err(MapError::Stale);
        }
        self.nodes
            .entry(member.node)
            .and_modify(|node| node.failed = true);
        self.update_partitions_of(member.node, |partition| partition.demote(member.node));
        Ok(())
    }

    fn resign(&mut self, id: PartitionId, leader: Leader) -> Result<(), MapError> {
        let partition = self.partition(id).ok_or(MapError::UnknownPartition(id))?;
        if partition.leader != Some(leader) {
            return Err(MapError::Stale);
        }
        self.mark_failed(leader.member)?;
        let node = leader.member.node;
        self.update_partitions_of(node, |partition| {
            if partition.isr.iter().any(|it| *it != node) {
                partition.discard_copy(node);
            }
        });
        // Even as the last in-sync replica: a follower is known to have more.
        self.partitions[usize::from(id.0)].discard_copy(node);
        Ok(())
    }

    fn remove(&mut self, node: NodeId) -> Result<(), MapError> {
        // A failed replica does not count: its disk may be gone.
        let remains = |id: &NodeId| *id != node && self.live_node(*id).is_some();
        let only_copy = self
            .partitions()
            .find(|(_, it)| it.isr.contains(&node) && !it.isr.iter().any(remains));
        if let Some((id, _)) = only_copy {
            return Err(MapError::LastCopy(id));
        }
        self.abandon(node)
    }

    /// Removes a node and its replicas, even if it has the last in-sync copy of a partition.
    fn abandon(&mut self, node: NodeId) -> Result<(), MapError> {
        let was_awaited = self.importing.remove(&node);
        if self.nodes.remove(&node).is_none() && !was_awaited {
            return Err(MapError::Stale);
        }
        self.update_partitions_of(node, |partition| {
            partition.demote(node);
            partition.discard_copy(node);
            partition.replicas.remove(&node);
        });
        Ok(())
    }

    /// Also raises the revisions, which voids every ISR proposal that was made with the node's earlier state.
    fn update_partitions_of(&mut self, node: NodeId, update: impl Fn(&mut Partition)) {
        for partition in &mut self.partitions {
            if partition.replicas.contains(&node) {
                update(partition);
                partition.revision += 1;
            }
        }
    }
}
