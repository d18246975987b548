//! The folder for what the broker keeps.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::Context as _;
use tracing::warn;

/// Makes the folder, so that a wrong path shows at once and not when something is to be kept. Messages and passwords are
/// in it: a new one is for the broker's user only.
pub(crate) fn prepare(path: &str) -> anyhow::Result<()> {
    let mut private = DirBuilder::new();
    let made = private.recursive(true).mode(0o700).create(path);
    made.with_context(|| format!("`node.data_dir`: create the directory {path}"))
}

/// Tells the operator if a folder of his is open to everybody on the machine.
pub(crate) fn look(folder: &str) {
    if is_open(Path::new(folder)) {
        warn!(
            code = "data_dir_open",
            folder, "The data directory is readable by every user of this machine"
        );
    }
}

/// Whether everybody gets there: nobody does whom a folder above does not let through.
fn is_open(folder: &Path) -> bool {
    let lets_through =
        |folder: &Path| fs::metadata(folder).is_ok_and(|it| it.permissions().mode() & 0o001 != 0);
    let whole = folder.canonicalize();
    whole.is_ok_and(|whole| whole.ancestors().all(lets_through))
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;

    use super::*;

    #[test]
    fn a_new_folder_is_for_nobody_else_and_an_old_one_stays_as_it_is() {
        // Not below a folder that is closed, as one of the user's own may be.
        let place = tempfile::tempdir_in("/tmp").unwrap();
        let set = |mode| fs::set_permissions(place.path(), Permissions::from_mode(mode)).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        set(0o755);
        let data = place.path().join("new/data");
        prepare(data.to_str().unwrap()).unwrap();
        assert_eq!(mode(&data), 0o700);
        assert!(!is_open(&data));
        fs::set_permissions(&data, Permissions::from_mode(0o755)).unwrap();
        assert!(!is_open(&data), "the one above is closed");
        prepare(place.path().to_str().unwrap()).unwrap();
        assert_eq!(mode(place.path()), 0o755);
        assert!(is_open(place.path()));
        set(0o750);
        assert!(!is_open(place.path()));
    }
}
