//! Decides how long a shard's batch stays open, so that the writes of many clients share one commit.

use core::time::Duration;
use std::sync::Arc;

use store_model::{Batch, Operation};
use wire_message::{Instant, Message, Qos};

use crate::limits::OPEN_BATCH_OPERATIONS_MAX;
use crate::lockstep::{LockstepDetector, MessageOrigin};
use crate::settings::CommitSettings;

/// A publisher's messages form a streak while they are at most this many intervals apart, or more in a large cluster.
const STREAK_INTERVALS: u16 = 8;

/// The number of samples over which the time between messages is averaged.
const SAMPLES: u32 = 8;

/// Keeps a batch open while it has only removals, and messages of occasional publishers.
///
/// A busy shard commits such messages at the next multiple of the interval. Shard clocks start at Unix time, so all shards
/// and nodes do that together.
#[derive(Debug)]
pub(crate) struct Pacer {
    settings: CommitSettings,
    /// An estimate of the number of shards that share a sync.
    shards: u32,
    /// How long the store waits for their batches.
    sync_delay: Duration,
    lockstep: Arc<LockstepDetector>,
    streak_intervals: u16,
    /// The moving average of the time between turns with messages of occasional publishers.
    mean_gap: Duration,
    last_message: Instant,
    open: Option<OpenBatch>,
}

/// What the open batch held at the end of the last turn.
#[derive(Clone, Copy, Debug)]
struct OpenBatch {
    operations: usize,
    /// Only such a batch is urgent.
    has_messages: bool,
    due: Instant,
}

/// How long an operation may wait.
enum Patience {
    None,
    /// For the interval on a busy shard, unless this publisher is in lockstep.
    Message(MessageOrigin),
    /// For the interval on a busy shard.
    Interval,
    /// For the removal delay.
    Removal,
}

impl Pacer {
    pub(crate) fn new(
        settings: CommitSettings,
        shards: usize,
        is_replicated: bool,
        lockstep: Arc<LockstepDetector>,
    ) -> Self {
        // Other nodes' entries need longer to arrive than other shards' batches.
        let (shards, sync_delay) = match (shards, is_replicated) {
            (_, true) => (2 * shards, settings.interval / 4),
            (1, false) => (1, Duration::ZERO),
            (_, false) => (shards, settings.interval / 20),
        };
        let shards = u32::try_from(shards).unwrap_or(u32::MAX);
        Self {
            settings,
            // So that a single publisher has a streak before it makes the shard busy.
            shards: shards.min(2 * u32::from(STREAK_INTERVALS)),
            sync_delay,
            lockstep,
            streak_intervals: STREAK_INTERVALS,
            mean_gap: Duration::MAX,
            last_message: Instant::ZERO,
            open: None,
        }
    }

    /// Allows for a publisher in lockstep that waits up to two intervals on each node before it returns to this one.
    pub(super) fn set_nodes(&mut self, nodes: usize) {
        self.streak_intervals = u16::try_from(2 * nodes)
            .unwrap_or(u16::MAX)
            .max(STREAK_INTERVALS);
    }

    /// When the open batch must be submitted.
    #[inline]
    pub(super) fn due(&self) -> Option<Instant> {
        self.open.map(|it| it.due)
    }

    /// Whether the batch has not changed since it was kept open.
    pub(super) fn is_unchanged(&self, batch: &Batch) -> bool {
        self.open.is_some_and(|it| {
            (it.operations, it.has_messages) == (batch.operations.len(), batch.urgent)
        })
    }

    /// Forgets the open batch.
    pub(super) const fn close(&mut self) {
        self.open = None;
    }

    /// Whether the batch stays open after this turn.
    pub(super) fn keeps_open(&mut self, batch: &mut Batch, now: Instant) -> bool {
        self.open = self.examine(batch, now);
        if let Some(open) = self.open.take_if(|it| it.due <= now)
            && open.has_messages
        {
            let left = (open.due + self.sync_delay).since(now);
            batch.sync_delay_us = u16::try_from(left.as_micros()).unwrap_or(u16::MAX);
        }
        self.open.is_some()
    }

