//! Tracks the size of a log's applied entries, and decides how far to trim them.

use std::collections::VecDeque;

use crate::limits::{
    IN_SYNC_LOG_BYTES_MAX, IN_SYNC_PARTITION_BYTES_MAX, SEGMENT_ENTRIES_MAX, TRIM_ENTRIES_MAX,
};
use crate::map::{PartitionId, PartitionMap};
use crate::settings::ReplicationSettings;

/// The key, checksum and epoch of a stored entry.
const ENTRY_OVERHEAD_BYTES: u64 = 23;

/// The size at which a segment of a log with this limit is full. A short log has only two, so that a trim covers enough
/// entries for one range deletion.
fn segment_bytes(bytes_max: u64) -> u64 {
    (bytes_max / 16).max(bytes_max.min(IN_SYNC_PARTITION_BYTES_MAX) / 2)
}

/// How much applied log a node keeps: the configured size, but at most a quarter of the unused disk budget.
///
/// All in-sync replicas have the applied entries, so a log is long only while its partition has another replica. That one
/// gets a snapshot if it lacks trimmed entries.
#[derive(Debug)]
pub(super) struct LogLimit {
    configured_bytes: u64,
    room_bytes: u64,
    partitions: u16,
}

impl LogLimit {
    pub(super) const fn new(settings: &ReplicationSettings) -> Self {
        Self {
            configured_bytes: settings.log_bytes_max,
            room_bytes: u64::MAX,
            partitions: settings.partitions,
        }
    }

    /// A partition's share. Until there is a map, any replica may be absent.
    pub(super) fn of_partition(&self, id: PartitionId, map: Option<&PartitionMap>) -> u64 {
        let mut bytes = self.configured_bytes.min(self.room_bytes / 4);
        let partition = map.and_then(|map| map.partition(id));
        if partition.is_some_and(|it| it.replicas.is_subset(&it.isr)) {
            let all = IN_SYNC_PARTITION_BYTES_MAX * u64::from(self.partitions);
            bytes = bytes.min(all).min(IN_SYNC_LOG_BYTES_MAX);
        }
        bytes / u64::from(self.partitions)
    }
}

#[derive(Debug)]
pub(super) struct Retention {
    bytes_max: u64,
    bytes: u64,
    /// Entries and bytes of each segment, oldest first.
    segments: VecDeque<(u64, u64)>,
}

impl super::ReplicatedStore {
    /// Adapts the logs to a new map, before its replicas apply anything under it.
    pub(super) fn divide_log_limit(&mut self, map: &PartitionMap) {
        self.log_limit.partitions = map.partition_count();
        self.apply_log_limit(Some(map));
    }

    /// Adapts the logs to the unused disk budget. The next timeout trims them.
    pub(super) fn limit_logs(&mut self, room_bytes: u64) {
        self.log_limit.room_bytes = room_bytes;
        self.apply_log_limit(self.map.clone().as_deref());
    }

    fn apply_log_limit(&mut self, map: Option<&PartitionMap>) {
        for (id, slot) in &mut self.slots {
            slot.tail
                .limit_applied(self.log_limit.of_partition(*id, map));
            if slot.tail.is_trim_due() {
                self.active.insert(*id, slot);
            }
        }
    }
}

impl Retention {
    /// For a log that has `entries` with `data_bytes` each.
    pub(super) fn new(bytes_max: u64, mut entries: u64, data_bytes: u64) -> Self {
        let each = data_bytes + ENTRY_OVERHEAD_BYTES;
        let step = (segment_bytes(bytes_max) / each).clamp(1, SEGMENT_ENTRIES_MAX);
        let (bytes, mut segments) = (entries * each, VecDeque::new());
        while entries > 0 {
            let count = step.min(entries);
            segments.push_back((count, count * each));
            entries -= count;
        }
        Self {
            bytes_max,
            bytes,
            segments,
        }
    }

    pub(super) fn push(&mut self, data_bytes: u64) {
        let added = data_bytes + ENTRY_OVERHEAD_BYTES;
        self.bytes += added;
        match self.segments.back_mut() {
            Some((entries, bytes))
                if *entries < SEGMENT_ENTRIES_MAX && *bytes < segment_bytes(self.bytes_max) =>
            {
                *entries += 1;
                *bytes += added;
            }
            _ => self.segments.push_back((1, added)),
        }
    }

    pub(super) const fn set_limit(&mut self, bytes_max: u64) {
        self.bytes_max = bytes_max;
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.bytes_max, 0, 0);
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) const fn is_exceeded(&self) -> bool {
        self.bytes > self.bytes_max
    }

    /// Removes at most `most` of the oldest entries while the limit is exceeded. Returns how many.
    pub(super) fn trim(&mut self, most: u64) -> u64 {
        let mut count = 0;
        while self.is_exceeded()
            && count < TRIM_ENTRIES_MAX
            && let Some((entries, bytes)) = self.segments.pop_front_if(|it| count + it.0 <= most)
        {
            count += entries;
            self.bytes -= bytes;
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use cluster_link::NodeId;

    use super::*;
    use crate::{Command, Incarnation, Member, Registration, Version};

    #[test]
    fn a_log_is_long_only_while_a_replica_is_out_of_sync() {
        let founders = [1, 2, 3].map(|number| Registration {
            member: Member {
                node: NodeId([number; 16]),
                incarnation: Incarnation(1),
            },
            rack: String::new(),
            weight: 1,
            lost_data: false,
            min_version: Version(0),
            shards: None,
        });
        let limit = LogLimit {
            configured_bytes: 1 << 30,
            room_bytes: u64::MAX,
            partitions: 4,
        };
        let kibibytes = |map: Option<&PartitionMap>| limit.of_partition(PartitionId(0), map) >> 10;
        let mut map = PartitionMap::new(4, 3, founders.clone()).unwrap();
        assert_eq!((kibibytes(None), kibibytes(Some(&map))), (256 << 10, 32));
        let [mut absent, ..] = founders;
        map.apply(Command::MarkFailed(absent.member)).unwrap();
        assert_eq!(kibibytes(Some(&map)), 256 << 10);
        // It has restarted, and has yet to catch up.
        absent.member.incarnation = Incarnation(2);
        map.apply(Command::Register(absent)).unwrap();
        assert_eq!(kibibytes(Some(&map)), 256 << 10);
    }

    #[test]
    fn recovered_entries_count_and_needed_ones_stay() {
        let mut retention = Retention::new(1000, 10, 100 - ENTRY_OVERHEAD_BYTES);
        assert_eq!(retention.trim(u64::MAX), 0);
        retention.push(300 - ENTRY_OVERHEAD_BYTES);
        assert_eq!([0, 4, 9, 9].map(|most| retention.trim(most)), [0, 0, 5, 0]);
        assert_eq!(
            Retention::new(0, 10_000, 0).trim(u64::MAX),
            TRIM_ENTRIES_MAX
        );
    }
}
