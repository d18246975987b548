//! The partition map as a part of the group's state. It has its own version, and no history.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::{FeatureLevel, NodeId};
use serde::{Deserialize, Serialize};
use shard_replication::{Command, Heartbeat, MapDelta, PartitionMap, Version};

/// How the map is created and maintained.
#[derive(Clone, Copy, Debug)]
pub struct MapSettings {
    /// The number of partitions; `None` derives it from the founders' shards.
    pub partitions: Option<u16>,
    /// Copies of each partition.
    pub replicas: usize,
    /// How long a node may be silent before it is marked as failed.
    pub failover_timeout: Duration,
    /// How long a minority waits before it recovers by itself. `None`: forever, unless the other of two voters has announced its shutdown.
    pub recover_after: Option<Duration>,
}

/// Identifies a map through all its versions. An older map has a lower ID.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct MapId {
    pub(crate) created_ms: u64,
    pub(crate) random: u64,
}

impl MapId {
    /// Stands for an ID whose file is damaged. No map has it.
    pub const UNKNOWN: Self = Self {
        created_ms: 0,
        random: 0,
    };
}

/// The group's partition map.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct CommittedMap {
    /// Versions and epochs are comparable only under one ID.
    pub id: MapId,
    /// The map.
    pub map: Arc<PartitionMap>,
    /// The map that it was recovered from.
    pub parent: Option<Parent>,
}

impl CommittedMap {
    /// Whether it is the map `id`, or was recovered from that, so that its partitions continue their histories.
    #[must_use]
    pub fn continues(&self, id: MapId) -> bool {
        self.lineage().any(|it| it == id)
    }

    /// A random number that identifies the cluster. A recovery keeps it, and a node that has left gets another.
    #[must_use]
    pub fn origin(&self) -> u64 {
        let has_left = self.parent.as_ref().is_some_and(Parent::is_handed_over);
        let first = self.lineage().last().filter(|_| !has_left);
        first.unwrap_or(self.id).random
    }

    /// Its ID, and those of the maps that it was recovered from.
    pub(crate) fn lineage(&self) -> impl Iterator<Item = MapId> {
        let parents = self.parent.iter();
        let earlier = parents.flat_map(|it| core::iter::once(&it.id).chain(&it.earlier));
        core::iter::once(&self.id).chain(earlier).copied()
    }
}

/// The origin of a recovered map.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Parent {
    /// The previous map.
    pub id: MapId,
    /// The maps before that one, latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier: Vec<MapId>,
    /// The IDs of the nodes whose copies continue under the new map.
    pub survivors: Vec<String>,
    /// Whether `survivors` is empty. Nothing reads it, but 0.7.0 refuses a map without it.
    #[serde(default)]
    pub(crate) is_lossless: bool,
}

impl Parent {
    /// Whether the map is that of a node which has left its cluster, and whose partitions the others have taken.
    #[must_use]
    pub const fn is_handed_over(&self) -> bool {
        self.survivors.is_empty()
    }
}

/// What a node sends the controller.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Report {
    /// The map that its stored partitions belong to. The controller of any other map ignores the report.
    pub follows: Option<MapId>,
    /// Whether it allows a group without a map to create one.
    pub may_create: bool,
    /// The IDs of the nodes whose imports such a map must wait for. It has the sender's own while that has sessions to import.
    pub importing: Vec<String>,
    /// Its state.
    pub heartbeat: Heartbeat,
    /// The commands that it proposes.
    pub proposals: Vec<Command>,
}

/// A log entry about the map. It takes effect at most once, since a new member replays the log over a copy of the state.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) enum MapChange {
    Create(CommittedMap),
    /// What the controller has decided.
    Delta(MapDelta),
    /// Only in stored logs of level 1: the commands, from which each member derives the next map.
    Update {
        base: Version,
        commands: Vec<Command>,
    },
}

impl MapChange {
    /// One entry with those of `commands` that `map` accepts; `None` if there are none.
    ///
    /// If a partition loses entries, the `importers` may have its sessions, so the partitions close until those are imported.
    pub(crate) fn batch(
        map: &PartitionMap,
        commands: Vec<Command>,
        importers: &BTreeSet<NodeId>,
    ) -> Option<Self> {
        let mut scratch = None;
        for command in commands {
            let next = scratch.get_or_insert_with(|| map.clone());
            // The proposer may not know yet that the node is back.
            if !matches!(command, Command::Remove(node) | Command::Abandon(node) if next.live_node(node).is_some())
            {
                // A rejected command changes nothing.
                _ = next.apply(command);
            }
        }
        let mut next = scratch.filter(|it| it.version() > map.version())?;
        next.await_lost_sessions(map, importers);
        Some(Self::Delta(next.delta_since(map)))
    }

    /// The entry that raises the feature level; `None` if it is that high already.
    pub(crate) fn raise(map: &PartitionMap, level: FeatureLevel) -> Option<Self> {
        (level > map.level()).then(|| {
            let mut next = map.clone();
            next.raise_level(level);
            Self::Delta(next.delta_since(map))
        })
    }

    /// The level that a member needs to apply this entry.
    pub(crate) fn level(&self) -> FeatureLevel {
        match self {
            Self::Create(created) => created.map.level(),
            Self::Delta(delta) => delta.level(),
            Self::Update { .. } => FeatureLevel::FIRST,
        }
    }

    pub(crate) fn apply(self, current: &mut Option<CommittedMap>) {
        match self {
            Self::Create(created) => {
                current.get_or_insert(created);
            }
            Self::Delta(delta) => {
                if let Some(current) = current
                    && let Ok(next) = current.map.with_delta(delta)
                {
                    current.map = Arc::new(next);
                }
            }
            Self::Update { base, commands } => {
                if let Some(current) = current.as_mut().filter(|it| it.map.version() == base) {
                    let map = Arc::make_mut(&mut current.map);
                    for command in commands {
                        // The leader has tried it on the same version.
                        _ = map.apply(command);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use shard_replication::{Incarnation, Member, Registration};

    use super::*;

    /// A node that loses its data when it restarts.
    fn node(number: u8, run: u64) -> Registration {
        let (node, incarnation) = (NodeId([number; 16]), Incarnation(run));
        Registration {
            member: Member { node, incarnation },
            rack: String::new(),
            weight: 1,
            lost_data: run > 1,
            min_version: Version(0),
            shards: None,
        }
    }

    #[test]
    fn the_partitions_close_for_the_registered_importers_once_the_last_copy_is_lost() {
        let mut map = PartitionMap::new(1, 2, [node(1, 1), node(2, 1)]).unwrap();
        let importers = [1, 2, 3].map(|it| NodeId([it; 16])).into();
        for (number, awaited) in [(1, 0), (2, 2)] {
            let commands = vec![Command::Register(node(number, 2))];
            let Some(MapChange::Delta(delta)) = MapChange::batch(&map, commands, &importers) else {
                panic!("the map accepts the registration");
            };
            map = map.with_delta(delta).unwrap();
            assert_eq!(map.importing().count(), awaited);
        }
    }
}
