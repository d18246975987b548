//! The ways in which a message is published.

use core::time::Duration;

use shard_replication::PartitionId;
use wire_message::{Instant, Qos};

use super::Oracle;
use crate::replicated::context::CLOCK_SKEW_MS;
use crate::violation::{Checked, ensure};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::replicated) enum Kind {
    Qos1,
    /// With the partition that holds the outbox of a stored publisher.
    Qos2(Option<PartitionId>),
    Will,
    /// With its publisher's partition, and its delay in seconds.
    Delayed(Qos, PartitionId, u32),
}

impl Kind {
    pub(in crate::replicated) const fn qos(self) -> Qos {
        match self {
            Self::Qos1 => Qos::AtLeastOnce,
            Self::Qos2(_) | Self::Will => Qos::ExactlyOnce,
            Self::Delayed(qos, ..) => qos,
        }
    }

    pub(super) const fn is_delayed(self) -> bool {
        matches!(self, Self::Delayed(..))
    }

    /// The partition that holds the message when it is acknowledged, in place of its subscribers'.
    pub(super) const fn holding_partition(self) -> Option<PartitionId> {
        match self {
            Self::Qos1 | Self::Will => None,
            Self::Qos2(outbox) => outbox,
            Self::Delayed(_, partition, _) => Some(partition),
        }
    }

    /// The property that its loss violates.
    pub(super) const fn property(self) -> &'static str {
        match self {
            Self::Qos1 | Self::Qos2(_) => "acknowledged",
            Self::Will => "wills",
            Self::Delayed(..) => "delayed",
        }
    }
}

impl Oracle {
    /// A delayed message may be early only by the difference between two clocks.
    pub(in crate::replicated) fn check_due(&self, message: usize, now: Instant) -> Checked {
        let Kind::Delayed(_, _, delay_s) = self.messages[message].kind else {
            return Ok(());
        };
        let waited = now.since(self.sent_at(message)) + Duration::from_millis(CLOCK_SKEW_MS.into());
        ensure(waited.as_secs() >= u64::from(delay_s), "delayed", || {
            format!("m{message} is early")
        })
    }
}
