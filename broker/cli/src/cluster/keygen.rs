//! `skein cluster keygen FILE`.

use std::io::{self, Write as _};
use std::path::Path;

use cluster_link::KeyFile;

use crate::private::new_file;

/// Writes a new cluster key to a file that only its owner can read.
pub(super) fn keygen(path: &Path, random: &[u8; 40]) -> Result<String, String> {
    let failed = |error: io::Error| format!("create {}: {error}", path.display());
    let mut file = new_file(path).map_err(failed)?;
    let written = file.write_all(KeyFile::write(random).as_bytes());
    written.and_then(|()| file.sync_all()).map_err(failed)?;
    Ok(format!(
        "{}: copy it to every node, and set `cluster.key_file` to its path\n",
        path.display()
    ))
}