    /// Looks at the turn's operations. `None` if the batch must not wait.
    fn examine(&mut self, batch: &Batch, now: Instant) -> Option<OpenBatch> {
        let operations = &batch.operations;
        if self.settings.interval.is_zero() || operations.len() >= OPEN_BATCH_OPERATIONS_MAX {
            return None;
        }
        let mut open = self.open.unwrap_or(OpenBatch {
            operations: 0,
            has_messages: false,
            due: now + self.settings.removal_delay,
        });
        let (mut has_messages, mut is_paced, mut is_lockstep) = (false, false, false);
        for operation in operations.iter().skip(open.operations) {
            match Patience::of(operation, now) {
                Patience::None => return None,
                Patience::Message(origin) => {
                    has_messages = true;
                    is_lockstep |= self.lockstep.record(
                        origin,
                        now.as_nanos() / self.interval_ns(),
                        self.streak_intervals,
                    );
                }
                Patience::Interval => is_paced = true,
                Patience::Removal => {}
            }
        }
        open.operations = operations.len();
        open.has_messages |= has_messages;
        // Otherwise something waits for a removal, or a message has been acknowledged without waiting.
        if is_lockstep || open.has_messages != batch.urgent {
            return None;
        }
        if has_messages {
            self.record_message(now);
        }
        if has_messages || is_paced {
            open.due = open.due.min(self.next_commit(now)?);
        }
        Some(open)
    }

    fn interval_ns(&self) -> u64 {
        u64::try_from(self.settings.interval.as_nanos()).unwrap_or(u64::MAX)
    }

    /// The mean gap below which two messages are expected to share a sync.
    fn busy_gap(&self) -> Duration {
        self.settings.interval * self.shards / 2
    }

    fn record_message(&mut self, now: Instant) {
        let gap = now.since(core::mem::replace(&mut self.last_message, now));
        let mean = self.mean_gap.min(2 * self.busy_gap());
        self.mean_gap = (mean * (SAMPLES - 1) + gap) / SAMPLES;
    }

    /// The next multiple of the interval, if the shard is busy.
    fn next_commit(&self, now: Instant) -> Option<Instant> {
        (self.mean_gap < self.busy_gap())
            .then(|| Instant::from_nanos(now.as_nanos().next_multiple_of(self.interval_ns())))
    }
}

impl Patience {
    fn of(operation: &Operation, now: Instant) -> Self {
        match operation {
            Operation::Enqueue(enqueue) => Self::of_message(&enqueue.message),
            Operation::PutRetained(message) => Self::of_message(message),
            Operation::Append(append) | Operation::AppendAt(_, append) => {
                Self::Message(MessageOrigin {
                    publisher: append.order_key,
                    received_at: now,
                })
            }
            Operation::PutSequence(_) | Operation::Release(_) => Self::Interval,
            Operation::DropFlight { .. } | Operation::Remove(_) => Self::Removal,
            Operation::ApplyLog { .. }
            | Operation::BeginSnapshot { .. }
            | Operation::ClearPartition { .. }
            | Operation::Delay { .. }
            | Operation::DropDelayed { .. }
            | Operation::DropReceipt { .. }
            | Operation::DropRetained(_)
            | Operation::DropSession { .. }
            | Operation::DropSubscription { .. }
            | Operation::DropWill { .. }
            | Operation::FinishSnapshot { .. }
            | Operation::PutFlight { .. }
            | Operation::PutReceipt { .. }
            | Operation::PutReplica { .. }
            | Operation::PutSession(_)
            | Operation::PutSubscription(_)
            | Operation::PutWill(_)
            | Operation::Stream(..)
            | Operation::TrimLog { .. }
            | Operation::WriteLog(_)
            | Operation::WriteSnapshot(..) => Self::None,
        }
    }

    fn of_message(message: &Message) -> Self {
        // With QoS 2, the delivery waits for the commit too.
        if message.qos() == Qos::ExactlyOnce {
            Self::None
        } else {
            Self::Message(MessageOrigin {
                publisher: message.publisher().0,
                received_at: message.received_at(),
            })
        }
    }
}
