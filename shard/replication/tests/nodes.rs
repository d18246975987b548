//! Nodes and maps for the tests.

use core::time::Duration;

use cluster_link::NodeId;
use shard_replication::{Health, Incarnation, Member, PartitionMap, Registration, Version};

pub(crate) const TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) const fn id(number: u8) -> NodeId {
    NodeId([number; 16])
}

pub(crate) const fn member(number: u8) -> Member {
    Member {
        node: id(number),
        incarnation: Incarnation(1),
    }
}

pub(crate) fn registration(number: u8) -> Registration {
    Registration {
        member: member(number),
        rack: String::new(),
        weight: 1,
        lost_data: false,
        min_version: Version(0),
        shards: None,
    }
}

pub(crate) fn with_shards(number: u8, shards: u16) -> Registration {
    Registration {
        shards: shards.try_into().ok(),
        ..registration(number)
    }
}

/// The node's second incarnation.
pub(crate) fn restarted(number: u8, lost_data: bool) -> Registration {
    let mut node = registration(number);
    node.member.incarnation.0 += 1;
    node.lost_data = lost_data;
    node
}

/// A map with three replicas, on the nodes from 1 to `nodes`. Node 1 leads the first partition.
pub(crate) fn new_map(partitions: u16, nodes: u8) -> PartitionMap {
    PartitionMap::new(partitions, 3, (1..=nodes).map(registration)).expect("the sizes are valid")
}

/// The map as 0.3.0 has stored it, which gives it level 1.
pub(crate) fn stored_without_level(map: &PartitionMap) -> PartitionMap {
    let mut stored = serde_json::json!(map);
    stored.as_object_mut().expect("an object").remove("level");
    serde_json::from_value(stored).expect("the level is optional")
}

/// The health of a node without stalls, whose map is never outdated.
pub(crate) fn healthy() -> Health {
    Health {
        map_version: Some(Version(u64::MAX)),
        ..Health::default()
    }
}
