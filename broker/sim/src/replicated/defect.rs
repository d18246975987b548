//! Defects in the simulated store and runtime of a cluster, which test its oracle.

use std::sync::Arc;

use shard_engine::{Output, RingMessage, Settings};
use shard_replication::{Health, Stalls};
use store_model::{Answer, Due, Operation, StoredSession, UnixMillis, stream_name};

use super::context::Context;
use super::permanent::PermanentFault;

/// A time before the start of the simulation.
const PAST: UnixMillis = UnixMillis(1_000_000);

/// An injected defect that the cluster's oracle must detect. It takes effect at every opportunity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicatedDefect {
    /// An action overlooks the buffer entries that a new leader has inherited.
    BufferEntriesLost,
    /// The runtime tells the engines of a much larger step than the wall clock has made.
    ClockStepMagnified,
    /// A node whose store was damaged does not declare that it has lost data.
    DamageUnreported,
    /// A new leader loads delayed messages with an earlier time.
    DelayedEarly,
    /// A new leader does not load delayed messages.
    DelayedLost,
    /// The last bytes before a client closes its connection are not read.
    DisconnectLost,
    /// Reads of a session's queue skip the messages of shared subscriptions.
    GroupEntriesLost,
    /// The partitions stay open while their sessions are imported.
    ImportsNotAwaited,
    /// An import does not skip the partitions that have lost nothing.
    IntactPartitionsImported,
    /// No link is written to while any node is down.
    LinksBlocked,
    /// No other link of a shard is written to while the send buffer of one is full.
    LinksWaitForSlowest,
    /// A new leader does not load the sequence numbers of producers.
    ProducersLost,
    /// A new leader takes all messages of a queue for settled.
    QueueBacklogLost,
    /// A queue has a limit that the scenario does not know of.
    QueueLimited,
    /// Only the first machine stores retained messages.
    RetainedCopyLost,
    /// A query for retained messages under `$` does not reach the other shards.
    RetainedQueryLost,
    /// Reads of a session's queue skip the messages of its own subscriptions.
    SessionEntriesLost,
    /// A new leader does not load the sessions of publishers.
    SessionLost,
    /// Only the first machine reports its stalls.
    StallsUneven,
    /// No heartbeat reports a stall.
    StallsUnreported,
    /// Reads of a stream skip a message.
    StreamRecordLost,
    /// A new leader does not load subscriptions.
    SubscriptionsLost,
    /// A publish that a failed node has not acknowledged is sent again after later ones.
    VoidPublishRepeated,
    /// Wills have no grace period.
    WillGraceIgnored,
    /// A new leader does not load wills.
    WillLost,
    /// A new leader does not load the copies of clean sessions' wills.
    WillUpdatesLost,
}

impl ReplicatedDefect {
    /// Every defect.
    pub const ALL: [Self; 26] = [
        Self::BufferEntriesLost,
        Self::ClockStepMagnified,
        Self::DamageUnreported,
        Self::DelayedEarly,
        Self::DelayedLost,
        Self::DisconnectLost,
        Self::GroupEntriesLost,
        Self::ImportsNotAwaited,
        Self::IntactPartitionsImported,
        Self::LinksBlocked,
        Self::LinksWaitForSlowest,
        Self::ProducersLost,
        Self::QueueBacklogLost,
        Self::QueueLimited,
        Self::RetainedCopyLost,
        Self::RetainedQueryLost,
        Self::SessionEntriesLost,
        Self::SessionLost,
        Self::StallsUneven,
        Self::StallsUnreported,
        Self::StreamRecordLost,
        Self::SubscriptionsLost,
        Self::VoidPublishRepeated,
        Self::WillGraceIgnored,
        Self::WillLost,
        Self::WillUpdatesLost,
    ];

    pub(super) const fn needs_permanent_fault(self) -> bool {
        matches!(
            self,
            Self::StallsUneven | Self::StallsUnreported | Self::WillGraceIgnored
        )
    }

    pub(super) const fn needs_import(self) -> bool {
        matches!(
            self,
            Self::ImportsNotAwaited | Self::IntactPartitionsImported
        )
    }

