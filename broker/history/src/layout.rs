//! The file format: a header page that names the series, then rows at fixed offsets.

use crate::rings::{Position, RINGS, Row};
use crate::series::{COUNT, Sample};

/// Size of the header: zero-padded text followed by a checksum.
pub(crate) const HEADER_BYTES: usize = 4096;

/// The header's first line, with the format version.
const FORMAT: &str = "skein history 1";

/// Bytes of a checksum.
const CHECKSUM_BYTES: usize = 4;

/// Size of a row and its checksum, padded to a multiple of eight.
pub(crate) const ROW_BYTES: usize = row_bytes(COUNT);

pub(crate) type RowBytes = [u8; ROW_BYTES];

const _: () = assert!(COUNT < 100, "their names fit into the header");

const fn row_bytes(series: usize) -> usize {
    (series + 2) * 8
}

/// Bytes of the whole file.
pub(crate) fn file_bytes() -> u64 {
    let rows: usize = RINGS.iter().map(|(_, slots)| slots).sum();
    (HEADER_BYTES + rows * ROW_BYTES) as u64
}

/// The file offset of a row.
pub(crate) fn offset(position: Position) -> u64 {
    let before: usize = RINGS[..position.ring].iter().map(|(_, slots)| slots).sum();
    (HEADER_BYTES + (before + position.slot) * ROW_BYTES) as u64
}

/// The line of the header that says which rings there are.
fn rings_line() -> String {
    let rings = RINGS.map(|(step_s, slots)| format!(" {slots}x{step_s}s"));
    format!("rings{}", rings.concat())
}

pub(crate) fn header() -> Vec<u8> {
    let names: Vec<_> = Sample::SERIES.iter().map(|(name, _)| *name).collect();
    let series = names.join(" ");
    let mut bytes = format!("{FORMAT}\n{}\nseries {series}\n", rings_line()).into_bytes();
    bytes.resize(HEADER_BYTES - CHECKSUM_BYTES, 0);
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend(checksum.to_le_bytes());
    bytes
}

pub(crate) fn encode(row: &Row) -> RowBytes {
    let mut bytes = [0; ROW_BYTES];
    for (position, value) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(row) {
        position.copy_from_slice(&value.to_le_bytes());
    }
    let (content, checksum) = bytes.split_at_mut(ROW_BYTES - 8);
    checksum[..CHECKSUM_BYTES].copy_from_slice(&crc32c::crc32c(content).to_le_bytes());
    bytes
}

/// Decodes rows, including those of versions with different series.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reader {
    /// The file's column for each current series.
    columns: [Option<usize>; COUNT],
    row_bytes: usize,
}

/// A decoded slot of the file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Read {
    Damaged,
    Empty,
    Row(Row),
}

impl Reader {
    /// Reads a header; none if it is damaged or belongs to another kind of file.
    pub(crate) fn of(header: &[u8]) -> Option<Self> {
        let (text, checksum) = header.split_last_chunk::<CHECKSUM_BYTES>()?;
        if header.len() != HEADER_BYTES || crc32c::crc32c(text) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let mut lines = core::str::from_utf8(text).ok()?.lines();
        if lines.next()? != FORMAT || lines.next()? != rings_line() {
            return None;
        }
        let names: Vec<_> = lines.next()?.strip_prefix("series ")?.split(' ').collect();
        let column = |index: usize| {
            let (name, _) = Sample::SERIES[index];
            // Column 0 is the timestamp.
            Some(names.iter().position(|known| *known == name)? + 1)
        };
        Some(Self {
            columns: core::array::from_fn(column),
            row_bytes: row_bytes(names.len()),
        })
    }

    /// Whether the file has the current layout, so that it can be updated in place.
    pub(crate) fn is_current(&self) -> bool {
        let is_own = |(index, column): (usize, &Option<usize>)| *column == Some(index + 1);
        self.row_bytes == ROW_BYTES && self.columns.iter().enumerate().all(is_own)
    }

    /// Decodes the rows that follow the header.
    pub(crate) fn rows<'a>(&'a self, rows: &'a [u8]) -> impl Iterator<Item = Read> + 'a {
        rows.chunks(self.row_bytes).map(|bytes| self.row(bytes))
    }

    fn row(&self, bytes: &[u8]) -> Read {
        if bytes.iter().all(|byte| *byte == 0) {
            return Read::Empty;
        }
        let content = &bytes[..bytes.len().saturating_sub(8)];
        let checksum = bytes.get(content.len()..).and_then(<[u8]>::first_chunk);
        let is_valid = |checksum| crc32c::crc32c(content) == u32::from_le_bytes(checksum);
        if bytes.len() != self.row_bytes || !checksum.copied().is_some_and(is_valid) {
            return Read::Damaged;
        }
        let (numbers, _) = content.as_chunks::<8>();
        let number = |at: usize| {
            numbers
                .get(at)
                .map_or(0, |bytes| u64::from_le_bytes(*bytes))
        };
        let mut row = Row::default();
        row[0] = number(0);
        for (value, column) in row[1..].iter_mut().zip(&self.columns) {
            *value = column.map_or(0, number);
        }
        Read::Row(row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> Row {
        core::array::from_fn(|index| index as u64 + 7)
    }

    #[test]
    fn a_row_is_read_as_it_was_written() {
        let reader = Reader::of(&header()).expect("it is ours");
        assert!(reader.is_current());
        let mut bytes = encode(&row()).to_vec();
        bytes.extend([0; ROW_BYTES]);
        bytes.extend(&encode(&row())[..ROW_BYTES - 1]);
        let read: Vec<_> = reader.rows(&bytes).collect();
        assert_eq!(read, [Read::Row(row()), Read::Empty, Read::Damaged]);
    }

    #[test]
    fn any_flipped_bit_is_detected() {
        let reader = Reader::of(&header()).expect("it is ours");
        for bit in 0..(ROW_BYTES - 4) * 8 {
            let mut bytes = encode(&row());
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(reader.row(&bytes), Read::Damaged, "{bit}");
        }
        for bit in 0..HEADER_BYTES * 8 {
            let mut bytes = header();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Reader::of(&bytes), None, "{bit}");
        }
    }

    #[test]
    fn series_are_found_by_name_in_files_of_other_versions() {
        let text = format!("{FORMAT}\n{}\nseries sent gone received\n", rings_line());
        let mut old = text.into_bytes();
        old.resize(HEADER_BYTES - CHECKSUM_BYTES, 0);
        old.extend(crc32c::crc32c(&old).to_le_bytes());
        let reader = Reader::of(&old).expect("it is one of ours");
        assert!(!reader.is_current());
        let mut bytes: Vec<u8> = [600_u64, 1, 2, 3]
            .iter()
            .flat_map(|it| it.to_le_bytes())
            .collect();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes.extend([0; 4]);
        let Read::Row([start_s, values @ ..]) = reader.row(&bytes) else {
            unreachable!("the row is whole")
        };
        let expected = Sample {
            received: 3,
            sent: 1,
            ..Sample::default()
        };
        assert_eq!((start_s, Sample::of(values)), (600, expected));
    }
}
