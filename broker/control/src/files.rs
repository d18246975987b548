//! Durable, private files in the data folder.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Writes a file whole or not at all, and for the broker's user only. It is there also if the power goes.
///
/// # Errors
///
/// As the system gives them; a former file is as it was then, unless it was its folder that could not be synced.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let (new, mut file) = beside(path)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    sync_folder(path)
}

/// Opens a new file that is the broker's alone, to be put in the place of the one at `path`: also if one of that name was
/// left behind, and is open to others.
fn beside(path: &Path) -> io::Result<(PathBuf, File)> {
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

/// Has a file keep its name also if the power goes.
pub(crate) fn sync_folder(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => File::open(folder)?.sync_all(),
        _ => Ok(()),
    }
}
