//! Merges consecutive log entries of a partition, so that a record which they both add and remove is never written.

use bytes::Bytes;

use super::writes::{Change, WriteBuffer, Writes};
use crate::{BodyKey, EntryKey, Family, Number, Refcount, Sink};

type Write<'a> = (Family, &'a [u8], Change<'a>);

/// The writes of a partition's committed entries that have not been applied yet.
///
/// It must get every entry in order, and be replaced when the partition's records are.
#[derive(Debug, Default)]
pub struct NetEffect {
    /// A copy, because an entry's data may share its memory with a whole receive buffer.
    writes: Vec<u8>,
    /// The highest next free number of all entries so far.
    next: Number,
    /// Above all message numbers that the partition has in the store; unknown until an entry has been applied.
    first_new: Option<Number>,
}

impl NetEffect {
    /// Adds the data of the next entry, which must be [valid](crate::LogEntry::next_number). Returns whether it changes
    /// records that are read without a [`Read`](crate::Read), and so must be applied at once.
    pub fn push(&mut self, data: &[u8]) -> bool {
        let Some((next, mut writes)) = Writes::parse(data) else {
            return false;
        };
        self.next = self.next.max(next);
        self.writes.extend_from_slice(writes.as_bytes());
        writes.any(|(family, ..)| is_read_directly(family))
    }

    /// Takes the data of one entry that has the effect of all since the last call, followed by a sweep of their bodies.
    pub fn take(&mut self) -> Bytes {
        let bytes = core::mem::take(&mut self.writes);
        let mut writes: Vec<_> = Writes::from_bytes(&bytes).collect();
        // The sort is stable, and puts a body next to its reference count, which has the same key.
        writes.sort_by_key(|(family, key, _)| (*key, *family));
        let mut net = WriteBuffer::new(self.next);
        for same_key in writes.chunk_by(|one, other| one.1 == other.1) {
            for record in same_key.chunk_by(|one, other| one.0 == other.0) {
                if !self.leaves_no_trace(record, same_key) {
                    write_last(record, &mut net);
                }
            }
        }
        // An empty entry has no number.
        self.first_new = Some(self.next).filter(|next| next.0 > 0);
        net.finish()
    }

    /// Whether these are the writes of a record that is in the store neither before nor after them.
    fn leaves_no_trace(&self, record: &[Write<'_>], same_key: &[Write<'_>]) -> bool {
        let is_new = |number: Number| self.first_new.is_some_and(|first| number.plain() >= first);
        match record.last() {
            Some((Family::Queue, key, Change::Delete)) => {
                EntryKey::decode(key).is_ok_and(|key| is_new(key.number))
            }
            Some((Family::Bodies | Family::Holders, key, _)) => {
                BodyKey::decode(key).is_ok_and(|key| is_new(key.0)) && is_unreferenced(same_key)
            }
            _ => false,
        }
    }
}

/// The control plane drains action buffers from the store itself.
const fn is_read_directly(family: Family) -> bool {
    matches!(family, Family::PartitionBuffers)
}

/// Whether the writes of a new body's key leave a reference count that is not positive.
fn is_unreferenced(writes: &[Write<'_>]) -> bool {
    let counts = writes.iter().filter(|it| it.0 == Family::Holders);
    let count = counts.fold(None, |count, (.., change)| match change {
        Change::Add(added) => Some(count.unwrap_or(Refcount(0)).plus(*added)),
        Change::Delete => None,
        Change::Put(value) => Some(Refcount::decode(value).unwrap_or(Refcount(i64::MAX))),
    });
    count.is_some_and(|count| count.0 <= 0)
}

/// Writes the last put or delete of one record, and the sum of the increments that follow it.
fn write_last(record: &[Write<'_>], sink: &mut impl Sink) {
    let last = record
        .iter()
        .rposition(|it| !matches!(it.2, Change::Add(_)));
    let mut added = None;
    for &(family, key, ref change) in record.iter().skip(last.unwrap_or(0)) {
        match change {
            Change::Add(count) => {
                let (.., sum) = added.get_or_insert((family, key, Refcount(0)));
                *sum = sum.plus(*count);
            }
            Change::Delete => sink.delete(family, key),
            Change::Put(value) => sink.put(family, key, value),
        }
    }
    if let Some((family, key, sum)) = added {
        sink.add(family, key, sum);
    }
}
