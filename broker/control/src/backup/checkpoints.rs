//! Copies of the running store that an operator asks for by name.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, TryLockError};

/// Longest name of a copy, bytes.
pub(crate) const NAME_BYTES_MAX: usize = 64;

/// Where a copy is while it is being made. No copy can have this name.
const UNFINISHED: &str = ".unfinished";

/// The folder of all copies. Whoever reaches the control endpoint can have one made, so a caller
/// chooses no more than its name, and there are never more than `max`.
#[derive(Debug)]
pub struct Checkpoints {
    folder: PathBuf,
    max: usize,
    /// Held while a copy is made.
    making: Mutex<()>,
}

/// A copy: a data folder as good as the broker's own.
#[derive(Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// Where it is, from the root.
    pub path: PathBuf,
    /// Bytes of its files. Those that it shares with the store take no room of their own.
    pub bytes: u64,
    /// Records in it, estimated.
    pub records: u64,
}

/// Why there is no copy. Nothing of it is left, and the store goes on.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// One at a time.
    #[error("another checkpoint is being created")]
    Busy,
    /// The name is taken.
    #[error("the checkpoint {0} already exists")]
    Exists(PathBuf),
    /// The store or the disk says no.
    #[error("{0}")]
    Failed(String),
    /// The caller would choose more than a name.
    #[error(
        "a name must have at most {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores, and begin with a letter or digit"
    )]
    Name,
    /// There is nothing to copy.
    #[error("this broker has no store")]
    NoStore,
    /// The operator allows no more.
    #[error("`store.checkpoints_max` allows {max} checkpoints in {}; delete one", folder.display())]
    TooMany {
        /// How many there may be.
        max: usize,
        /// Where they are.
        folder: PathBuf,
    },
}

impl Checkpoints {
    /// Copies go into `folder`, which is made when it is needed; there are `max` of them at most.
    #[must_use]
    pub const fn new(folder: PathBuf, max: usize) -> Self {
        Self {
            folder,
            max,
            making: Mutex::new(()),
        }
    }

    /// Makes the copy `name`; `copy` puts a store into the folder that it is given, which it makes, and
    /// says how many records it has. The copy has its name only once it is whole and on the disk.
    pub(crate) fn make(
        &self,
        name: &str,
        copy: impl FnOnce(&Path) -> Result<u64, String>,
    ) -> Result<Checkpoint, CheckpointError> {
        if !is_name(name) {
            return Err(CheckpointError::Name);
        }
        let _making = match self.making.try_lock() {
            Ok(making) => making,
            // Whoever panicked left an unfinished copy behind, which is removed below.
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
        // Password hashes and secrets will be in it.
        let created = DirBuilder::new().mode(0o700).create(&unfinished);
        let made = created.map_err(failed).and_then(|()| {
            // The broker's own data folder has its store under this name.
            let records = copy(&unfinished.join("store")).map_err(CheckpointError::Failed)?;
            let bytes = bytes(&unfinished).map_err(failed)?;
            fs::rename(&unfinished, &path).map_err(failed)?;
            let mut parents = folder.ancestors().take(2);
            parents.try_for_each(sync).map_err(failed)?;
            Ok((bytes, records))
        });
        if made.is_err() {
            // Whoever reads the first error learns more than from a second one.
            _ = remove(&unfinished);
        }
        made.map(|(bytes, records)| Checkpoint {
            path,
            bytes,
            records,
        })
    }
}

/// Whether this names something in a folder and nothing elsewhere.
pub(crate) fn is_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(is_plain)
}

/// Removes a folder, if there is one.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Has the names in a folder outlast a loss of power.
pub(crate) fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Bytes of all files below a folder.
fn bytes(folder: &Path) -> io::Result<u64> {
    let mut sum = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let found = entry.metadata()?;
        sum += if found.is_dir() {
            bytes(&entry.path())?
        } else {
            found.len()
        };
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stands for the store: a folder with a record of three bytes.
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
    fn a_copy_is_a_data_folder_with_its_name_below_that_of_all_copies() {
        let folder = tempfile::tempdir().unwrap();
        let place = folder.path().join("data/checkpoints");
        let made = Checkpoints::new(place.clone(), 2).make("2026-12-17_a.b", copy);
        let path = place.canonicalize().unwrap().join("2026-12-17_a.b");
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
        assert_eq!(names(&place), ["2026-12-17_a.b"]);
    }

    #[test]
    fn a_caller_chooses_a_name_and_no_place() {
        let folder = tempfile::tempdir().unwrap();
        let place = folder.path().join("checkpoints");
        let checkpoints = Checkpoints::new(place.clone(), 2);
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
            let refused = checkpoints.make(name, |_| unreachable!("{name}"));
            assert!(matches!(refused, Err(CheckpointError::Name)), "{name}");
        }
        assert!(!place.exists(), "a name that is refused leaves no trace");
        checkpoints.make(&long[1..], copy).unwrap();
    }

    #[test]
    fn no_copy_takes_the_place_of_another_and_their_number_has_a_bound() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::new(folder.path().into(), 2);
        checkpoints.make("a", copy).unwrap();
        let again = checkpoints.make("a", |_| unreachable!("the name is taken"));
        assert!(matches!(again, Err(CheckpointError::Exists(_))));
        checkpoints.make("b", copy).unwrap();
        let refused = checkpoints.make("c", |_| unreachable!("there are two"));
        assert!(matches!(
            refused,
            Err(CheckpointError::TooMany { max: 2, .. })
        ));
        fs::remove_dir_all(folder.path().join("a")).unwrap();
        checkpoints.make("c", copy).unwrap();
        assert_eq!(names(folder.path()), ["b", "c"]);
    }

    #[test]
    fn nothing_is_left_of_a_copy_that_failed_or_was_cut_short() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::new(folder.path().into(), 1);
        let failed = checkpoints.make("a", |to| copy(to).and(Err("no room".to_owned())));
        assert_eq!(failed.unwrap_err().to_string(), "no room");
        assert!(names(folder.path()).is_empty());
        // What a process leaves that was killed.
        copy(&folder.path().join(UNFINISHED)).unwrap();
        checkpoints.make("a", copy).unwrap();
        assert_eq!(names(folder.path()), ["a"]);
    }

    #[test]
    fn one_copy_is_made_at_a_time() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::new(folder.path().into(), 2);
        let made = checkpoints.make("a", |to| {
            let second = checkpoints.make("b", |_| unreachable!("the first goes on"));
            assert!(matches!(second, Err(CheckpointError::Busy)));
            copy(to)
        });
        made.unwrap();
    }
}
