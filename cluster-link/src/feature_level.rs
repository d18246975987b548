//! The version rule: a release runs beside the previous one, and opens the data of all.
//!
//! A frame, record, key or request that the previous release cannot read needs the next feature level.

use core::fmt;

use crate::membership::{Profile, Reader};

const VERSION_TAG: &str = "version=";
const LEVEL_TAG: &str = "level=";

/// The major and minor version of the previous release. Nodes of earlier ones are refused.
const PREVIOUS: [u32; 2] = [0, 7];

/// A version of everything that nodes exchange or replicate. A cluster uses one that all its nodes support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// The level of stored data that names none.
    pub const FIRST: Self = Self(1);

    /// The lowest level at which this version serves clients: that of the previous release. A stored map is raised to it first.
    pub const OLDEST: Self = Self(4);

    /// The highest level that this version supports.
    pub const LATEST: Self = Self(4);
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

/// Why a node is refused, with the way to upgrade.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooOld {
    /// It is older than the previous release.
    #[error(
        "it runs {}, and this node runs Skein {own}, which needs {previous} or later on all nodes: \
         upgrade the running cluster to {previous} first, or stop all nodes and upgrade them together",
        other.as_ref().map_or("an earlier release or feature level".into(), |it| format!("Skein {it}")),
        previous = format!("{}.{}.0", PREVIOUS[0], PREVIOUS[1]),
    )]
    Release {
        /// This node's version.
        own: Box<str>,
        /// The other node's version, if it is known.
        other: Option<Box<str>>,
    },
    /// It does not support the cluster's level.
    #[error(
        "it runs Skein {} up to feature level {}, and this node runs Skein {own} at level {needed}: \
         upgrade it, or remove its `cluster.max_feature_level`",
        other.version, other.level,
    )]
    Level {
        /// This node's version.
        own: Box<str>,
        /// What the other node announces.
        other: Release,
        /// The level of this node's cluster.
        needed: FeatureLevel,
    },
}

impl Release {
    /// Maximum length of a node's name. Full: the configuration is refused, because the profile would have no room for the tags.
    pub const NAME_BYTES_MAX: usize = 210;

    /// The release that a profile announces.
    #[must_use]
    pub fn of(profile: &Profile) -> Option<Self> {
        let tag = |key: &str| profile.tags.iter().find_map(|tag| tag.strip_prefix(key));
        Some(Self {
            version: tag(VERSION_TAG)?.into(),
            level: FeatureLevel(tag(LEVEL_TAG)?.parse().ok()?),
        })
    }

    /// Adds the tags to a profile.
    pub fn announce(&self, profile: &mut Profile) {
        let mut tags = profile.tags.to_vec();
        tags.push(format!("{VERSION_TAG}{}", self.version).into());
        tags.push(format!("{LEVEL_TAG}{}", self.level).into());
        profile.tags = tags.into();
    }

    /// Checks that a node of this release, in a cluster at the level `needed`, can run beside `other`.
    ///
    /// # Errors
    ///
    /// [`TooOld`].
    pub fn admit(&self, other: Option<&Self>, needed: FeatureLevel) -> Result<(), TooOld> {
        let own = self.version.clone();
        match other.filter(|it| !it.is_before_previous()) {
            Some(other) if other.level >= needed => Ok(()),
            Some(other) => Err(TooOld::Level {
                own,
                other: other.clone(),
                needed,
            }),
            None => Err(TooOld::Release {
                own,
                other: other.map(|it| it.version.clone()),
            }),
        }
    }

    fn is_before_previous(&self) -> bool {
        let numbers = self
            .version
            .split('.')
            .map_while(|it| it.parse::<u32>().ok());
        numbers.lt(PREVIOUS)
    }
}

/// The levels that a node states in a handshake.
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
         upgrade it, or remove its `cluster.max_feature_level`"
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
         upgrade it, or remove its `cluster.max_feature_level`"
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
        assert_eq!(levels(3, 3).check(levels(4, 3)), Ok(()));
        let (needed, supported) = (FeatureLevel(4), FeatureLevel(3));
        let (old, new) = (levels(3, 3), levels(4, 4));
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

    fn release(version: &str, level: u16) -> Release {
        Release {
            version: version.into(),
            level: FeatureLevel(level),
        }
    }

    #[test]
    fn the_longest_name_leaves_room_for_this_release() {
        let own = release(env!("CARGO_PKG_VERSION"), FeatureLevel::LATEST.0);
        let name = "n".repeat(Release::NAME_BYTES_MAX);
        let mut profile = Profile::new(&name, ([127, 0, 0, 1], 1).into());
        assert_eq!(Release::of(&profile), None);
        own.announce(&mut profile);
        profile.check().unwrap();
        assert_eq!(Release::of(&profile), Some(own));
    }

    #[test]
    fn the_tags_keep_their_text() {
        let mut profile = Profile::new("n", ([127, 0, 0, 1], 1).into());
        release("0.7.0", 4).announce(&mut profile);
        assert_eq!(profile.tags.join(" "), "version=0.7.0 level=4");
    }

    #[test]
    fn the_previous_release_and_later_ones_are_admitted() {
        for version in ["0.7.0", "0.7.12", "0.8.0-rc.1", "0.10.0", "1.0.0"] {
            let other = release(version, 4);
            let admitted = release("0.8.0", 5).admit(Some(&other), FeatureLevel(4));
            assert_eq!(admitted, Ok(()), "{version}");
        }
    }

    #[test]
    fn a_refusal_names_both_versions_and_the_way_to_upgrade() {
        let refusal = |other: Option<Release>, needed| {
            let admitted = release("0.8.0", 5).admit(other.as_ref(), FeatureLevel(needed));
            admitted.unwrap_err().to_string()
        };
        assert_eq!(
            refusal(Some(release("0.6.0", 3)), 4),
            "it runs Skein 0.6.0, and this node runs Skein 0.8.0, which needs 0.7.0 or later on all nodes: \
             upgrade the running cluster to 0.7.0 first, or stop all nodes and upgrade them together"
        );
        assert!(refusal(None, 4).starts_with("it runs an earlier release or feature level, and"));
        assert_eq!(
            refusal(Some(release("0.7.0", 4)), 5),
            "it runs Skein 0.7.0 up to feature level 4, and this node runs Skein 0.8.0 at level 5: \
             upgrade it, or remove its `cluster.max_feature_level`"
        );
    }
}
