//! Positions in a log.

use core::ops::{Add, Sub};

/// The position of a log entry, from one. The difference of two is a number of entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// The position before the first entry, at which an empty log ends.
    pub const ORIGIN: Self = Self(0);

    /// The positions after this one, in order.
    pub(crate) fn following(self) -> impl Iterator<Item = Self> {
        (self.0 + 1..).map(Self)
    }

    pub(crate) const fn previous(self) -> Self {
        Self(self.0 - 1)
    }

    /// The number of entries after `other` up to this one; zero if `other` is later.
    pub(crate) const fn saturating_sub(self, other: Self) -> u64 {
        self.0.saturating_sub(other.0)
    }
}

impl Add<u64> for LogIndex {
    type Output = Self;

    fn add(self, entries: u64) -> Self {
        Self(self.0 + entries)
    }
}

impl Sub for LogIndex {
    type Output = u64;

    fn sub(self, earlier: Self) -> u64 {
        self.0 - earlier.0
    }
}
