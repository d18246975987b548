//! The difference between two versions of the map. Applying it takes no decision, so all nodes get the same map whatever
//! their rules for placement and elections are.

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::Epoch;
use cluster_link::{FeatureLevel, NodeId};
use serde::{Deserialize, Serialize};

use super::{
    Incarnation, Leader, MapError, Member, Node, Partition, PartitionId, PartitionMap, Version,
    encoding,
};

/// A later version of a map, without the partitions that are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct MapDelta {
    /// The version that it applies to.
    base: Version,
    version: Version,
    #[serde(with = "encoding::epoch")]
    epoch: Epoch,
    #[serde(with = "encoding::level")]
    level: FeatureLevel,
    replication_factor: usize,
    #[serde(with = "encoding::nodes")]
    nodes: BTreeMap<NodeId, Node>,
    #[serde(with = "encoding::node_ids")]
    importing: BTreeSet<NodeId>,
    ids: NodeTable,
    partitions: Vec<Row>,
}

/// The nodes that the rows name. A failover changes most partitions, and node IDs would be most of their size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
struct NodeTable(#[serde(with = "encoding::node_ids")] Vec<NodeId>);

/// A [`Partition`] whose nodes are indexes into the [`NodeTable`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
struct Row {
    id: PartitionId,
    replicas: Vec<usize>,
    isr: Vec<usize>,
    min_isr: usize,
    leader: Option<RowLeader>,
    revision: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    dropped: Vec<usize>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former_isr: Vec<usize>,
    history: Version,
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    is_suspended: bool,
}

/// The node's index, its incarnation, and the leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
struct RowLeader(usize, Incarnation, #[serde(with = "encoding::epoch")] Epoch);

impl MapDelta {
    /// The feature level of the version that it makes.
    #[must_use]
    pub const fn level(&self) -> FeatureLevel {
        self.level
    }
}

impl PartitionMap {
    /// What has changed since `base`, an earlier version of this map.
    #[must_use]
    pub fn delta_since(&self, base: &Self) -> MapDelta {
        let mut ids = NodeTable::default();
        let changed = self
            .partitions()
            .filter(|(id, it)| base.partition(*id) != Some(it));
        let delta = MapDelta {
            base: base.version,
            version: self.version,
            epoch: self.epoch,
            level: self.level,
            replication_factor: self.replication_factor,
            nodes: self.nodes.clone(),
            importing: self.importing.clone(),
            partitions: changed.map(|(id, it)| ids.encode(id, it)).collect(),
            ids,
        };
        debug_assert_eq!(base.with_delta(delta.clone()).as_ref(), Ok(self));
        delta
    }

    /// The version that `delta` makes of this one.
    ///
    /// # Errors
    ///
    /// If it was made for another version, or is malformed.
    pub fn with_delta(&self, delta: MapDelta) -> Result<Self, MapError> {
        if delta.base != self.version {
            return Err(MapError::Stale);
        }
        if delta.version <= self.version || delta.level < self.level {
            return Err(MapError::InvalidDelta);
        }
        let mut partitions = self.partitions.clone();
        for row in &delta.partitions {
            let partition = partitions.get_mut(usize::from(row.id.0));
            let partition = partition.ok_or(MapError::UnknownPartition(row.id))?;
            *partition = delta.ids.decode(row).ok_or(MapError::InvalidDelta)?;
        }
        let map = Self {
            version: delta.version,
            epoch: delta.epoch,
            level: delta.level,
            replication_factor: delta.replication_factor,
            nodes: delta.nodes,
            partitions,
            importing: delta.importing,
        };
        map.validate()?;
        Ok(map)
    }
}

impl NodeTable {
    fn index(&mut self, id: NodeId) -> usize {
        self.0.iter().position(|it| *it == id).unwrap_or_else(|| {
            self.0.push(id);
            self.0.len() - 1
        })
    }

    fn indexes<'a>(&mut self, ids: impl IntoIterator<Item = &'a NodeId>) -> Vec<usize> {
        ids.into_iter().map(|id| self.index(*id)).collect()
    }

    fn ids<T: FromIterator<NodeId>>(&self, indexes: &[usize]) -> Option<T> {
        indexes
            .iter()
            .map(|index| self.0.get(*index).copied())
            .collect()
    }

    fn encode(&mut self, id: PartitionId, partition: &Partition) -> Row {
        Row {
            id,
            replicas: self.indexes(&partition.replicas),
            isr: self.indexes(&partition.isr),
            min_isr: partition.min_isr,
            leader: partition
                .leader
                .map(|it| RowLeader(self.index(it.member.node), it.member.incarnation, it.epoch)),
            revision: partition.revision,
            dropped: self.indexes(&partition.dropped),
            former_isr: self.indexes(&partition.former_isr),
            history: partition.history,
            is_suspended: partition.is_suspended,
        }
    }

    fn decode(&self, row: &Row) -> Option<Partition> {
        let leader = match row.leader {
            Some(RowLeader(index, incarnation, epoch)) => {
                let node = *self.0.get(index)?;
                let member = Member { node, incarnation };
                Some(Leader { member, epoch })
            }
            None => None,
        };
        Some(Partition {
            replicas: self.ids(&row.replicas)?,
            isr: self.ids(&row.isr)?,
            min_isr: row.min_isr,
            leader,
            revision: row.revision,
            dropped: self.ids(&row.dropped)?,
            former_isr: self.ids(&row.former_isr)?,
            history: row.history,
            is_suspended: row.is_suspended,
        })
    }
}
