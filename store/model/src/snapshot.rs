//! Point-in-time snapshots of partitions, read in chunks.
//!
//! Log entries add to reference counts, so they can be replayed only over the exact state at one index.

use core::ops::{Bound, ControlFlow};
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::key::partition_of;
use crate::limits::SNAPSHOT_CHUNK_BYTES_MAX;
use crate::log::Trimmed;
use crate::log::writes::WriteBuffer;
use crate::record::read_number;
use crate::{
    Answer, BodyLink, Family, LogEntry, LogKey, MetaKey, Number, PooledBody, Read, Sink, Source,
};

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// The last log entry that the snapshot reflects.
    pub index: u64,
    /// That entry's epoch.
    pub epoch: u64,
    /// The store's next free number and the records, encoded like the data of a [`LogEntry`].
    pub data: Bytes,
    /// The pooled messages that the records link to.
    pub bodies: Vec<PooledBody>,
    /// Whether the snapshot ends here.
    pub is_last: bool,
}

/// The snapshots that are being read. The shards bound their number, and close those that they abandon.
#[derive(Debug)]
pub struct OpenSnapshots<S>(BTreeMap<(u16, u64), Snapshot<S>>);

#[derive(Debug)]
struct Snapshot<S> {
    source: S,
    index: u64,
    epoch: u64,
    next: Number,
    /// The families that are not read to their end.
    families: &'static [Family],
    /// The next key in the first of them, unless that is its start.
    cursor: Option<Vec<u8>>,
}

impl<S> Default for OpenSnapshots<S> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<S: Source> OpenSnapshots<S> {
    /// Executes a read if it concerns snapshots. `take` must return a source that later writes do not change.
    pub fn answer(
        &mut self,
        read: &Read,
        take: impl FnOnce() -> S,
    ) -> Option<Result<Answer, S::Error>> {
        if let Read::CloseSnapshot { partition, id } = *read {
            self.0.remove(&(partition, id));
            Some(Ok(Answer::Snapshot(None)))
        } else if let Read::Snapshot {
            partition,
            id,
            is_first,
        } = *read
        {
            Some(self.read(partition, id, is_first.then(take)))
        } else {
            None
        }
    }

    fn read(&mut self, partition: u16, id: u64, source: Option<S>) -> Result<Answer, S::Error> {
        let snapshot = match source {
            Some(source) => Snapshot::open(source, partition)?,
            None => self.0.remove(&(partition, id)),
        };
        let Some(mut snapshot) = snapshot else {
            return Ok(Answer::Unreadable);
        };
        let chunk = snapshot.next_chunk(partition)?;
        if !chunk.is_last {
            self.0.insert((partition, id), snapshot);
        }
        Ok(Answer::Snapshot(Some(Box::new(chunk))))
    }
}

impl<S: Source> Snapshot<S> {
    /// `None` if the partition has no applied entry, or its position is damaged.
    fn open(source: S, partition: u16) -> Result<Option<Self>, S::Error> {
        let number = |family, key: &[u8]| {
            source
                .value(family, key)
                .map(|value| read_number(key, &value?).ok())
        };
        let applied = number(Family::Log, &LogKey::applied(partition).to_bytes())?;
        let next = number(Family::Meta, MetaKey::Next.as_bytes())?;
        let Some((index, next)) = applied.zip(next) else {
            return Ok(None);
        };
        let epoch = match Trimmed::of(partition, &source)? {
            Some(Ok(trimmed)) if trimmed.index == index => Some(trimmed.epoch),
            _ => {
                let key = LogKey { partition, index }.to_bytes();
                let value = source.value(Family::Log, &key)?.unwrap_or_default();
                LogEntry::read(&key, &value).ok().map(|(epoch, _)| epoch)
            }
        };
        Ok(epoch.map(|epoch| Self {
            source,
            index,
            epoch,
            next: Number(next),
            families: &Family::PARTITIONED,
            cursor: None,
        }))
    }

    fn next_chunk(&mut self, partition: u16) -> Result<SnapshotChunk, S::Error> {
        let start = Number(0).in_partition(partition).0.to_be_bytes();
        let end = Number::partition_end(partition).0.to_be_bytes();
        let mut buffer = WriteBuffer::new(self.next);
        let mut pooled_bytes = 0;
        while let Some((&family, rest)) = self.families.split_first() {
            let cursor = self.cursor.take();
            let from = Bound::Included(cursor.as_deref().unwrap_or(&start));
            self.source.walk(family, &[], from, &mut |key, value| {
                if key >= end.as_slice() {
                    return ControlFlow::Break(());
                }
                if buffer.size_bytes() as u64 + pooled_bytes >= SNAPSHOT_CHUNK_BYTES_MAX as u64 {
                    self.cursor = Some(key.to_vec());
                    return ControlFlow::Break(());
                }
                if family == Family::Bodies
                    && let Some(link) = BodyLink::find(key, value)
                {
                    pooled_bytes += link.size_bytes;
                    buffer.put_link(key, value);
                } else if partition_of(key).is_some() {
                    // A truncated key would make the whole chunk malformed.
                    buffer.put(family, key, value);
                }
                ControlFlow::Continue(())
            })?;
            if self.cursor.is_some() {
                break;
            }
            self.families = rest;
        }
        let data = buffer.finish();
        Ok(SnapshotChunk {
            index: self.index,
            epoch: self.epoch,
            bodies: PooledBody::read_linked(&data, &self.source)?,
            data,
            is_last: self.families.is_empty(),
        })
    }
}

/// Whether a record belongs to an unfinished snapshot, so that the records that it depends on may be missing.
pub(crate) fn is_incomplete<S: Source>(
    family: Family,
    key: &[u8],
    source: &S,
) -> Result<bool, S::Error> {
    let Some(partition) = partition_of(key).filter(|_| Family::PARTITIONED.contains(&family))
    else {
        return Ok(false);
    };
    Ok(Trimmed::of(partition, source)? == Some(Ok(Trimmed::INCOMPLETE)))
}
