//! Checkpoints: named copies of the running store.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, TryLockError};

/// Maximum length of the name of a checkpoint or archive.
pub(crate) const NAME_BYTES_MAX: usize = 64;

/// The working directory for a checkpoint in progress. It is not a valid checkpoint name.
const UNFINISHED: &str = ".unfinished";

/// The directory of checkpoints. API callers can create them, so they choose only a name, and the number is limited.
#[derive(Debug)]
pub struct Checkpoints {
    folder: PathBuf,
    max: usize,
    /// Held while a checkpoint is created.
    create_lock: Mutex<()>,
}

/// A checkpoint, which can be used as a data directory.
#[derive(Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The absolute path.
    pub path: PathBuf,
    /// The total size of its files. Those that it shares with the store use no extra space.
    pub bytes: u64,
    /// The estimated number of records.
    pub records: u64,
}

/// Why a checkpoint was not created. No partial copy remains, and the store is unaffected.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// Another checkpoint is being created.
    #[error("another checkpoint is being created")]
    Busy,
    /// The name is taken.
    #[error("the checkpoint {0} already exists")]
    Exists(PathBuf),
    /// The store or the file system reported an error.
    #[error("{0}")]
    Failed(String),
    /// The name is not a plain file name.
    #[error(
        "a name must have at most {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores, and begin with a letter or digit"
    )]
    Name,
    /// The broker has no store.
    #[error("this broker has no store")]
    NoStore,
    /// The configured limit is reached.
    #[error("`store.checkpoints_max` allows {max} checkpoints in {}; delete one", folder.display())]
    TooMany {
        /// The maximum number of checkpoints.
        max: usize,
        /// The directory of checkpoints.
        folder: PathBuf,
    },
}

impl Checkpoints {
    /// Allows up to `max` checkpoints in `folder`, which is created on first use.
    #[must_use]
    pub const fn new(folder: PathBuf, max: usize) -> Self {
        Self {
            folder,
            max,
            create_lock: Mutex::new(()),
        }
    }

    /// Creates the checkpoint `name`, which gets that name only when it is complete and durable.
    ///
    /// `copy` must create the given directory with a copy of the store, and return the number of records.
    pub(crate) fn create(
        &self,
        name: &str,
        copy: impl FnOnce(&Path) -> Result<u64, String>,
    ) -> Result<Checkpoint, CheckpointError> {
        if !is_valid_name(name) {
            return Err(CheckpointError::Name);
        }
        let _guard = match self.create_lock.try_lock() {
            Ok(guard) => guard,
            // A panic leaves only the working directory behind, which is removed below.
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return Err(CheckpointError::Busy),
        };
        let failed = |error: io::Error| {
            CheckpointError::Failed(format!("copy to {}: {error}", self.folder.display()))
        };
        fs::create_dir_all(&self.folder).map_err(failed)?;
        let folder = self.folder.canonicalize().map_err(failed)?;
        let (unfinished, path) = (folder.join(UNFINISHED), folder.join(name));
        remove(&unfinished).map_err(failed)?;
        if path.exists() {
            return Err(CheckpointError::Exists(path));
        }
        if fs::read_dir(&folder).map_err(failed)?.count() >= self.max {
            let max = self.max;
            return Err(CheckpointError::TooMany { max, folder });
        }
        // Owner-only, because it will contain password hashes and secrets.
        let created = DirBuilder::new().mode(0o700).create(&unfinished);
        let made = created.map_err(failed).and_then(|()| {
            // The same layout as a data directory.
            let records = copy(&unfinished.join("store")).map_err(CheckpointError::Failed)?;
            let bytes = bytes(&unfinished).map_err(failed)?;
            fs::rename(&unfinished, &path).map_err(failed)?;
            let mut parents = folder.ancestors().take(2);
            parents.try_for_each(sync).map_err(failed)?;
            Ok((bytes, records))
        });
        if made.is_err() {
            // A cleanup error must not hide the original one.
            _ = remove(&unfinished);
        }
        made.map(|(bytes, records)| Checkpoint {
            path,
            bytes,
            records,
        })
    }
}

