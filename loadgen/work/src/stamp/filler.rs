//! Builds and verifies payloads: a stamp followed by a slice of a pseudorandom table.

use super::{LONG, Series, Stamp, check, parse, read_short, words, write_short};
use crate::mix::mix;

/// Number of possible filler offsets in the table.
const OFFSETS: usize = 1024;

/// Writes and reads payloads.
#[derive(Debug)]
pub struct Filler {
    table: Box<[u8]>,
    /// Precomputed checksums for the most frequent sizes.
    prepared: Vec<Prepared>,
}

/// Precomputed checksums for one payload size.
#[derive(Debug)]
struct Prepared {
    /// Bytes of a payload.
    bytes: usize,
    /// CRC of the filler at each offset.
    sums: Box<[u32]>,
}

impl Filler {
    /// Builds the table for payloads up to `payload_bytes_max`, precomputing checksums for `sizes`.
    ///
    /// All processes of a run must use the same `seed`.
    #[must_use]
    pub fn new(seed: u64, payload_bytes_max: u32, sizes: &[u32]) -> Self {
        let size = (payload_bytes_max as usize + OFFSETS).next_multiple_of(8);
        let words = (0..size as u64 / 8).map(|at| mix(seed ^ mix(at)));
        let table = words.flat_map(u64::to_le_bytes).collect::<Box<[u8]>>();
        let mut sizes = sizes.iter().map(|&size| size as usize).collect::<Vec<_>>();
        sizes.retain(|&size| size > LONG);
        sizes.sort_unstable();
        sizes.dedup();
        let prepared = sizes.into_iter().map(|bytes| {
            let filler = bytes - LONG;
            let sums = (0..OFFSETS).map(|offset| crc32c::crc32c(&table[offset..offset + filler]));
            Prepared {
                bytes,
                sums: sums.collect(),
            }
        });
        let prepared = prepared.collect();
        Self { table, prepared }
    }

    /// Appends a payload of `bytes` with its stamp to `out`.
    ///
    /// # Panics
    ///
    /// If `bytes` is below 16 or above what the filler is for.
    #[inline]
    pub fn append(&self, bytes: u32, stamp: &Stamp, out: &mut Vec<u8>) {
        let bytes = bytes as usize;
        if bytes < LONG {
            self.append_short(bytes, stamp, out);
            return;
        }
        let offset = offset(stamp.stream, stamp.sequence);
        let filler = &self.table[offset..offset + bytes - LONG];
        let mut words = words(stamp);
        words[0] |= u64::from(check(&words, self.sum(bytes, offset, filler)));
        out.extend_from_slice(&super::bytes(&words));
        out.extend_from_slice(filler);
    }

    #[cold]
    fn append_short(&self, bytes: usize, stamp: &Stamp, out: &mut Vec<u8>) {
        let (start, offset) = (out.len(), offset(stamp.stream, stamp.sequence));
        out.extend_from_slice(&self.table[offset..offset + bytes]);
        write_short(&mut out[start..], stamp);
    }

    /// Decodes the stamp of a payload; `None` if the payload is corrupt.
    ///
    /// `run` is the receiver's run id, which the short form does not carry.
    #[must_use]
    #[inline]
    pub fn read(&self, payload: &[u8], run: u32) -> Option<Stamp> {
        let Some((head, filler)) = payload.split_first_chunk::<LONG>() else {
            return read_short(payload, run);
        };
        let (stamp, given) = parse(head);
        let offset = offset(stamp.stream, stamp.sequence);
        let own = self.table.get(offset..offset + filler.len());
        let sum = if own == Some(filler) {
            self.sum(payload.len(), offset, filler)
        } else {
            crc32c::crc32c(filler)
        };
        (check(&words(&stamp), sum) == given).then_some(stamp)
    }

    /// A series with the stream, run and timestamps of `stamp`; `None` if `bytes` is not a
    /// precomputed size.
    #[inline]
    pub(crate) fn series(&self, bytes: usize, stamp: &Stamp) -> Option<Series<'_>> {
        let mut prepared = self.prepared.iter();
        let prepared = prepared.find(|prepared| prepared.bytes == bytes)?;
        Some(Series::new(
            stamp,
            &self.table,
            &prepared.sums,
            bytes - LONG,
        ))
    }

    /// CRC of the filler at a table offset, for a payload of `bytes`.
    #[inline]
    fn sum(&self, bytes: usize, offset: usize, filler: &[u8]) -> u32 {
        let mut prepared = self.prepared.iter();
        match prepared.find(|prepared| prepared.bytes == bytes) {
            Some(prepared) => prepared.sums[offset],
            None => crc32c::crc32c(filler),
        }
    }
}

/// Where the filler of a message begins in the table.
#[inline]
pub(super) const fn offset(stream: u32, sequence: u32) -> usize {
    // Odd factors give adjacent streams and sequence numbers different offsets.
    let mixed = stream.wrapping_mul(0x9e37_79b1) ^ sequence.wrapping_mul(0x85eb_ca6b);
    (mixed >> 20) as usize % OFFSETS
}
