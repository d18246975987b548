//! Makes tables with damaged data blocks readable, in a folder of links that leaves the originals unchanged.
//!
//! `RocksDB` can crash on a block that it parses without verifying its checksum. So each damaged block is validated
//! here, in a copy of its table. A well-formed one is kept, because every record has a checksum of its own. Any other
//! is emptied. Both get a new block checksum.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::ops::{Bound, ControlFlow};
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::{Path, PathBuf};

use store_model::{Family, Source as _};

use crate::limits::DAMAGED_BLOCKS_MAX;
use crate::view::View;
use crate::{Database, OpenError, Options, ReadError};

/// Bytes after a block: its compression type and its checksum.
const TRAILER_BYTES: usize = 5;

/// Bytes at the end of a key in a table: its type and its sequence number.
const KEY_SUFFIX_BYTES: usize = 8;

/// The damaged blocks, each given by its table and offset.
#[derive(Debug, Default)]
pub(crate) struct DamagedBlocks {
    pub(crate) found: BTreeSet<(PathBuf, u64)>,
    /// Those whose records are lost.
    pub(crate) emptied: BTreeSet<(PathBuf, u64)>,
}

impl DamagedBlocks {
    /// A sentence about the damage, if there is any.
    pub(crate) fn describe(&self) -> Option<String> {
        let (found, emptied) = (self.found.len(), self.emptied.len());
        (found > 0)
            .then(|| format!("damaged table blocks: {found}, of which unreadable: {emptied}"))
    }