    /// Whether a run has the workload that the defect harms.
    pub(super) fn affects(self, context: &Context) -> bool {
        match self {
            Self::BufferEntriesLost => context.has_rule,
            Self::ClockStepMagnified => !context.clock_steps.size().is_zero(),
            Self::DisconnectLost | Self::ProducersLost | Self::WillLost => context.has_qos2(),
            Self::StallsUneven => context.permanent == Some(PermanentFault::SlowCluster),
            Self::StallsUnreported | Self::WillGraceIgnored => {
                context.permanent == Some(PermanentFault::HungDisk)
            }
            Self::WillUpdatesLost => context.will_grace_s > 0,
            Self::VoidPublishRepeated => context.has_senders(),
            Self::LinksBlocked => context.has_clean_traffic,
            Self::QueueBacklogLost | Self::QueueLimited | Self::StreamRecordLost => {
                context.has_streams
            }
            Self::DamageUnreported
            | Self::DelayedEarly
            | Self::DelayedLost
            | Self::GroupEntriesLost
            | Self::ImportsNotAwaited
            | Self::IntactPartitionsImported
            | Self::LinksWaitForSlowest
            | Self::RetainedCopyLost
            | Self::RetainedQueryLost
            | Self::SessionEntriesLost
            | Self::SessionLost
            | Self::SubscriptionsLost => true,
        }
    }

    /// Applies the defect to a machine's heartbeat.
    pub(super) fn corrupt_health(self, health: &mut Health, machine: usize) {
        if self == Self::StallsUnreported || self == Self::StallsUneven && machine > 0 {
            health.stalls = Stalls::default();
        }
    }

    /// Applies the defect to a node's settings.
    pub(super) fn corrupt_settings(self, settings: &mut Settings) {
        for stream in Arc::make_mut(&mut settings.streams) {
            if self == Self::QueueLimited && stream.queue.is_some() {
                stream.messages_max = 1;
            }
        }
    }

    /// Applies the defect to an engine's output, and returns what is left of it.
    pub(super) fn corrupt_output(self, mut output: Output) -> Option<Output> {
        match (self, &mut output) {
            (Self::RetainedCopyLost, Output::Store(batch)) => {
                let operations = &mut batch.operations;
                operations.retain(|it| !matches!(it, Operation::PutReplica { .. }));
            }
            (Self::RetainedQueryLost, Output::Push { entry, .. }) => {
                if let RingMessage::RetainedQuery(_, query) = entry
                    && query.filter.as_str().starts_with('$')
                {
                    return None;
                }
            }
            _ => {}
        }
        Some(output)
    }

    /// Applies the defect to the store's answer to a read.
    pub(super) fn corrupt_answer(self, answer: &mut Answer) {
        match (self, answer) {
            (Self::DelayedEarly, Answer::Delayed(page)) => {
                for message in &mut page.messages {
                    if let Due::At(time) = &mut message.key.due {
                        *time = PAST;
                    }
                }
            }
            (Self::DelayedLost, Answer::Delayed(page)) => {
                page.messages.retain(|it| matches!(it.key.due, Due::Now(_)));
            }
            (Self::GroupEntriesLost, Answer::Queue(page)) => {
                page.entries.retain(|it| it.queued.group.is_none());
            }
            (Self::ProducersLost, Answer::Sequences(page)) => page.clear(),
            (Self::SessionEntriesLost, Answer::Queue(page)) => {
                page.entries.retain(|it| it.queued.group.is_some());
            }
            (Self::SessionLost, Answer::Sessions(page)) => {
                page.sessions.retain(|it| !it.subscriptions.is_empty());
            }
            (Self::StreamRecordLost, Answer::Stream(page)) => _ = page.records.pop(),
            (Self::WillUpdatesLost, Answer::Delayed(page)) => {
                page.messages.retain(|it| it.key.due != Due::OnNodeLoss);
            }
            (_, Answer::Sessions(page)) => {
                for session in &mut page.sessions {
                    self.corrupt_session(session);
                }
            }
            _ => {}
        }
    }

    fn corrupt_session(self, session: &mut StoredSession) {
        let is_queue = stream_name(session.client.as_str()) == Some("jobs");
        match (self, &mut session.stream) {
            (Self::QueueBacklogLost, Some(head)) if is_queue => head.first = head.next,
            (Self::SubscriptionsLost, None) => session.subscriptions.clear(),
            (Self::WillLost, _) => session.will = None,
            _ => {}
        }
    }
}
