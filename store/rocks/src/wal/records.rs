//! The record format of `RocksDB`'s logs and manifests, read past damage.
//!
//! A file is a sequence of 32 KiB blocks. A record is one or more fragments, none of which crosses a block boundary:
//!
//! ```text
//! masked CRC-32C 4 | payload length 2 | type 1 | log number 4, in recyclable types only | payload
//! ```
//!
//! A recycled log still holds fragments of its previous use after its end; their log number identifies them.

use std::fs::File;
use std::io::{self, Read as _, Write};
use std::path::Path;

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
const RECYCLABLE_HEADER_BYTES: usize = 11;

const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// An intact record.
pub(super) struct Record<'a> {
    pub(super) bytes: &'a [u8],
    /// Where it ends in the file.
    pub(super) end: u64,
    /// Whether unreadable bytes lie between the previous record and this one.
    pub(super) follows_hole: bool,
    /// Whether it was reached from a block boundary by following lengths. Otherwise it was found by searching, and
    /// could be part of a client's payload that imitates a record.
    pub(super) is_anchored: bool,
}

struct Fragment<'a> {
    /// [`FULL`], [`FIRST`], [`MIDDLE`] or [`LAST`].
    kind: u8,
    /// The low 32 bits of the log number, in recyclable types.
    log: Option<u32>,
    checksum: u32,
    /// Everything from the type on, which the checksum covers.
    covered: &'a [u8],
    payload: &'a [u8],
}

impl<'a> Fragment<'a> {
    /// Does not verify the checksum.
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (checksum, rest) = bytes.split_first_chunk()?;
        let (length, typed) = rest.split_first_chunk()?;
        let (kind, log, rest) = match typed.split_first()? {
            (kind @ FULL..=LAST, rest) => (*kind, None, rest),
            (kind @ 5..=8, rest) => {
                let (log, rest) = rest.split_first_chunk()?;
                (kind - LAST, Some(u32::from_le_bytes(*log)), rest)
            }
            _ => return None,
        };
        let payload = rest.get(..usize::from(u16::from_le_bytes(*length)))?;
        Some(Self {
            kind,
            log,
            checksum: u32::from_le_bytes(*checksum),
            covered: &typed[..typed.len() - rest.len() + payload.len()],
            payload,
        })
    }

    fn is_intact(&self) -> bool {
        mask(crc32c::crc32c(self.covered)) == self.checksum
    }
}

/// The masked form in which `RocksDB` stores a CRC.
const fn mask(checksum: u32) -> u32 {
    checksum.rotate_right(15).wrapping_add(0xa282_ead8)
}

type Visit<'v> = dyn FnMut(Record<'_>) -> io::Result<()> + 'v;

/// Passes every intact record of the file with this log number to `visit`. Memory: one record and one block.
pub(super) fn read(path: &Path, number: u64, visit: &mut Visit<'_>) -> io::Result<()> {
    let file = File::open(path)?;
    let mut reader = Reader {
        number,
        ..Reader::default()
    };
    let (mut block, mut offset) = (Vec::with_capacity(BLOCK_BYTES), 0);
    loop {
        block.clear();
        (&file).take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
        reader.block(&block, offset, visit)?;
        if block.len() < BLOCK_BYTES {
            return Ok(());
        }
        offset += BLOCK_BYTES as u64;
    }
}

#[derive(Default)]
struct Reader {
    number: u64,
    is_recyclable: bool,
    follows_hole: bool,
    /// If a record has begun, whether it is anchored.
    begun: Option<bool>,
    record: Vec<u8>,
}

