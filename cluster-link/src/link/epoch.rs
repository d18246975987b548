//! Leader epochs, and the range of them to which a message is sent.

use rkyv::{Archive, Deserialize, Serialize};

/// A version of the partition map that changed a node or a leader. A leader's epoch is the one that appointed it.
///
/// The default precedes the first map.
#[derive(
    Archive, Deserialize, Serialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub struct Epoch(pub u64);

/// Selects sessions by the leader epoch of their partition. Unreplicated sessions have none, and sort first.
///
/// The default selects only those.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EpochRange {
    // Both ends are inclusive, and zero encodes the unreplicated sessions.
    first: u64,
    last: u64,
}

impl EpochRange {
    /// All sessions.
    pub const ALL: Self = Self::through(Epoch(u64::MAX));

    /// The unreplicated sessions, and the leader epochs up to `last`.
    #[must_use]
    pub const fn through(last: Epoch) -> Self {
        Self {
            first: 0,
            last: last.0,
        }
    }

    /// The leader epochs that follow `previous`, if there is one, up to `last`.
    #[must_use]
    pub fn after(previous: Option<Epoch>, last: Epoch) -> Self {
        Self {
            first: previous.unwrap_or_default().0 + 1,
            last: last.0,
        }
    }

    /// This range without any leader epoch.
    #[must_use]
    pub const fn without_leaders(self) -> Self {
        Self { last: 0, ..self }
    }

    /// This range without the unreplicated sessions.
    #[must_use]
    pub fn only_leaders(self) -> Self {
        let first = self.first.max(1);
        Self { first, ..self }
    }

    /// Whether it selects a leader epoch, or with `None` the unreplicated sessions.
    #[must_use]
    pub fn contains(self, epoch: Option<Epoch>) -> bool {
        (self.first..=self.last).contains(&epoch.unwrap_or_default().0)
    }

    /// The leader epoch at which it ends.
    #[must_use]
    pub fn last(self) -> Option<Epoch> {
        (self.last > 0).then_some(Epoch(self.last))
    }

    pub(super) const fn from_bits([first, last]: [u64; 2]) -> Self {
        Self { first, last }
    }

    pub(super) const fn to_bits(self) -> [u64; 2] {
        [self.first, self.last]
    }
}