/// Whether `name` is a plain file name that cannot escape its directory.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(is_plain)
}

/// Removes a directory recursively, if it exists.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Makes the entries of a directory durable.
pub(crate) fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// The total size of the files below a directory.
fn bytes(folder: &Path) -> io::Result<u64> {
    let mut sum = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        sum += if metadata.is_dir() {
            bytes(&entry.path())?
        } else {
            metadata.len()
        };
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a fake store: a directory with one record of three bytes.
    fn copy(to: &Path) -> Result<u64, String> {
        let made = fs::create_dir(to).and_then(|()| fs::write(to.join("records"), "abc"));
        made.map(|()| 1).map_err(|error| error.to_string())
    }

    fn names(folder: &Path) -> Vec<String> {
        let names = fs::read_dir(folder).unwrap();
        let mut names: Vec<_> = names
            .map(|one| one.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    #[test]
    fn a_checkpoint_is_a_named_data_directory() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("data/checkpoints");
        let made = Checkpoints::new(directory.clone(), 2).create("2026-12-17_a.b", copy);
        let path = directory.canonicalize().unwrap().join("2026-12-17_a.b");
        assert_eq!(fs::read(path.join("store/records")).unwrap(), b"abc");
        let (bytes, records) = (3, 1);
        assert_eq!(
            made.unwrap(),
            Checkpoint {
                path,
                bytes,
                records
            }
        );
        assert_eq!(names(&directory), ["2026-12-17_a.b"]);
    }

    #[test]
    fn paths_and_invalid_names_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("checkpoints");
        let checkpoints = Checkpoints::new(directory.clone(), 2);
        let long = "a".repeat(NAME_BYTES_MAX + 1);
        for name in [
            "",
            ".",
            "..",
            "../a",
            "/tmp/a",
            "a/b",
            ".unfinished",
            "-r",
            "a b",
            "a\0",
            "ä",
            &long,
        ] {
            let refused = checkpoints.create(name, |_| unreachable!("{name}"));
            assert!(matches!(refused, Err(CheckpointError::Name)), "{name}");
        }
        assert!(
            !directory.exists(),
            "a name that is refused leaves no trace"
        );
        checkpoints.create(&long[1..], copy).unwrap();
    }

    #[test]
    fn checkpoints_are_not_overwritten_and_their_number_is_limited() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::new(folder.path().into(), 2);
        checkpoints.create("a", copy).unwrap();
        let again = checkpoints.create("a", |_| unreachable!("the name is taken"));
        assert!(matches!(again, Err(CheckpointError::Exists(_))));
        checkpoints.create("b", copy).unwrap();
        let refused = checkpoints.create("c", |_| unreachable!("there are two"));
        assert!(matches!(
            refused,
            Err(CheckpointError::TooMany { max: 2, .. })
        ));
        fs::remove_dir_all(folder.path().join("a")).unwrap();
        checkpoints.create("c", copy).unwrap();
        assert_eq!(names(folder.path()), ["b", "c"]);
    }

    #[test]
    fn failed_and_interrupted_checkpoints_are_cleaned_up() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::new(folder.path().into(), 1);
        let failed = checkpoints.create("a", |to| copy(to).and(Err("no room".to_owned())));
        assert_eq!(failed.unwrap_err().to_string(), "no room");
        assert!(names(folder.path()).is_empty());
        // The remains of a killed process.
        copy(&folder.path().join(UNFINISHED)).unwrap();
        checkpoints.create("a", copy).unwrap();
        assert_eq!(names(folder.path()), ["a"]);
    }

    #[test]
    fn a_concurrent_checkpoint_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::new(folder.path().into(), 2);
        let made = checkpoints.create("a", |to| {
            let second = checkpoints.create("b", |_| unreachable!("the first is in progress"));
            assert!(matches!(second, Err(CheckpointError::Busy)));
            copy(to)
        });
        made.unwrap();
    }
}
