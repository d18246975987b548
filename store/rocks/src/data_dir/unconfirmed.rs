//! The mark of a data directory that is a copy of a broker which may still be running.
//!
//! An archive tells its origin by the random secret that every broker keeps in its data directory.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use crate::checkpoint::sync_folder;

/// The empty file that marks a copy.
pub(super) const UNCONFIRMED: &str = ".unconfirmed";

/// The file with the secret.
pub(crate) const SECRET: &str = "secret";

/// Whether `data_dir` is a copy that no operator has confirmed to be the real broker.
#[must_use]
pub fn is_unconfirmed(data_dir: &Path) -> bool {
    data_dir.join(UNCONFIRMED).exists()
}

/// Durably sets or clears [`is_unconfirmed`].
///
/// # Errors
///
/// If the directory can't be written.
pub fn set_unconfirmed(data_dir: &Path, is_unconfirmed: bool) -> io::Result<()> {
    let path = data_dir.join(UNCONFIRMED);
    if is_unconfirmed {
        File::create(path)?;
    } else if path.exists() {
        fs::remove_file(path)?;
    }
    sync_folder(data_dir)
}

/// Whether an archive with this secret comes from another data directory.
pub(crate) fn is_foreign(data_dir: &Path, secret: Option<&[u8]>) -> bool {
    secret.is_none() || fs::read(data_dir.join(SECRET)).ok().as_deref() != secret
}
