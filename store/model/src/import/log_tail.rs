//! What a copy that is set aside takes from a partition's log.

use core::ops::{Bound, ControlFlow};

use bytes::Bytes;

use crate::{
    Answer, Family, Number, Operation, Read, Reader, Refcount, Sink, Source, Stored, WallClock,
    Writer,
};

/// The end of a partition's log.
#[derive(Debug, Default)]
pub struct LogTail {
    /// The epoch and index of the last readable entry.
    pub last: Option<(u64, u64)>,
    partition: u16,
    unapplied: Vec<Bytes>,
}

impl LogTail {
    /// Reads past the gaps and damaged records of a log. If the applied index is lost, all entries count as unapplied.
    ///
    /// # Errors
    ///
    /// If the source can't be read.
    pub fn read<S: Source>(source: &S, partition: u16) -> Result<Self, S::Error> {
        let mut tail = Self {
            partition,
            ..Self::default()
        };
        let mut reader = Reader::new(source, WallClock::default());
        if let Answer::LogState(state) = reader.answer(&Read::LogState { partition })? {
            let end = state.applied + state.unapplied.len() as u64;
            tail.last = state.epochs.last().map(|(epoch, _)| (*epoch, end));
            tail.unapplied = state.unapplied.into_iter().map(|it| it.data).collect();
            return Ok(tail);
        }
        let (prefix, mut applied) = (partition.to_be_bytes(), 0);
        // The trimmed and the applied index sort before the entries.
        source.walk(Family::Log, &prefix, Bound::Unbounded, &mut |key, value| {
            match Stored::decode(Family::Log, key, value) {
                Ok(Stored::LogTrimmed(_, index) | Stored::LogApplied(_, index)) => {
                    applied = index.max(applied);
                }
                Ok(Stored::LogEntry(found, epoch, data)) => {
                    tail.last = Some((epoch, found.index));
                    if found.index > applied {
                        tail.unapplied.push(Bytes::copy_from_slice(data));
                    }
                }
                _ => {}
            }
            ControlFlow::Continue(())
        })?;
        Ok(tail)
    }

    /// The keys and values that the unapplied entries write, without reference counts. An empty value is a deletion.
    pub fn writes(self) -> impl Iterator<Item = (Family, Vec<u8>, Vec<u8>)> {
        let partition = self.partition;
        self.unapplied.into_iter().flat_map(move |data| {
            let mut writes = Writes::default();
            let operation = Operation::ApplyLog {
                partition,
                index: 0,
                data,
            };
            Writer::new(WallClock::default(), Number(0), 0).apply(&operation, &mut writes);
            writes.0
        })
    }
}

#[derive(Default)]
struct Writes(Vec<(Family, Vec<u8>, Vec<u8>)>);

impl Sink for Writes {
    fn add(&mut self, _: Family, _: &[u8], _: Refcount) {}

    fn delete(&mut self, family: Family, key: &[u8]) {
        self.put(family, key, &[]);
    }

    fn delete_range(&mut self, _: Family, _: &[u8], _: &[u8]) {
        unreachable!("log entries delete no ranges");
    }

    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.0.push((family, key.to_vec(), value.to_vec()));
    }
}
