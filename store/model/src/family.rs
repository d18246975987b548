//! The column families of the store.

use crate::{Number, PooledBody};

/// A column family: records with one key format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Family {
    /// Format version, hash seed and next free number.
    Meta = 0,
    /// Sessions, wills and subscriptions, which are loaded at startup.
    Sessions = 1,
    /// Queued and in-flight messages of sessions, in delivery order.
    Queue = 2,
    /// Messages that several sessions' entries share.
    Bodies = 3,
    /// The reference count of each shared body.
    Holders = 4,
    /// In-flight state of deliveries that were sent after they were stored, or that await PUBCOMP.
    Flight = 5,
    /// QoS 2 messages from clients between PUBLISH and PUBREL.
    Receipts = 6,
    /// Retained messages by topic.
    Retained = 7,
    /// Messages to be published later, by time.
    Delayed = 8,
    /// Tombstones of ended sessions whose records are still being deleted.
    Dropped = 9,
    /// Damaged records, unmodified.
    Quarantine = 10,
    /// Outputs of rules that wait for an external system. Since format 2.
    Buffers = 11,
    /// Replication logs of partitions, and their applied indexes. Since format 3.
    Log = 12,
    /// Messages that a partition's leader must forward. Since format 3.
    Outbox = 13,
    /// The highest sequence number of each producer in a partition. Since format 3.
    Producers = 14,
    /// The action buffers of partitions. Since format 3.
    PartitionBuffers = 15,
    /// The messages of streams and queues. Since format 3.
    Streams = 16,
}

impl Family {
    /// Every family, in the order of their tags.
    pub const ALL: [Self; 17] = [
        Self::Meta,
        Self::Sessions,
        Self::Queue,
        Self::Bodies,
        Self::Holders,
        Self::Flight,
        Self::Receipts,
        Self::Retained,
        Self::Delayed,
        Self::Dropped,
        Self::Quarantine,
        Self::Buffers,
        Self::Log,
        Self::Outbox,
        Self::Producers,
        Self::PartitionBuffers,
        Self::Streams,
    ];

    /// The families that log entries write to. Their keys begin with a number, which names the partition.
    ///
    /// Snapshots are installed in this order. Reference counts follow their bodies and tombstones come last, so that
    /// garbage collection sees either only when the records that it would delete are complete.
    pub const PARTITIONED: [Self; 11] = [
        Self::Sessions,
        Self::Queue,
        Self::Bodies,
        Self::Holders,
        Self::Flight,
        Self::Receipts,
        Self::Outbox,
        Self::Producers,
        Self::PartitionBuffers,
        Self::Streams,
        Self::Dropped,
    ];

    /// The name in the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Sessions => "sessions",
            Self::Queue => "queue",
            Self::Bodies => "bodies",
            Self::Holders => "holders",
            Self::Flight => "flight",
            Self::Receipts => "receipts",
            Self::Retained => "retained",
            Self::Delayed => "delayed",
            Self::Dropped => "dropped",
            Self::Quarantine => "quarantine",
            Self::Buffers => "buffers",
            Self::Log => "log",
            Self::Outbox => "outbox",
            Self::Producers => "producers",
            Self::PartitionBuffers => "partition_buffers",
            Self::Streams => "streams",
        }
    }

    /// The byte that stands for the family in logs and in keys of the quarantine.
    #[must_use]
    pub const fn tag(self) -> u8 {
        self as u8
    }

    /// The inverse of [`Self::tag`].
    #[must_use]
    pub fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL.get(usize::from(tag)).copied()
    }
}

/// Whether a record belongs to the partitions, and not to its node.
#[must_use]
pub fn is_replicated(family: Family, key: &[u8]) -> bool {
    let number = key.first_chunk().map_or(0, |it| u64::from_be_bytes(*it));
    family == Family::Log
        || family == Family::Bodies && number >= PooledBody::KEYS.0
        || Family::PARTITIONED.contains(&family) && Number(number).partition().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_round_trip_and_names_are_unique() {
        let mut names = std::collections::BTreeSet::new();
        for family in Family::ALL {
            assert_eq!(Family::from_tag(family.tag()), Some(family));
            assert!(names.insert(family.name()), "{}", family.name());
        }
        assert_eq!(Family::from_tag(17), None);
    }
}
