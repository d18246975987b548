//! Decides how long a shard's batch stays open, so that the writes of several turns share one commit.

use core::time::Duration;

use store_model::{Batch, Operation};
use wire_message::Instant;

use crate::limits::OPEN_BATCH_OPERATIONS_MAX;
use crate::settings::CommitSettings;

/// Keeps a batch open while the shard has other work, for at most the commit interval.
///
/// A batch that nothing waits for lingers: it stays open on an idle shard too.
#[derive(Debug)]
pub(crate) struct Pacer {
    settings: CommitSettings,
    open: Option<OpenBatch>,
}

/// The state of the open batch at the end of the last turn.
#[derive(Clone, Copy, Debug)]
struct OpenBatch {
    /// The number of its operations, if it lingers.
    lingering: Option<usize>,
    due: Instant,
}

impl Pacer {
    pub(crate) const fn new(settings: CommitSettings) -> Self {
        Self {
            settings,
            open: None,
        }
    }

    pub(super) const fn interval(&self) -> Duration {
        self.settings.interval
    }

    /// When the open batch must be submitted.
    pub(super) fn due(&self) -> Option<Instant> {
        self.open.map(|it| it.due)
    }

    /// Whether the open batch must be submitted when the shard becomes idle.
    pub(super) fn waits_for_idle(&self) -> bool {
        self.open.is_some_and(|it| it.lingering.is_none())
    }

    /// Whether the batch is open, and its deadline still holds.
    pub(super) fn covers(&self, batch: &Batch) -> bool {
        self.open.is_some_and(|open| {
            open.lingering
                .is_none_or(|count| count == batch.operations.len() && !batch.urgent)
        })
    }

    /// Forgets the open batch.
    pub(super) const fn close(&mut self) {
        self.open = None;
    }

    /// Whether the batch stays open after this turn.
    pub(super) fn keeps_open(&mut self, batch: &Batch, now: Instant) -> bool {
        let operations = &batch.operations;
        let mut open = self.open.unwrap_or(OpenBatch {
            lingering: Some(0),
            due: now + self.settings.linger,
        });
        open.lingering = open
            .lingering
            .filter(|&seen| !batch.urgent && operations.iter().skip(seen).all(can_linger))
            .map(|_| operations.len());
        if open.lingering.is_none() || self.settings.interval.is_zero() {
            open.due = open.due.min(now + self.settings.interval);
        }
        self.open =
            (now < open.due && operations.len() < OPEN_BATCH_OPERATIONS_MAX).then_some(open);
        self.open.is_some()
    }
}

/// Whether the operation has no effect until a restart. Actions and streams deliver only what is written, and in a
/// cluster, routes and wills follow the commit of a session's changes.
const fn can_linger(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::DropFlight { .. }
            | Operation::DropReceipt { .. }
            | Operation::DropRetained(_)
            | Operation::Enqueue(_)
            | Operation::PutFlight { .. }
            | Operation::PutReceipt { .. }
            | Operation::PutReplica { .. }
            | Operation::PutRetained(_)
            | Operation::Remove(_)
    )
}
