//! Defect injection, which tests the oracle.

/// An injected defect that the oracle must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// A close that the engine ordered is not carried out.
    CloseSkipped,
    /// An entry with a message is lost between two shards.
    EntryDropped,
    /// An entry with a message arrives twice.
    EntryDuplicated,
    /// Two entries with messages are reordered.
    EntriesSwapped,
    /// SUBACK is sent before the filter is routed.
    SubackEarly,
    /// Bytes to a client are lost.
    BytesLost,
    /// A paused connection is never resumed.
    ResumeSkipped,
    /// Shards do not see that cached routes are out of date.
    RoutesStale,
    /// A retained message is acknowledged but not stored.
    RetainedLost,
    /// A message is put into the ring once for every subscriber.
    EntryPerSubscriber,
    /// The store loses the operations of a batch.
    BatchLost,
    /// A batch is reported as durable too early.
    DurableEarly,
    /// Recovery loses the in-flight records.
    InflightLost,
    /// Recovery loses the QoS 2 deduplication records.
    DedupRecordsLost,
    /// The store keeps acknowledged messages.
    RemovalLost,
    /// Recovery loses a session.
    SessionLost,
    /// A durability watermark is not sent to another shard.
    WatermarkLost,
    /// A message that moves between the members of a group is only in memory.
    GroupRecordLost,
    /// After a restart, the backlog of a session that has left its group stays with it.
    FormerGroupLost,
    /// UNSUBSCRIBE settles the deliveries of a group that are in flight.
    UnsubscribeSettles,
    /// An action confirms an entry before its target has it.
    ConfirmedEarly,
}

impl Defect {
    /// Every defect.
    pub const ALL: [Self; 21] = [
        Self::BatchLost,
        Self::BytesLost,
        Self::CloseSkipped,
        Self::DurableEarly,
        Self::EntriesSwapped,
        Self::EntryDuplicated,
        Self::EntryDropped,
        Self::EntryPerSubscriber,
        Self::InflightLost,
        Self::DedupRecordsLost,
        Self::RemovalLost,
        Self::ResumeSkipped,
        Self::RetainedLost,
        Self::RoutesStale,
        Self::SessionLost,
        Self::SubackEarly,
        Self::WatermarkLost,
        Self::GroupRecordLost,
        Self::FormerGroupLost,
        Self::UnsubscribeSettles,
        Self::ConfirmedEarly,
    ];

    /// Whether the defect needs a store to have an effect.
    pub(crate) const fn needs_store(self) -> bool {
        matches!(
            self,
            Self::BatchLost
                | Self::ConfirmedEarly
                | Self::DurableEarly
                | Self::InflightLost
                | Self::DedupRecordsLost
                | Self::RemovalLost
                | Self::SessionLost
                | Self::WatermarkLost
                | Self::GroupRecordLost
                | Self::FormerGroupLost
        )
    }

    /// Whether the defect harms only shared subscriptions.
    pub(crate) const fn needs_pods(self) -> bool {
        matches!(
            self,
            Self::GroupRecordLost | Self::FormerGroupLost | Self::UnsubscribeSettles
        )
    }
}
