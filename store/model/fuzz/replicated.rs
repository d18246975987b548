//! The properties of the decoders of log entries and imports, shared by the fuzz targets and the tests.
//!
//! Both repair the checksums of records, which a fuzzer cannot guess.

use store_model::{
    Family, ImportItem, LogEntry, Number, Operation, Refcount, Sink, Stored, UnixMillis, WallClock,
    Writer,
};

pub(crate) const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Add(Refcount),
    Delete,
    Put(Vec<u8>),
}

/// The key-value writes of an operation.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Writes(pub(crate) Vec<(Family, Vec<u8>, Change)>);

impl Writes {
    pub(crate) fn of(operation: &Operation) -> Self {
        let mut writes = Self(Vec::new());
        Writer::new(CLOCK, Number(0), 0).apply(operation, &mut writes);
        writes
    }

    pub(crate) fn of_entry(data: &[u8]) -> Self {
        Self::of(&Operation::ApplyLog {
            partition: 3,
            index: 1,
            data: data.to_vec().into(),
        })
    }
}

impl Sink for Writes {
    fn add(&mut self, family: Family, key: &[u8], refcount: Refcount) {
        self.0.push((family, key.into(), Change::Add(refcount)));
    }

    fn delete(&mut self, family: Family, key: &[u8]) {
        self.0.push((family, key.into(), Change::Delete));
    }

    fn delete_range(&mut self, _: Family, _: &[u8], _: &[u8]) {
        unreachable!("a log entry deletes no range");
    }

    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.0.push((family, key.into(), Change::Put(value.into())));
    }
}

/// A valid entry or snapshot chunk is applied to its last byte and only to replicated families, and reading its records does not panic.
pub(crate) fn entry(input: &[u8]) {
    if LogEntry::next_number(input).is_none() {
        return;
    }
    let mut length = input.len().min(8);
    for (family, key, change) in Writes::of_entry(input).0 {
        assert!(Family::PARTITIONED.contains(&family));
        length += 6 + key.len();
        match change {
            Change::Add(_) => length += 8,
            Change::Delete => {}
            Change::Put(mut value) => {
                length += 4 + value.len();
                repair_checksum(&key, &mut value);
                _ = Stored::decode(family, &key, &value);
            }
        }
    }
    assert_eq!(length, input.len());
}

/// A decoded import item can be encoded and decoded again. It then no longer changes: the first pass rounds times beyond the clock's range.
pub(crate) fn import(input: &[u8]) {
    let round_trip = |item: &ImportItem| {
        let mut bytes = Vec::new();
        item.encode(CLOCK, &mut bytes);
        ImportItem::decode(&mut &bytes[..], CLOCK).expect("an encoded item is valid")
    };
    let mut input = input.to_vec();
    repair_fields(&mut input);
    if let Some(item) = ImportItem::decode(&mut &input[..], CLOCK) {
        let rounded = round_trip(&item);
        assert_eq!(round_trip(&rounded), rounded);
    }
}

/// Repairs the records among the fields of an import item, up to the first incomplete field.
fn repair_fields(item: &mut [u8]) -> Option<()> {
    let (header, mut rest) = item.split_first_chunk_mut::<33>()?;
    let (kind, mut index, mut previous) = (header[16], 0, &[][..]);
    while let Some((length, tail)) = rest.split_first_chunk_mut() {
        let (field, tail) =
            tail.split_at_mut_checked(u64::from_be_bytes(*length).try_into().ok()?)?;
        match (kind, index) {
            (0, 1) | (2 | 3 | 5, 0) => repair_checksum(&[], field),
            (1 | 6, 2) => repair_checksum(previous, field),
            (4, 3..) if index % 2 == 1 => repair_checksum(previous, field),
            _ => {}
        }
        (index, previous, rest) = (index + 1, &*field, tail);
    }
    Some(())
}

fn repair_checksum(key: &[u8], record: &mut [u8]) {
    if let Some(([version, checksum @ ..], content)) = record.split_first_chunk_mut::<5>() {
        *checksum = crc32c::crc32c(&[key, &[*version], content].concat()).to_le_bytes();
    }
}
