//! Atomic replacement of the database directory.

use std::fs;
use std::io;
use std::path::Path;

use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};

/// Atomically exchanges the directories `new` and `old`, or just renames `new` if the store `is_new`.
pub(crate) fn swap_in(new: &Path, old: &Path, is_new: bool) -> io::Result<()> {
    if is_new {
        // This also replaces an empty directory.
        return fs::rename(new, old);
    }
    // The store must exist at all times, or a restart would create an empty one.
    let swapped = renameat2(AT_FDCWD, new, AT_FDCWD, old, RenameFlags::RENAME_EXCHANGE);
    Ok(swapped?)
}

/// Removes a directory recursively, if it exists.
pub(crate) fn clear(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
