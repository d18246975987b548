//! Defect injection, which tests the oracle.

/// An injected defect that the oracle must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// A close that the engine ordered is not carried out.
    CloseForgotten,
    /// An entry with a message is lost between two shards.
    EntryDropped,
    /// An entry with a message arrives twice.
    EntryDoubled,
    /// Two entries with messages are reordered.
    EntriesSwapped,
    /// A shard is told that its filter is routed before it is: SUBACK goes out too early.
    SubackEarly,
    /// Bytes to a client are lost.
    BytesLost,
    /// A paused connection is never resumed.
    ResumeForgotten,
    /// Shards do not see that cached routes are out of date.
    RoutesStale,
    /// A retained message is acknowledged but not stored.
    RetainedForgotten,
    /// A message is put into the ring once for every subscriber.
    EntryPerSubscriber,
    /// The store loses the operations of a batch.
    BatchLost,
    /// A shard is told that its batch is durable before it is: acknowledgements go out too early.
    DurableEarly,
    /// Recovery loses the in-flight records.
    FlightsForgotten,
    /// Recovery loses the QoS 2 deduplication records.
    ReceiptsForgotten,
    /// The store does not remove what is acknowledged.
    RemovalLost,
    /// Recovery loses a session.
    SessionForgotten,
    /// A durability watermark is not sent to another shard.
    WatermarkForgotten,
}

impl Defect {
    /// Every defect.
    pub const ALL: [Self; 17] = [
        Self::BatchLost,
        Self::BytesLost,
        Self::CloseForgotten,
        Self::DurableEarly,
        Self::EntriesSwapped,
        Self::EntryDoubled,
        Self::EntryDropped,
        Self::EntryPerSubscriber,
        Self::FlightsForgotten,
        Self::ReceiptsForgotten,
        Self::RemovalLost,
        Self::ResumeForgotten,
        Self::RetainedForgotten,
        Self::RoutesStale,
        Self::SessionForgotten,
        Self::SubackEarly,
        Self::WatermarkForgotten,
    ];

    /// Whether the defect needs a store to have an effect.
    pub(crate) const fn is_of_store(self) -> bool {
        matches!(
            self,
            Self::BatchLost
                | Self::DurableEarly
                | Self::FlightsForgotten
                | Self::ReceiptsForgotten
                | Self::RemovalLost
                | Self::SessionForgotten
                | Self::WatermarkForgotten
        )
    }
}
