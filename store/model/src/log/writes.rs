//! The data of a log entry: the leader's next free number, then key-value writes. Integers are big-endian.
//!
//! ```text
//! next 8
//! 0 | family 1 | length 4 | key | increment 8         add to a reference count
//! 1 | family 1 | length 4 | key                       delete
//! 2 | family 1 | length 4 | key | length 4 | value    put
//! ```

use bytes::{Buf as _, Bytes};

use crate::{Family, Number, Refcount, Sink};

const ADD: u8 = 0;
const DELETE: u8 = 1;
const PUT: u8 = 2;
const NEXT_BYTES: usize = 8;

/// Enough for an entry with one small message, which would otherwise grow four times.
const USUAL_BYTES: usize = 512;

/// The data of an entry that is being encoded.
pub(crate) struct WriteBuffer {
    data: Vec<u8>,
    /// The encoded puts of links to pooled messages, which go before the other writes.
    links: Vec<u8>,
}

impl WriteBuffer {
    pub(crate) fn new(next: Number) -> Self {
        let mut data = Vec::with_capacity(USUAL_BYTES);
        data.extend_from_slice(&next.0.to_be_bytes());
        Self {
            data,
            links: Vec::new(),
        }
    }

    pub(crate) fn finish(mut self) -> Bytes {
        if !self.links.is_empty() {
            self.data.splice(NEXT_BYTES..NEXT_BYTES, self.links);
        }
        self.data.into()
    }

    pub(crate) fn put_link(&mut self, key: &[u8], value: &[u8]) {
        let start = self.data.len();
        self.put(Family::Bodies, key, value);
        self.links.extend(self.data.drain(start..));
    }

    pub(crate) const fn size_bytes(&self) -> usize {
        self.data.len() + self.links.len()
    }

    fn begin(&mut self, kind: u8, family: Family, key: &[u8]) {
        self.data.extend_from_slice(&[kind, family.tag()]);
        self.field(key);
    }

    fn field(&mut self, bytes: &[u8]) {
        let length = u32::try_from(bytes.len()).expect("a record is below 4 GiB");
        self.data.extend_from_slice(&length.to_be_bytes());
        self.data.extend_from_slice(bytes);
    }
}

impl Sink for WriteBuffer {
    fn add(&mut self, family: Family, key: &[u8], refcount: Refcount) {
        self.begin(ADD, family, key);
        self.data.extend_from_slice(&refcount.to_bytes());
    }

    fn delete(&mut self, family: Family, key: &[u8]) {
        self.begin(DELETE, family, key);
    }

    fn delete_range(&mut self, _: Family, _: &[u8], _: &[u8]) {
        unreachable!("operations that delete ranges are local");
    }

    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.begin(PUT, family, key);
        self.field(value);
    }
}

/// What a write does to its key.
pub(crate) enum Change<'a> {
    Add(Refcount),
    Delete,
    Put(&'a [u8]),
}

/// Iterates over the writes of an entry, up to the first malformed one.
pub(crate) struct Writes<'a>(&'a [u8]);

impl<'a> Writes<'a> {
    /// Splits an entry's data into the next free number and the writes.
    pub(crate) fn parse(mut data: &'a [u8]) -> Option<(Number, Self)> {
        let next = if data.is_empty() {
            Number(0)
        } else {
            Number(data.try_get_u64().ok()?)
        };
        (next < Number::FIRST_REPLICATED).then_some((next, Self(data)))
    }

    /// The writes in an entry's data.
    pub(crate) fn of(data: &'a [u8]) -> Self {
        Self::parse(data).map_or(Self(&[]), |(_, writes)| writes)
    }

    /// The inverse of [`Self::as_bytes`].
    pub(super) const fn from_bytes(writes: &'a [u8]) -> Self {
        Self(writes)
    }

    /// The remaining writes, as encoded.
    pub(super) const fn as_bytes(&self) -> &'a [u8] {
        self.0
    }

    /// As [`Self::of`], but none unless the first one is to `family`.
    pub(crate) fn if_first_is_to(family: Family, data: &'a [u8]) -> Self {
        if data.get(NEXT_BYTES + 1) == Some(&family.tag()) {
            Self::of(data)
        } else {
            Self(&[])
        }
    }

    /// Whether all writes are well-formed and touch only replicated keys.
    pub(super) fn are_valid(mut self) -> bool {
        let are_replicated = self.all(|(family, mut key, _)| {
            let number = key.try_get_u64().ok().map(Number);
            Family::PARTITIONED.contains(&family) && number.and_then(Number::partition).is_some()
        });
        are_replicated && self.0.is_empty()
    }
}

impl<'a> Iterator for Writes<'a> {
    type Item = (Family, &'a [u8], Change<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let (&[kind, tag], mut rest) = self.0.split_first_chunk()?;
        let (family, key) = (Family::from_tag(tag)?, field(&mut rest)?);
        let change = match kind {
            // A merge into a family without a merge operator would fail the database.
            ADD if family == Family::Holders => Change::Add(Refcount(rest.try_get_i64().ok()?)),
            DELETE => Change::Delete,
            PUT => Change::Put(field(&mut rest)?),
            _ => return None,
        };
        self.0 = rest;
        Some((family, key, change))
    }
}

fn field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = bytes.try_get_u32().ok()?;
    bytes.split_off(..length as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogEntry;

    const KEY: [u8; 8] = Number(5).in_partition(3).0.to_be_bytes();

    #[test]
    fn data_is_valid_only_if_it_ends_between_writes() {
        let mut buffer = WriteBuffer::new(Number(9));
        buffer.add(Family::Holders, &KEY, Refcount(-1));
        buffer.delete(Family::Queue, &KEY);
        buffer.put(Family::Bodies, &KEY, b"abc");
        let data = buffer.finish();
        let next = |end| Some((end, LogEntry::next_number(&data[..end])?.0));
        let valid: Vec<_> = (0..=data.len()).filter_map(next).collect();
        assert_eq!(valid, [(0, 0), (8, 9), (30, 9), (44, 9), (65, 9)]);
    }

    #[test]
    fn writes_that_no_encoder_produces_are_malformed() {
        let cases: [fn(&mut WriteBuffer); 6] = [
            |buffer| buffer.delete(Family::Log, &KEY),
            |buffer| buffer.delete(Family::Queue, &[0; 8]),
            |buffer| buffer.delete(Family::Queue, &KEY[..7]),
            |buffer| buffer.add(Family::Queue, &KEY, Refcount(1)),
            |buffer| buffer.begin(3, Family::Queue, &KEY),
            |buffer| *buffer = WriteBuffer::new(Number::FIRST_REPLICATED),
        ];
        for (case, write) in cases.into_iter().enumerate() {
            let mut buffer = WriteBuffer::new(Number(9));
            write(&mut buffer);
            assert_eq!(LogEntry::next_number(&buffer.finish()), None, "{case}");
        }
    }
}
