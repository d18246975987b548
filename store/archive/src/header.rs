//! The archive header.

use store_model::{Family, Number};
use wire_message::Seed;

use crate::ArchiveError;

/// The latest version of archives, which has streams. This program reads it and all earlier ones.
pub const ARCHIVE: u32 = 4;

/// The version that adds action buffers.
pub(crate) const WITH_BUFFERS: u32 = 3;

/// The version that adds attachments. An archive has the lowest version that can hold it, for older programs.
pub(crate) const WITH_ATTACHMENTS: u32 = 2;

/// The version of archives that hold only the records of the store.
pub(crate) const RECORDS_ONLY: u32 = 1;

/// The first bytes of every archive.
const MAGIC: [u8; 8] = *b"SKEINARC";

/// Size of the header, including its checksum.
pub const HEADER_BYTES: usize = 36;

/// The families in an archive, in order: all except the store's bookkeeping.
pub const FAMILIES: [Family; 9] = [
    Family::Sessions,
    Family::Queue,
    Family::Bodies,
    Family::Flight,
    Family::Receipts,
    Family::Retained,
    Family::Delayed,
    Family::Buffers,
    Family::Streams,
];

/// The families of an archive of this version.
pub(crate) fn families(version: u32) -> impl Iterator<Item = Family> {
    let has = move |family: &Family| {
        (*family != Family::Buffers || version >= WITH_BUFFERS)
            && (*family != Family::Streams || version > WITH_BUFFERS)
    };
    FAMILIES.into_iter().filter(has)
}

/// The metadata of the exported store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Exclusive upper bound of all numbers in the archive.
    pub next: Number,
    /// The store's hash seed.
    pub seed: Seed,
}

impl Header {
    /// Encodes the header.
    pub(crate) fn to_bytes(self, version: u32) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        // Without action buffers, the records are those of store format 1. No archive holds the logs of format 3.
        let format: u32 = if version > WITH_ATTACHMENTS { 2 } else { 1 };
        let parts = MAGIC
            .into_iter()
            .chain(version.to_be_bytes())
            .chain(format.to_be_bytes())
            .chain(self.seed.0.to_be_bytes())
            .chain(self.next.0.to_be_bytes());
        bytes
            .iter_mut()
            .zip(parts)
            .for_each(|(to, byte)| *to = byte);
        let checksum = checksum(0, &bytes);
        if let Some(end) = bytes.last_chunk_mut::<4>() {
            *end = checksum.to_be_bytes();
        }
        bytes
    }

    /// Decodes the header, the archive version and the checksum.
    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<(Self, u32, u32), ArchiveError> {
        let (magic, rest) = take::<8>(bytes)?;
        if magic.starts_with(&[0x1f, 0x8b]) {
            return Err(ArchiveError::Gzip);
        }
        if magic != MAGIC {
            return Err(ArchiveError::Magic);
        }
        let (version, rest) = take::<4>(rest)?;
        let version = u32::from_be_bytes(version);
        if !(RECORDS_ONLY..=ARCHIVE).contains(&version) {
            return Err(ArchiveError::Version { version });
        }
        let (format, rest) = take::<4>(rest)?;
        let (seed, rest) = take::<8>(rest)?;
        let (next, rest) = take::<8>(rest)?;
        let (stored, _) = take::<4>(rest)?;
        let checksum = checksum(0, bytes);
        if stored != checksum.to_be_bytes() {
            return Err(ArchiveError::Checksum { frame: 0 });
        }
        store_model::check_format(&format)?;
        let header = Self {
            next: Number(u64::from_be_bytes(next)),
            seed: Seed(u64::from_be_bytes(seed)),
        };
        Ok((header, version, checksum))
    }
}

/// Extends the checksum `before` over `bytes`, excluding their four-byte checksum field.
pub(crate) fn checksum(before: u32, bytes: &[u8]) -> u32 {
    let (content, _) = bytes.split_at(bytes.len().saturating_sub(4));
    crc32c::crc32c_append(before, content)
}

/// Takes `N` bytes off the front.
pub(crate) fn take<const N: usize>(bytes: &[u8]) -> Result<([u8; N], &[u8]), ArchiveError> {
    let (first, rest) = bytes
        .split_first_chunk::<N>()
        .ok_or(ArchiveError::Truncated)?;
    Ok((*first, rest))
}