impl Reader {
    fn block(&mut self, block: &[u8], offset: u64, visit: &mut Visit<'_>) -> io::Result<()> {
        let (mut at, mut is_anchored) = (0, true);
        // Less room than a header is padding.
        while block.len() - at >= self.header_bytes() {
            if let Some(fragment) = self.own_fragment(block, at) {
                self.is_recyclable |= fragment.log.is_some();
                at += self.header_bytes() + fragment.payload.len();
                self.assemble(&fragment, is_anchored, offset + at as u64, visit)?;
                continue;
            }
            (self.follows_hole, self.begun) = (true, None);
            if at == 0
                && Fragment::parse(block).is_some_and(|it| it.log.is_some() && it.is_intact())
            {
                // The whole block is stale data from before the file was recycled.
                self.is_recyclable = true;
                break;
            }
            let length = usize::from(u16::from_le_bytes([block[at + 4], block[at + 5]]));
            let declared =
                [HEADER_BYTES, RECYCLABLE_HEADER_BYTES].map(|header| at + header + length);
            let is_fragment = |at: &usize| self.own_fragment(block, *at).is_some();
            if let Some(next) = declared.into_iter().find(is_fragment) {
                at = next;
            } else if let Some(next) = (at + 1..block.len()).find(is_fragment) {
                (at, is_anchored) = (next, false);
            } else {
                break;
            }
        }
        Ok(())
    }

    const fn header_bytes(&self) -> usize {
        if self.is_recyclable {
            RECYCLABLE_HEADER_BYTES
        } else {
            HEADER_BYTES
        }
    }

    /// The intact fragment at `at`, unless it is left over from before the file was recycled.
    fn own_fragment<'a>(&self, block: &'a [u8], at: usize) -> Option<Fragment<'a>> {
        let fragment = Fragment::parse(block.get(at..)?)?;
        let is_own = match fragment.log {
            Some(log) => u64::from(log) == self.number & u64::from(u32::MAX),
            None => !self.is_recyclable,
        };
        (is_own && fragment.is_intact()).then_some(fragment)
    }

    fn assemble(
        &mut self,
        fragment: &Fragment<'_>,
        is_anchored: bool,
        end: u64,
        visit: &mut Visit<'_>,
    ) -> io::Result<()> {
        if matches!(fragment.kind, FULL | FIRST) {
            self.record.clear();
            self.begun = Some(is_anchored);
        }
        let Some(is_anchored) = self.begun else {
            self.follows_hole = true;
            return Ok(());
        };
        self.record.extend_from_slice(fragment.payload);
        if matches!(fragment.kind, FIRST | MIDDLE) {
            return Ok(());
        }
        self.begun = None;
        visit(Record {
            bytes: &self.record,
            end,
            follows_hole: core::mem::take(&mut self.follows_hole),
            is_anchored,
        })
    }
}

/// Writes records into a new file, without log numbers.
pub(super) struct Writer<W> {
    to: W,
    /// Bytes left in the current block.
    left: usize,
}

impl<W: Write> Writer<W> {
    pub(super) const fn new(to: W) -> Self {
        let left = BLOCK_BYTES;
        Self { to, left }
    }

    pub(super) fn append(&mut self, mut record: &[u8]) -> io::Result<()> {
        let mut is_first = true;
        loop {
            if self.left < HEADER_BYTES {
                self.to.write_all(&[0; HEADER_BYTES][..self.left])?;
                self.left = BLOCK_BYTES;
            }
            let (payload, rest) = record.split_at(record.len().min(self.left - HEADER_BYTES));
            let kind = match (is_first, rest.is_empty()) {
                (true, true) => FULL,
                (true, false) => FIRST,
                (false, false) => MIDDLE,
                (false, true) => LAST,
            };
            let checksum = mask(crc32c::crc32c_append(crc32c::crc32c(&[kind]), payload));
            let length = u16::try_from(payload.len()).expect("a fragment fits into a block");
            for part in [
                &checksum.to_le_bytes()[..],
                &length.to_le_bytes(),
                &[kind],
                payload,
            ] {
                self.to.write_all(part)?;
            }
            self.left -= HEADER_BYTES + payload.len();
            if rest.is_empty() {
                return Ok(());
            }
            (record, is_first) = (rest, false);
        }
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.to.flush()
    }
}
