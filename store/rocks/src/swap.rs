//! Atomic replacement and removal of directories.

use std::fs::{self, DirBuilder};
use std::hash::{BuildHasher as _, RandomState};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{env, io};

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

/// A private directory that is removed when this is dropped.
pub(crate) struct TemporaryFolder(pub(crate) PathBuf);

impl TemporaryFolder {
    pub(crate) fn create() -> io::Result<Self> {
        let path = env::temp_dir().join(format!("skein-{:016x}", RandomState::new().hash_one(0)));
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }
}

impl Drop for TemporaryFolder {
    fn drop(&mut self) {
        _ = clear(&self.0);
    }
}
