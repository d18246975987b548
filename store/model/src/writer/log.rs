//! Writing, applying and trimming log entries, and installing snapshots.

use super::{Sink, Writer, entry_key};
use crate::limits::POOLED_BYTES_PER_RELEASE;
use crate::log::Trimmed;
use crate::log::writes::{Change, Writes};
use crate::record::write_number;
use crate::{Family, LogKey, Number, PooledBody, WriteLog};

/// The fewest entries that are trimmed by one range deletion. Each of those slows down reads of the memtable.
const RANGE_ENTRIES_MIN: u64 = 16;

impl Writer {
    pub(super) fn write_log(&mut self, write: &WriteLog, sink: &mut impl Sink) {
        let (partition, mut index) = (write.partition, write.after);
        for entry in &write.entries {
            index += 1;
            let key = LogKey { partition, index }.to_bytes();
            entry.write(&key, &mut self.value);
            sink.put(Family::Log, &key, &self.value);
            if !entry.bodies.is_empty() {
                self.releases += self.pool.put(&entry.data, &entry.bodies, Some(index), sink)
                    / POOLED_BYTES_PER_RELEASE;
            }
            if let Some((next, _)) = Writes::parse(&entry.data) {
                self.next = self.next.max(next);
            }
        }
        for index in index + 1..=write.previous_last {
            sink.delete(Family::Log, &LogKey { partition, index }.to_bytes());
        }
    }

    pub(super) fn apply_log(
        &mut self,
        partition: u16,
        index: u64,
        data: &[u8],
        sink: &mut impl Sink,
    ) {
        let next = Writes::parse(data).map_or(Number(0), |(next, _)| next);
        self.recent_entries.begin_log_entry(partition, next);
        for (family, key, change) in Writes::of(data) {
            match change {
                Change::Add(refcount) => {
                    self.releases += 1;
                    sink.add(family, key, refcount);
                }
                Change::Delete => self.delete(family, key, sink),
                Change::Put(value) => {
                    if let Some(key) = entry_key(family, key) {
                        self.recent_entries.put(key);
                    }
                    sink.put(family, key, value);
                }
            }
        }
        self.applied.insert(partition, index);
    }

    pub(super) fn trim_log(
        &mut self,
        partition: u16,
        after: u64,
        through: u64,
        epoch: u64,
        sink: &mut impl Sink,
    ) {
        self.releases += u64::from(self.pool.is_used());
        let key = |index| LogKey { partition, index }.to_bytes();
        if through.saturating_sub(after) >= RANGE_ENTRIES_MIN {
            sink.delete_range(Family::Log, &key(after + 1), &key(through + 1));
        } else {
            for index in after + 1..=through {
                sink.delete(Family::Log, &key(index));
            }
        }
        self.put_trimmed(
            partition,
            Trimmed {
                epoch,
                index: through,
            },
            sink,
        );
    }

    pub(super) fn clear_partition(&mut self, partition: u16, sink: &mut impl Sink) {
        let start = Number(0).in_partition(partition).0.to_be_bytes();
        let end = Number::partition_end(partition).0.to_be_bytes();
        for family in Family::PARTITIONED {
            sink.delete_range(family, &start, &end);
        }
        let [start, end] = [partition, partition + 1].map(u16::to_be_bytes);
        sink.delete_range(Family::Log, &start, &end);
        self.applied.remove(&partition);
        self.recent_entries.clear_partition(partition);
        self.releases += u64::from(self.pool.is_used());
    }

    pub(super) fn begin_snapshot(&mut self, partition: u16, sink: &mut impl Sink) {
        self.clear_partition(partition, sink);
        self.put_trimmed(partition, Trimmed::INCOMPLETE, sink);
    }

    pub(super) fn write_snapshot(
        &mut self,
        data: &[u8],
        bodies: &[PooledBody],
        sink: &mut impl Sink,
    ) {
        let Some((next, writes)) = Writes::parse(data) else {
            return;
        };
        self.next = self.next.max(next);
        self.pool.put(data, bodies, None, sink);
        for (family, key, change) in writes {
            if let Change::Put(value) = change {
                sink.put(family, key, value);
            }
        }
    }

    pub(super) fn finish_snapshot(
        &mut self,
        partition: u16,
        index: u64,
        epoch: u64,
        sink: &mut impl Sink,
    ) {
        self.put_trimmed(partition, Trimmed { epoch, index }, sink);
        self.applied.insert(partition, index);
        // The snapshot may hold bodies that the leader had not swept yet.
        self.releases += 1;
    }

    fn put_trimmed(&mut self, partition: u16, trimmed: Trimmed, sink: &mut impl Sink) {
        let key = partition.to_be_bytes();
        trimmed.write(&key, &mut self.value);
        sink.put(Family::Log, &key, &self.value);
    }

    pub(super) fn write_applied(&mut self, sink: &mut impl Sink) {
        while let Some((partition, index)) = self.applied.pop_first() {
            let key = LogKey::applied(partition).to_bytes();
            write_number(&key, index, &mut self.value);
            sink.put(Family::Log, &key, &self.value);
        }
    }
}
