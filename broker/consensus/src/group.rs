//! The identity of groups and members, and which of two groups prevails.

use core::cmp::{Ordering, Reverse};

use serde::{Deserialize, Serialize};

use crate::MapId;

/// A Raft group.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Group {
    /// The random ID of the configuration history. A group recovered from this one keeps it.
    pub(crate) lineage: u64,
    /// The Unix time in milliseconds at which the lineage began.
    pub(crate) founded_ms: u64,
    /// The number of recoveries.
    pub(crate) generation: u64,
    /// The Raft ID of its first member.
    pub(crate) founder: u64,
}

/// A member's entry in the Raft membership.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Member {
    /// Its node ID.
    pub(crate) node: String,
}

/// The backup that a group has been restored from, and has not changed since.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Backup {
    pub(crate) lineage: u64,
    pub(crate) version: u64,
    pub(crate) changed_ms: u64,
}

/// A node's reply to a status poll.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Status {
    /// `None` for a replicant that has not met a core node yet.
    pub(crate) group: Option<Group>,
    /// Its Raft ID.
    pub(crate) id: u64,
    /// Whether it may vote now.
    pub(crate) is_core: bool,
    /// A hash of its rack.
    #[serde(default)]
    pub(crate) rack: u32,
    /// The Unix time in milliseconds since which its group has had a configuration.
    pub(crate) since_ms: Option<u64>,
    #[serde(default)]
    pub(crate) backup: Option<Backup>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) map: Option<MapId>,
}

impl Status {
    /// Whether a node with the status `other` should join this node's group.
    ///
    /// A recovered group prevails over its predecessors, and a newer backup over an older one of the same configuration.
    /// Otherwise the older configuration does, and then the older group. A partition map counts before backups and
    /// configurations: any prevails over none, and an older over a newer one.
    pub(crate) fn outranks(&self, other: &Self) -> bool {
        let (Some(own), Some(theirs)) = (self.group, other.group) else {
            return self.group.is_some();
        };
        if own.lineage == theirs.lineage {
            return (own.generation, own.founder) > (theirs.generation, theirs.founder);
        }
        if self.map != other.map {
            return self.map.map(Reverse) > other.map.map(Reverse);
        }
        let rank = |group: Group| (Reverse(group.founded_ms), group.lineage);
        self.compare_configurations(other)
            .then(rank(own).cmp(&rank(theirs)))
            .is_gt()
    }

    /// Ranks the configurations of two groups. A merge keeps the greater one, even if its group is
    /// the one that dissolves.
    pub(crate) fn compare_configurations(&self, other: &Self) -> Ordering {
        let lineage = |status: &Self| status.group.map(|it| it.lineage);
        if lineage(self) == lineage(other) {
            return Ordering::Equal;
        }
        if let (Some(own), Some(theirs)) = (self.backup, other.backup)
            && own.lineage == theirs.lineage
            && own != theirs
        {
            return (own.version, own.changed_ms).cmp(&(theirs.version, theirs.changed_ms));
        }
        self.since_ms.map(Reverse).cmp(&other.since_ms.map(Reverse))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_have_a_strict_order() {
        let status = |since_ms, founded_ms, lineage, generation| Status {
            group: Some(Group {
                lineage,
                founded_ms,
                generation,
                founder: 0,
            }),
            since_ms,
            ..Status::default()
        };
        let with_map = |created_ms, lineage| Status {
            map: Some(MapId {
                created_ms,
                random: 0,
            }),
            ..status(None, 9, lineage, 0)
        };
        let ascending = [
            Status::default(),
            status(None, 2, 1, 0),
            status(None, 2, 2, 0),
            status(None, 1, 3, 0),
            status(Some(9), 1, 4, 7),
            status(Some(8), 5, 5, 0),
            status(Some(8), 5, 5, 1),
            with_map(11, 7),
            with_map(10, 6),
        ];
        for (one, first) in ascending.iter().enumerate() {
            for (other, second) in ascending.iter().enumerate() {
                assert_eq!(first.outranks(second), one > other, "{one} {other}");
            }
        }
    }
}