    /// Fills the new folder `links` with the tables and the manifest of `records`, and salvages the damaged blocks.
    /// Fails with [`OpenError::Damaged`] for any other damage.
    pub(crate) fn salvage(
        &mut self,
        records: &Path,
        links: &Path,
        options: Options,
    ) -> Result<(), OpenError> {
        link(records, links, |name| {
            has_extension(name, "sst") || is_manifest(name)
        })?;
        let open = || Database::open_records_to_read(records, links, options, None);
        let (mut database, mut patches) = (open()?, 0);
        for family in Family::ALL {
            let mut cursor = Vec::new();
            loop {
                let is_from_start = cursor.is_empty();
                match scan(&database, family, &mut cursor) {
                    Ok(()) if is_from_start => break,
                    // A damaged key may have moved the cursor past other damage.
                    Ok(()) => cursor.clear(),
                    Err(error) => {
                        let (folder, reason) = (records.into(), error.to_string());
                        patches += 1;
                        // An emptied block takes two: for its content, and for its checksum.
                        let block = Mismatch::parse(&reason, links)
                            .filter(|_| patches <= 2 * DAMAGED_BLOCKS_MAX);
                        match block.map(|block| self.patch(&block)) {
                            Some(Ok(())) => database = open()?,
                            Some(Err(error)) if !is_unreadable(&error) => {
                                return Err(OpenError::Folder { folder, error });
                            }
                            _ => return Err(OpenError::Damaged { folder, reason }),
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Makes a block well-formed or, if it is, corrects its checksum.
    fn patch(&mut self, block: &Mismatch) -> io::Result<()> {
        if block.table.is_symlink() {
            let copy = block.table.with_extension("new");
            fs::copy(&block.table, &copy)?;
            fs::rename(copy, &block.table)?;
        }
        let file = File::options().read(true).write(true).open(&block.table)?;
        let mut found = vec![0; block.size + TRAILER_BYTES];
        file.read_exact_at(&mut found, block.offset)?;
        let (mut patched, place) = (found.clone(), (block.table.clone(), block.offset));
        if validate(&found[..block.size]).is_none() {
            // A block without restart points has no entries.
            patched[..block.size].fill(0);
            self.emptied.insert(place.clone());
        }
        self.found.insert(place);
        // No table is compressed.
        patched[block.size] = 0;
        if patched == found
            && let Some(checksum) = patched.last_chunk_mut()
        {
            let corrected = u32::from_le_bytes(*checksum).wrapping_add(block.difference);
            *checksum = corrected.to_le_bytes();
        }
        file.write_all_at(&patched, block.offset)
    }
}

/// Whether the table is at fault, and not the place for its copy.
fn is_unreadable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof || error.raw_os_error() == Some(nix::libc::EIO)
}

/// Reads a family from `cursor` on, and leaves the last key there.
pub(crate) fn scan(
    database: &Database,
    family: Family,
    cursor: &mut Vec<u8>,
) -> Result<(), ReadError> {
    let start = cursor.clone();
    View::of(database).walk(family, &[], Bound::Included(&start), &mut |key, _| {
        key.clone_into(cursor);
        ControlFlow::Continue(())
    })
}

/// Creates links in `links` to the selected files of `records`.
pub(crate) fn link(
    records: &Path,
    links: &Path,
    is_selected: impl Fn(&Path) -> bool,
) -> Result<(), OpenError> {
    let create = || -> io::Result<()> {
        fs::create_dir_all(links)?;
        for entry in fs::read_dir(records.canonicalize()?)? {
            let entry = entry?;
            if is_selected(entry.file_name().as_ref()) {
                symlink(entry.path(), links.join(entry.file_name()))?;
            }
        }
        Ok(())
    };
    create().map_err(|error| OpenError::Folder {
        folder: links.into(),
        error,
    })
}

pub(crate) fn has_extension(name: &Path, extension: &str) -> bool {
    name.extension().is_some_and(|it| it == extension)
}

pub(crate) fn is_manifest(name: &Path) -> bool {
    let name = name.as_os_str().as_encoded_bytes();
    name == b"CURRENT" || name.starts_with(b"MANIFEST-")
}

/// A data block whose checksum does not match.
struct Mismatch {
    table: PathBuf,
    offset: u64,
    size: usize,
    /// The computed checksum minus the stored one.
    difference: u32,
}

impl Mismatch {
    /// Reads the text of an error, which is all that the C API exposes.
    fn parse(text: &str, links: &Path) -> Option<Self> {
        let (_, text) = text.split_once("block checksum mismatch: stored")?;
        let (stored, text) = text.split_once(" = ")?.1.split_once(", computed = ")?;
        let (computed, text) = text.split_once(',')?;
        let (text, size) = text
            .split_once(", block_type = Data")?
            .0
            .rsplit_once(" size ")?;
        let (path, offset) = text.rsplit_once(" offset ")?;
        Some(Self {
            table: links.join(Path::new(path).file_name()?),
            offset: offset.parse().ok()?,
            size: size.parse().ok()?,
            difference: u32::wrapping_sub(computed.parse().ok()?, stored.parse().ok()?),
        })
    }
}

/// `None` unless a data block is well-formed: entries with prefix-compressed keys, then the offsets of some entries with
/// whole keys (the restart points), then the number of those.
fn validate(block: &[u8]) -> Option<()> {
    let (rest, count) = block.split_last_chunk()?;
    let restart_bytes = usize::try_from(u32::from_le_bytes(*count))
        .ok()?
        .checked_mul(4)?;
    let (entries, restarts) = rest.split_at_checked(rest.len().checked_sub(restart_bytes)?)?;
    let (mut restarts, _) = restarts.as_chunks::<4>();
    (*restarts.first()? == [0; 4]).then_some(())?;
    let (mut rest, mut key) = (entries, Vec::new());
    while !rest.is_empty() {
        let offset = u32::try_from(entries.len() - rest.len()).ok()?;
        if restarts.first() == Some(&offset.to_le_bytes()) {
            restarts = &restarts[1..];
            key.clear();
        }
        let (shared, unshared, value) =
            (varint(&mut rest)?, varint(&mut rest)?, varint(&mut rest)?);
        key = [key.get(..shared)?, rest.split_off(..unshared)?].concat();
        rest.split_off(..value)?;
        // A deletion, a value, a merge operand or a single delete.
        matches!(key[key.len().checked_sub(KEY_SUFFIX_BYTES)?], 0..=2 | 7).then_some(())?;
    }
    restarts.is_empty().then_some(())
}

/// Takes a variable-length integer of up to 32 bits.
pub(crate) fn varint(bytes: &mut &[u8]) -> Option<usize> {
    let length = bytes.iter().take(5).position(|byte| *byte < 0x80)? + 1;
    let digits = bytes.split_off(..length)?.iter().rev();
    Some(digits.fold(0, |number, byte| number << 7 | usize::from(byte & 0x7f)))
}
