//! Decides when partitions are suspended and resumed.

use core::time::Duration;

use wire_message::Instant;

use crate::map::{Command, PartitionMap, Version};

/// Each change disconnects or delays clients. So a quick catch-up causes none, and slow ones end in groups.
#[derive(Debug)]
pub(super) struct SuspensionTimer {
    /// Since when a partition has been in service without being able to commit.
    blocked_since: Option<Instant>,
    /// Since when a suspended partition has been able to commit.
    repaired_since: Option<Instant>,
    /// The version that was found to need no change, which takes a visit to every partition.
    settled: Option<Version>,
}

impl SuspensionTimer {
    pub(super) const IDLE: Self = Self {
        blocked_since: None,
        repaired_since: None,
        settled: None,
    };

    pub(super) fn poll(
        &mut self,
        map: &PartitionMap,
        failover_timeout: Duration,
        now: Instant,
    ) -> Option<Command> {
        if self.settled == Some(map.version()) {
            return None;
        }
        let before = core::mem::replace(self, Self::IDLE);
        let current = map.suspended();
        let Some(due) = map.due_for_suspension().filter(|it| *it != current) else {
            self.settled = Some(map.version());
            return None;
        };
        self.blocked_since =
            (!due.is_subset(&current)).then(|| before.blocked_since.unwrap_or(now));
        self.repaired_since =
            (!current.is_subset(&due)).then(|| before.repaired_since.unwrap_or(now));
        let has_lasted =
            |since: Option<Instant>, wait| since.is_some_and(|it| now.since(it) >= wait);
        let is_due = due.is_empty()
            || has_lasted(self.blocked_since, failover_timeout / 3)
            || has_lasted(self.repaired_since, failover_timeout * 3);
        is_due.then_some(Command::Suspend(due))
    }
}
