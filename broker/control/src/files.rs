//! Durable, private files in the data folder.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// The size up to which a file of settings is rewritten at each change. Larger: the change is appended.
pub const REWRITTEN_BYTES_MAX: u64 = 8 << 10;

/// Writes a file atomically and durably, with access for the owner only.
///
/// # Errors
///
/// Any I/O error. An existing file is then unchanged, unless only the sync of its directory failed.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let (new, mut file) = create_temporary(path)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    sync_folder(path)
}

/// Appends to an existing file durably. A crash can leave any part of `content`.
///
/// # Errors
///
/// If others have access to the file, or any I/O error. The file is then cut back to its former length, if possible.
pub fn append_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().append(true).open(path)?;
    let before = file.metadata()?;
    if before.mode() & 0o077 != 0 {
        return Err(io::Error::other("others have access to the file"));
    }
    let appended = file.write_all(content).and_then(|()| file.sync_data());
    // The first error is the one to report.
    appended.inspect_err(|_| _ = file.set_len(before.len()))
}

/// Creates an owner-only temporary file next to `path`. A stale one is removed first, because it may have wider permissions.
fn create_temporary(path: &Path) -> io::Result<(PathBuf, File)> {
    let new = path.with_extension("new");
    if let Err(error) = fs::remove_file(&new)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    let mut options = OpenOptions::new();
    let options = options.append(true).create_new(true).mode(0o600);
    let file = options.open(&new)?;
    Ok((new, file))
}

/// Syncs the parent directory of `path`, which makes the file's name durable.
pub(crate) fn sync_folder(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => File::open(folder)?.sync_all(),
        _ => Ok(()),
    }
}
