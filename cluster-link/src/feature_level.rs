//! Feature levels: which frames, records and rules the nodes of a cluster may use with each other.

use core::fmt;

use crate::membership::{Profile, Reader};

const VERSION_TAG: &str = "version=";
const LEVEL_TAG: &str = "level=";

/// A version of everything that nodes exchange or replicate. A cluster uses one that all its nodes support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// Skein 0.3.0, which announces no level. Code that only this level needs has the comment `Level 1 only`.
    pub const FIRST: Self = Self(1);

    /// The consensus log holds the changes of the partition map, instead of the commands that cause them.
    pub const MAP_DELTAS: Self = Self(2);
    /// A partition with too few live replicas gets another at once, and a leader can resign.
    pub const SELF_HEALING: Self = Self(2);
    /// The partition map knows the number of shards of each node, and balances by it.
    pub const SHARD_BALANCE: Self = Self(2);
    /// Copies and withdrawals of wills are addressed to partitions, and proxies report why a connection ends.
    pub const WILL_UPDATES: Self = Self(2);
    /// A proxy tells the leader the address of the listener that has accepted the connection.
    pub const PROXY_ADDRESS: Self = Self(2);
    /// A large message for several partitions is sent and stored apart from their entries, which link to it.
    pub const BODY_POOL: Self = Self(2);
    /// Two nodes that both support this level have channels only between shards that can share a partition.
    pub const SPARSE_CHANNELS: Self = Self(2);

    /// A queue moves its exhausted messages to a dead-letter queue, with the stream frames `Append` and `Settle`.
    pub const DEAD_LETTER_QUEUES: Self = Self(2);

    /// Streams have stored metadata, epochs and a topic index, and their leaders take commands.
    pub const STREAM_METADATA: Self = Self(2);

    /// Topics and client IDs may have control characters, and proxies forward packets with wrong flags.
    pub const LENIENT_PACKETS: Self = Self(3);

    /// Nodes announce which partitions subscribe to a filter, so a partition without a leader stops no other.
    pub const PARTITION_MARKS: Self = Self(3);

    /// Two nodes that both support this level compress their heartbeats and other consensus requests.
    pub const COMPRESSED_REQUESTS: Self = Self(3);

    /// There may be more than 500,000 built-in ACL rules and 10,000 bans.
    pub const LARGE_ACCESS_TABLES: Self = Self(3);

    /// The highest level that this version supports.
    pub const LATEST: Self = Self::PARTITION_MARKS;
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What a node announces about its program, in the tags of its [`Profile`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The version of Skein, for operators.
    pub version: Box<str>,
    /// The highest level that it supports.
    pub level: FeatureLevel,
}

impl Release {
    /// The release that a profile announces.
    #[must_use]
    pub fn of(profile: &Profile) -> Self {
        let tag = |key: &str| profile.tags.iter().find_map(|tag| tag.strip_prefix(key));
        let level = tag(LEVEL_TAG).and_then(|level| level.parse().ok());
        // Level 1 only: 0.3.0 has no tags.
        Self {
            version: tag(VERSION_TAG).unwrap_or("0.3.0").into(),
            level: level.map_or(FeatureLevel::FIRST, FeatureLevel),
        }
    }

    /// Adds the tags to a profile. If the node's name leaves no room for them, it passes for 0.3.0.
    pub fn announce(&self, profile: &mut Profile) {
        let mut tags = profile.tags.to_vec();
        tags.push(format!("{VERSION_TAG}{}", self.version).into());
        tags.push(format!("{LEVEL_TAG}{}", self.level).into());
        let untagged = core::mem::replace(&mut profile.tags, tags.into());
        if profile.check().is_err() {
            profile.tags = untagged;
        }
    }
}

/// The levels that a node states in a handshake. The default is what 0.3.0 means by stating none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    /// The highest that the node supports.
    pub supported: FeatureLevel,
    /// That of its cluster, as far as it knows.
    pub active: FeatureLevel,
}

/// Why two nodes can't be in one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelMismatch {
    /// The other node is too old.
    #[error(
        "this cluster uses feature level {needed}, and the other node supports only level {supported}: \
         upgrade it, or raise its `cluster.max_feature_level`"
    )]
    Other {
        /// The level of this node's cluster.
        needed: FeatureLevel,
        /// The other node's highest level.
        supported: FeatureLevel,
    },
    /// This node is too old.
    #[error(
        "the cluster uses feature level {needed}, and this node supports only level {supported}: \
         upgrade it, or raise its `cluster.max_feature_level`"
    )]
    Own {
        /// The level of the cluster.
        needed: FeatureLevel,
        /// This node's highest level.
        supported: FeatureLevel,
    },
}

impl Levels {
    /// Checks that each of two nodes supports the level that the other uses.
    ///
    /// # Errors
    ///
    /// [`LevelMismatch`], as the node with `self` sees it.
    pub fn check(self, other: Self) -> Result<(), LevelMismatch> {
        if self.supported < other.active {
            let (needed, supported) = (other.active, self.supported);
            Err(LevelMismatch::Own { needed, supported })
        } else if other.supported < self.active {
            let (needed, supported) = (self.active, other.supported);
            Err(LevelMismatch::Other { needed, supported })
        } else {
            Ok(())
        }
    }

    pub(crate) fn write(self, out: &mut Vec<u8>) {
        out.extend(self.supported.0.to_be_bytes());
        out.extend(self.active.0.to_be_bytes());
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut level = || reader.array().map(u16::from_be_bytes).map(FeatureLevel);
        Some(Self {
            supported: level()?,
            active: level()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(supported: u16, active: u16) -> Levels {
        Levels {
            supported: FeatureLevel(supported),
            active: FeatureLevel(active),
        }
    }

    #[test]
    fn a_node_must_support_the_level_that_the_other_uses() {
        assert_eq!(levels(2, 1).check(Levels::default()), Ok(()));
        assert_eq!(levels(2, 1).check(levels(3, 2)), Ok(()));
        let (needed, supported) = (FeatureLevel(3), FeatureLevel(2));
        let (old, new) = (levels(2, 2), levels(3, 3));
        assert_eq!(
            old.check(new),
            Err(LevelMismatch::Own { needed, supported })
        );
        assert_eq!(
            new.check(old),
            Err(LevelMismatch::Other { needed, supported })
        );
    }

    #[test]
    fn the_levels_of_a_handshake_keep_their_bytes() {
        let mut bytes = Vec::new();
        levels(3, 2).write(&mut bytes);
        assert_eq!(bytes, [0, 3, 0, 2]);
        assert_eq!(Levels::read(&mut Reader(&bytes)), Some(levels(3, 2)));
    }

    #[test]
    fn a_release_is_announced_if_the_name_leaves_room() {
        let release = Release {
            version: "0.4.0".into(),
            level: FeatureLevel(2),
        };
        let announced = |name_bytes| {
            let mut profile = Profile::new(&"n".repeat(name_bytes), ([127, 0, 0, 1], 1).into());
            release.announce(&mut profile);
            profile.check().unwrap();
            profile
        };
        assert_eq!(announced(210).tags.join(" "), "version=0.4.0 level=2");
        assert_eq!(Release::of(&announced(210)), release);
        assert_eq!(Release::of(&announced(232)).level, FeatureLevel::FIRST);
    }
}
