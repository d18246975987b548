//! Decides how long a shard's batch stays open, so that the writes of several turns share one commit.

use core::time::Duration;

use store_model::{Batch, Operation};
use wire_message::Instant;

use crate::limits::{BEHIND_COMMIT_MAX, OFFER_PAUSE, OPEN_BATCH_OPERATIONS_MAX};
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
    /// The end of its time to linger.
    latest: Instant,
    /// Whether it stays open on an idle shard until the earlier batches are committed.
    is_behind_commit: bool,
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
        self.open
            .is_some_and(|it| it.lingering.is_none() && !it.is_behind_commit)
    }

    /// Keeps the open batch open on an idle shard, until [`Self::committed`] or for a short time.
    pub(super) fn wait_for_commit(&mut self, now: Instant) {
        if let Some(open) = &mut self.open {
            (open.is_behind_commit, open.due) = (true, open.due.min(now + BEHIND_COMMIT_MAX));
        }
    }

    /// All earlier batches are committed.
    pub(super) const fn committed(&mut self) {
        if let Some(open) = &mut self.open {
            open.is_behind_commit = false;
        }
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
        let mut open = self.open.unwrap_or_else(|| {
            let latest = now + self.settings.linger;
            OpenBatch {
                lingering: Some(0),
                due: latest,
                latest,
                is_behind_commit: false,
            }
        });
        let seen = open.lingering;
        open.lingering = open
            .lingering
            .filter(|&seen| !batch.urgent && operations.iter().skip(seen).all(can_linger))
            .map(|_| operations.len());
        if open.lingering.is_none() || self.settings.interval.is_zero() {
            open.due = open.due.min(now + self.settings.interval);
        } else if let Some(Operation::Append(last)) = operations.last()
            && open.latest <= now + self.settings.linger / 10
        {
            // An entry that is added just before the end would be written, although its action is about to confirm it.
            if open.lingering > seen {
                open.due = open.latest.min(now + OFFER_PAUSE);
            } else if open.due <= now && !last.is_confirmed() {
                open.due = open.latest;
            }
        }
        self.open =
            (now < open.due && operations.len() < OPEN_BATCH_OPERATIONS_MAX).then_some(open);
        self.open.is_some()
    }
}

/// Whether the operation has no effect until a restart. Streams deliver only what is written, and so do actions unless
/// an entry is offered to them. In a cluster, routes and wills follow the commit of a session's changes.
fn can_linger(operation: &Operation) -> bool {
    if let Operation::Append(entry) = operation {
        return entry.offered_by.is_some();
    }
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
