//! Writing and applying log entries.

use super::{Sink, Writer};
use crate::log::writes::{Change, Writes};
use crate::record::write_number;
use crate::{Family, LogKey, WriteLog};

impl Writer {
    pub(super) fn write_log(&mut self, write: &WriteLog, sink: &mut impl Sink) {
        let (partition, mut index) = (write.partition, write.after);
        for entry in &write.entries {
            index += 1;
            let key = LogKey { partition, index }.to_bytes();
            entry.write(&key, &mut self.value);
            sink.put(Family::Log, &key, &self.value);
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
        for (family, key, change) in Writes::of(data) {
            match change {
                Change::Add(refcount) => {
                    self.releases += 1;
                    sink.add(family, key, refcount);
                }
                Change::Delete => sink.delete(family, key),
                Change::Put(value) => sink.put(family, key, value),
            }
        }
        self.applied.insert(partition, index);
    }

    pub(super) fn write_applied(&mut self, sink: &mut impl Sink) {
        while let Some((partition, index)) = self.applied.pop_first() {
            let key = LogKey::applied(partition).to_bytes();
            write_number(&key, index, &mut self.value);
            sink.put(Family::Log, &key, &self.value);
        }
    }
}
