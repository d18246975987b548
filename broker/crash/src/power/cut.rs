//! Removes unsynced data from a directory.

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::Path;

use super::disk_state::{DiskState, Item, is_log};
use crate::rng::Rng;

/// The amount of data lost.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DataLoss {
    /// Bytes of the store's log that were written, and are gone or garbage.
    pub(crate) log_bytes: u64,
    /// The same for all files.
    pub(crate) bytes: u64,
    /// Directory entries that were removed or reverted.
    pub(crate) names: u64,
}

/// What happens to the unsynced tail of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tail {
    /// It is lost.
    Gone,
    /// A prefix survives.
    Partial,
    /// A prefix survives, followed by garbage.
    Garbage,
}

/// Applies a power loss to the directory.
///
/// # Errors
///
/// A file holds more than its recording says: it was written in a way that is not recorded.
pub(crate) fn cut(disk_state: &DiskState, rng: &mut Rng) -> Result<DataLoss, String> {
    let tail = *rng.pick(&[Tail::Gone, Tail::Gone, Tail::Partial, Tail::Garbage]);
    // File systems with a journal keep names that were never synced, in most cases.
    let loses_entries = rng.once_in(2);
    let mut cut = DataLoss::default();
    for (path, item) in &disk_state.items {
        let done = check(path, item).and_then(|()| {
            if loses_entries && !item.is_entry_durable {
                cut.names += 1;
                revert_entry(path, item)?;
            }
            truncate(path, item, tail, rng, &mut cut)
        });
        done.map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(cut)
}

fn length(path: &Path) -> io::Result<Option<u64>> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => Ok(Some(metadata.len())),
        Ok(_) => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Fails if a file is longer than its recorded writes explain.
fn check(path: &Path, item: &Item) -> io::Result<()> {
    match length(path)? {
        Some(length) if length > item.written && !item.is_torn => {
            let text = format!("has {length} bytes, {} were recorded", item.written);
            Err(io::Error::other(text))
        }
        _ => Ok(()),
    }
}

/// Reverts an unsynced rename or creation.
fn revert_entry(path: &Path, item: &Item) -> io::Result<()> {
    match &item.former {
        _ if !path.exists() => Ok(()),
        Some(former) => fs::rename(path, former),
        None if item.is_folder => fs::remove_dir_all(path),
        None => fs::remove_file(path),
    }
}

fn truncate(
    path: &Path,
    item: &Item,
    tail: Tail,
    rng: &mut Rng,
    cut: &mut DataLoss,
) -> io::Result<()> {
    let path = if path.exists() {
        Some(path)
    } else {
        item.former.as_deref()
    };
    let Some(path) = path else { return Ok(()) };
    let Some(length) = length(path)?.filter(|length| *length > item.synced) else {
        return Ok(());
    };
    let kept = match tail {
        Tail::Gone => item.synced,
        Tail::Partial | Tail::Garbage => rng.within(item.synced, length),
    };
    let file = File::options().write(true).open(path)?;
    file.set_len(kept)?;
    if tail == Tail::Garbage && !is_manifest(path) {
        garble(file, kept, length - kept, rng)?;
    }
    cut.bytes += length - kept;
    if is_log(path) {
        cut.log_bytes += length - kept;
    }
    Ok(())
}

/// The store tolerates a truncated manifest, but not trailing garbage. File systems that update the
/// size after the data leave none: ext4 by default, XFS and Btrfs.
fn is_manifest(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with("MANIFEST-"))
}

fn garble(mut file: File, from: u64, bytes: u64, rng: &mut Rng) -> io::Result<()> {
    file.seek(SeekFrom::Start(from))?;
    // Blocks that were allocated and not written read as zeros on many file systems.
    let zeros = rng.once_in(2);
    let mut draw = || {
        if zeros {
            0
        } else {
            rng.draw().to_le_bytes()[0]
        }
    };
    let garbage: Vec<u8> = (0..bytes).map(|_| draw()).collect();
    file.write_all(&garbage)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::lines;

    /// Cuts a directory with one 10-byte file. If `synced`, its name and first 4 bytes are durable.
    fn cut_one(
        seed: u64,
        recorded: u64,
        synced: bool,
    ) -> (Result<DataLoss, String>, Option<Vec<u8>>) {
        let folder = tempfile::tempdir().expect("a temporary directory can be created");
        let mut disk_state = DiskState::of(folder.path()).expect("it can be read");
        let path = folder.path().join("1.log");
        fs::write(&path, b"0123456789").expect("it can be written");
        let (name, parent) = (path.display(), folder.path().display());
        let syncs = format!("1 fsync(3<{name}>) = 0\n1 fsync(4<{parent}>) = 0\n");
        let recording = format!(
            "1 openat(AT_FDCWD</>, \"{name}\", O_CREAT, 0644) = 3<{name}>\n\
             1 write(3<{name}>, \"\"..., 4) = 4\n\
             {}1 write(3<{name}>, \"\"..., {1}) = {1}\n",
            if synced { &syncs } else { "" },
            recorded - 4
        );
        disk_state
            .replay(&lines(&recording))
            .expect("the recording replays");
        let cut = cut(&disk_state, &mut Rng::new(seed));
        (cut, fs::read(&path).ok())
    }

    #[test]
    fn synced_bytes_survive_and_the_tail_varies() {
        let (mut lengths, mut garbled) = (Vec::new(), 0);
        for seed in 0..50 {
            let (cut, bytes) = cut_one(seed, 10, true);
            let (cut, bytes) = (
                cut.expect("it can be cut"),
                bytes.expect("its name is durable"),
            );
            assert!(bytes.starts_with(b"0123"), "seed {seed}: {bytes:?}");
            garbled += usize::from(!b"0123456789".starts_with(&bytes));
            assert!(cut.log_bytes <= 6);
            lengths.push(bytes.len());
        }
        assert!(lengths.contains(&4) && garbled > 5, "{lengths:?}");
        assert!(
            lengths.iter().any(|length| (5..10).contains(length)),
            "{lengths:?}"
        );
    }

    #[test]
    fn an_unsynced_directory_entry_is_sometimes_lost() {
        let there = (0..20)
            .filter(|seed| cut_one(*seed, 10, false).1.is_some())
            .count();
        assert!((1..20).contains(&there), "{there}");
    }

    #[test]
    fn unrecorded_bytes_are_an_error() {
        let (cut, _) = cut_one(1, 9, true);
        assert!(cut.is_err_and(|error| error.contains("has 10 bytes, 9 were recorded")));
    }
}
