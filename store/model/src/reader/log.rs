//! Reads of replication logs.
//!
//! A damaged log record is never quarantined: without it, the log could be mistaken for an intact, shorter one.

use core::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::{Reader, continue_if};
use crate::limits::CHUNK_BYTES_MAX;
use crate::log::Trimmed;
use crate::record::read_number;
use crate::{Answer, BodyLink, Family, LogEntry, LogKey, LogState, PooledBody, Source, Stored};

/// Entries that are read to estimate the size of a log.
const SAMPLES: u64 = 16;

impl<S: Source> Reader<'_, S> {
    pub(super) fn log(&self, partition: u16, first: u64, end: u64) -> Result<Answer, S::Error> {
        let entries =
            self.log_entries(partition, first, end.saturating_sub(first), CHUNK_BYTES_MAX)?;
        Ok(if entries.is_empty() {
            Answer::Unreadable
        } else {
            Answer::Log(entries)
        })
    }

    pub(super) fn log_state(&self, partition: u16) -> Result<Answer, S::Error> {
        let Some(last) = self
            .source
            .last_key(Family::Log, &partition.to_be_bytes())?
        else {
            return Ok(Answer::LogState(LogState::default()));
        };
        let (mut epochs, trimmed) = match Trimmed::of(partition, self.source)? {
            None => (Vec::new(), 0),
            Some(Ok(Trimmed::INCOMPLETE)) => {
                return Ok(Answer::LogState(LogState {
                    is_incomplete: true,
                    ..LogState::default()
                }));
            }
            Some(Ok(Trimmed { epoch, index })) => (vec![(epoch, index)], index),
            Some(Err(_)) => return Ok(Answer::Unreadable),
        };
        let key = LogKey::applied(partition).to_bytes();
        let applied = self.source.value(Family::Log, &key)?;
        let applied = applied.map_or(Ok(0), |value| read_number(&key, &value));
        let (Ok(LogKey { index: last, .. }), Ok(applied)) = (LogKey::decode(&last), applied) else {
            return Ok(Answer::Unreadable);
        };
        let last = last.max(trimmed);
        let Some(count) = last.checked_sub(applied).filter(|_| applied >= trimmed) else {
            return Ok(Answer::Unreadable);
        };
        let unapplied = self.log_entries(partition, applied + 1, count, usize::MAX)?;
        if unapplied.len() as u64 != count {
            return Ok(Answer::Unreadable);
        }
        let mut first = trimmed + 1;
        while first <= last {
            let Some((epoch, end)) = self.epoch_from(partition, first, last)? else {
                return Ok(Answer::Unreadable);
            };
            epochs.push((epoch, first));
            first = end;
        }
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        Ok(Answer::LogState(LogState {
            epochs,
            applied,
            unapplied,
            trimmed,
            entry_bytes: self.entry_bytes(partition, trimmed, applied)?,
            is_incomplete: false,
        }))
    }

    /// The mean size of evenly spaced entries.
    fn entry_bytes(&self, partition: u16, after: u64, through: u64) -> Result<u64, S::Error> {
        let (samples, mut bytes) = (SAMPLES.min(through - after), 0);
        for sample in 1..=samples {
            let index = after + (through - after) * sample / samples;
            let key = LogKey { partition, index }.to_bytes();
            let value = self.source.value(Family::Log, &key)?.unwrap_or_default();
            bytes += LogEntry::read(&key, &value)
                .map_or(0, |(_, data)| data.len() as u64 + pooled_bytes(data));
        }
        Ok(bytes / samples.max(1))
    }

    /// Up to `count` entries from `first` on, ending before a gap or a damaged record.
    fn log_entries(
        &self,
        partition: u16,
        first: u64,
        count: u64,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, S::Error> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        if count == 0 {
            return Ok(entries);
        }
        let mut expected = LogKey {
            partition,
            index: first,
        };
        let (prefix, start) = (partition.to_be_bytes(), expected.to_bytes());
        let (source, from) = (self.source, Bound::Included(start.as_slice()));
        source.walk(Family::Log, &prefix, from, &mut |key, value| {
            match Stored::decode(Family::Log, key, value) {
                Ok(Stored::LogEntry(found, epoch, data)) if found == expected => {
                    bytes += pooled_bytes(data);
                    let data = Bytes::copy_from_slice(data);
                    entries.push(LogEntry {
                        epoch,
                        data,
                        bodies: Vec::new(),
                    });
                }
                _ => return ControlFlow::Break(()),
            }
            expected.index += 1;
            bytes += (key.len() + value.len()) as u64;
            continue_if(expected.index - first < count && bytes < bytes_max as u64)
        })?;
        for entry in &mut entries {
            entry.bodies = PooledBody::read_linked(&entry.data, source)?;
        }
        Ok(entries)
    }

    /// The epoch at `first` and the index after its last entry, by binary search; `None` if that meets damage.
    fn epoch_from(
        &self,
        partition: u16,
        first: u64,
        last: u64,
    ) -> Result<Option<(u64, u64)>, S::Error> {
        let Some(epoch) = self.epoch_at(partition, first)? else {
            return Ok(None);
        };
        let (mut inside, mut end) = (first, last + 1);
        while inside + 1 < end {
            let middle = inside.midpoint(end);
            match self.epoch_at(partition, middle)? {
                Some(found) if found == epoch => inside = middle,
                Some(found) if found > epoch => end = middle,
                Some(_) | None => return Ok(None),
            }
        }
        Ok(Some((epoch, end)))
    }

    fn epoch_at(&self, partition: u16, index: u64) -> Result<Option<u64>, S::Error> {
        let key = LogKey { partition, index }.to_bytes();
        let value = self.source.value(Family::Log, &key)?;
        Ok(value.and_then(|value| Some(LogEntry::read(&key, &value).ok()?.0)))
    }
}

fn pooled_bytes(data: &[u8]) -> u64 {
    BodyLink::all_in(data)
        .map(|(_, link)| link.size_bytes)
        .sum()
}
