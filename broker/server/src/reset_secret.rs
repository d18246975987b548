//! The QUIC stateless reset secret. It is persisted, so that a restarted broker can reset old
//! connections.

use std::fs;
use std::io;
use std::path::Path;

use anyhow::Context as _;
use broker_control::{random_bytes, write_private};
use shard_runtime::ResetSecret;

/// Its name in the data folder.
const FILE: &str = "quic.reset";

/// Loads the secret, or generates one if the file is missing or damaged.
///
/// # Errors
///
/// If the folder can't be read or written to.
pub(crate) fn reset_secret(data_dir: &Path) -> anyhow::Result<ResetSecret> {
    let path = data_dir.join(FILE);
    match fs::read(&path).map(<[u8; 32]>::try_from) {
        Ok(Ok(secret)) => return Ok(ResetSecret(secret)),
        // Replace a damaged file. Old connections then time out instead of being reset.
        Ok(Err(_)) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
    }
    let secret = random_bytes()?;
    write_private(&path, &secret).with_context(|| format!("write {}", path.display()))?;
    Ok(ResetSecret(secret))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn the_secret_stays_the_same_until_its_file_is_damaged() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let first = reset_secret(folder.path()).expect("the folder is there");
        assert_eq!(reset_secret(folder.path()).ok(), Some(first));
        let file = folder.path().join(FILE);
        let mode = fs::metadata(&file).expect("it was written").permissions();
        assert_eq!(mode.mode() & 0o777, 0o600);
        fs::write(&file, b"half").expect("the write succeeds");
        let second = reset_secret(folder.path()).expect("the folder is there");
        assert_ne!(second, first);
        assert_eq!(reset_secret(folder.path()).ok(), Some(second));
    }

    #[test]
    fn a_folder_that_is_not_there_is_an_error_that_names_the_file() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let error = reset_secret(&folder.path().join("nowhere")).expect_err("no folder");
        assert!(
            format!("{error:#}").contains("nowhere/quic.reset"),
            "{error:#}"
        );
    }
}
