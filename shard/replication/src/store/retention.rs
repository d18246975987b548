//! Tracks the size of a log's applied entries, and decides how far to trim them.

use std::collections::VecDeque;

use crate::limits::{SEGMENT_ENTRIES_MAX, TRIM_ENTRIES_MAX};
use crate::settings::ReplicationSettings;

/// The key, checksum and epoch of a stored entry.
const ENTRY_OVERHEAD_BYTES: u64 = 23;

/// A segment is full at this fraction of the limit.
const SEGMENTS: u64 = 16;

/// How much applied log a node keeps: the configured size, but at most a quarter of the unused disk budget.
///
/// All in-sync replicas have the applied entries. Any other follower gets a snapshot if it lacks trimmed ones.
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

    pub(super) fn of_partition(&self) -> u64 {
        self.configured_bytes.min(self.room_bytes / 4) / u64::from(self.partitions)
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
    /// Adapts the logs to the number of partitions.
    pub(super) fn divide_log_limit(&mut self, partitions: u16) {
        if core::mem::replace(&mut self.log_limit.partitions, partitions) != partitions {
            self.limit_logs(self.log_limit.room_bytes);
        }
    }

    /// Adapts the logs to the unused disk budget. The next timeout trims them.
    pub(super) fn limit_logs(&mut self, room_bytes: u64) {
        self.log_limit.room_bytes = room_bytes;
        for (id, slot) in &mut self.slots {
            slot.tail.limit_applied(self.log_limit.of_partition());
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
        let step = (bytes_max / SEGMENTS / each).clamp(1, SEGMENT_ENTRIES_MAX);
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
                if *entries < SEGMENT_ENTRIES_MAX && *bytes < self.bytes_max / SEGMENTS =>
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
    use super::*;

    #[test]
    fn recovered_entries_count_and_needed_ones_stay() {
        let mut retention = Retention::new(1000, 10, 100 - ENTRY_OVERHEAD_BYTES);
        assert_eq!(retention.trim(u64::MAX), 0);
        retention.push(300 - ENTRY_OVERHEAD_BYTES);
        assert_eq!([0, 1, 9, 9].map(|most| retention.trim(most)), [0, 1, 2, 0]);
        assert_eq!(
            Retention::new(0, 10_000, 0).trim(u64::MAX),
            TRIM_ENTRIES_MAX
        );
    }
}
