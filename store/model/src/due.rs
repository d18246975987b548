//! The kinds of message that wait in [`crate::Family::Delayed`] and [`crate::Family::Outbox`].
//!
//! A key has one number for the kind and the due time.
//!
//! ```text
//!             0          1      2       3         others   u64::MAX
//! delayed     OnRestart  At     At      At        At       Group
//! outbox      Publish    Will   Group   Delayed   At       OnNodeLoss
//! ```

use crate::UnixMillis;

/// When a stored message is published. The variants are in the order of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Due {
    /// At the next start: the will of a connected clean session. Never in an outbox.
    /// The lowest bit of its publisher is cleared once a cluster's node has retained it.
    OnRestart,
    /// As soon as it is committed, in the order of its outbox.
    Now(Forward),
    /// At this time: a delayed message.
    At(UnixMillis),
    /// When its client's node is lost: the copy of a clean session's will, or its tombstone. Only in an outbox.
    OnNodeLoss,
}

/// What a partition's leader forwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Forward {
    /// A client's message, which has been retained and has passed the rules already.
    Publish,
    /// A will.
    Will,
    /// A message for one shared subscription, which a header in its payload names. A standalone broker has these too.
    Group,
    /// A delayed message whose time has come, or a dead letter.
    Delayed,
}

impl Due {
    /// The number in a key of [`crate::Family::Delayed`]. No time is mistaken for another kind.
    #[must_use]
    pub fn to_delayed(self) -> u64 {
        match self {
            Self::Now(Forward::Group) => u64::MAX,
            Self::OnRestart | Self::Now(_) | Self::OnNodeLoss => 0,
            Self::At(time) => time.0.clamp(1, u64::MAX - 1),
        }
    }

    pub(crate) const fn from_delayed(number: u64) -> Self {
        match number {
            0 => Self::OnRestart,
            u64::MAX => Self::Now(Forward::Group),
            time => Self::At(UnixMillis(time)),
        }
    }

    /// The number in a key of [`crate::Family::Outbox`] and in an import item. No time is mistaken for another kind.
    pub(crate) fn to_outbox(self) -> u64 {
        match self {
            Self::OnRestart | Self::Now(Forward::Publish) => 0,
            Self::Now(Forward::Will) => 1,
            Self::Now(Forward::Group) => 2,
            Self::Now(Forward::Delayed) => 3,
            Self::At(time) => time.0.clamp(4, u64::MAX - 1),
            Self::OnNodeLoss => u64::MAX,
        }
    }

    pub(crate) const fn from_outbox(number: u64) -> Self {
        match number {
            0 => Self::Now(Forward::Publish),
            1 => Self::Now(Forward::Will),
            2 => Self::Now(Forward::Group),
            3 => Self::Now(Forward::Delayed),
            u64::MAX => Self::OnNodeLoss,
            time => Self::At(UnixMillis(time)),
        }
    }
}
