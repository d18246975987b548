//! Archives of the running store: made for operators, kept in the data folder, and read in at a start.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, TryLockError};
use std::time::UNIX_EPOCH;

use broker_config::CHANGES_FILE;
use shard_runtime::whole_reason;
use store_model::UnixMillis;
use store_rocks::{Database, Existing, ImportError, OpenError, Options};
use tracing::{error, info};

use super::checkpoints::{NAME_BYTES_MAX, is_name, remove, sync};

/// Archives that there may be. Full: the next is refused until one is deleted.
pub(crate) const ARCHIVES_MAX: usize = 10;

/// The folder of archives in the data folder.
const FOLDER: &str = "archives";

/// The folder in that of archives where the next one is made. None can have this name.
const UNFINISHED: &str = ".unfinished";

/// The archive in the data folder that the next start reads in.
const CHOSEN: &str = "import.skein";

/// The same if its run-time settings are to replace the present ones.
const CHOSEN_TO_REPLACE: &str = "import-replace.skein";

/// The history of a node's own run-time settings, in the data folder.
pub(crate) const HISTORY_FILE: &str = "config-history.json";

/// An archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archive {
    /// Its name in the folder.
    pub name: String,
    /// Bytes that it has.
    pub bytes: u64,
    /// When it was written.
    pub at: UnixMillis,
}

/// Why nothing came of it; nothing has changed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// One at a time.
    #[error("another archive is being created")]
    Busy,
    /// It is no archive, or not whole.
    #[error("the archive can't be restored: {0}")]
    Damaged(String),
    /// The store or the disk says no.
    #[error("{0}")]
    Failed(String),
    /// There are as many as there may be.
    #[error("there are {ARCHIVES_MAX} archives; delete one")]
    Full,
    /// There is no such archive.
    #[error("there is no such archive")]
    Missing,
    /// The caller would choose more than a name.
    #[error(
        "a name must have at most {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores, and begin with a letter or digit"
    )]
    Name,
    /// There is nothing to write, or nowhere to.
    #[error("this broker has no store")]
    NoStore,
}

/// The folder of archives. Whoever may use the API can have some made, so a caller chooses no more than a name.
#[derive(Debug)]
pub(crate) struct Archives {
    /// `None`: nothing is kept.
    data_dir: Option<PathBuf>,
    /// Held while one is made.
    making: Mutex<()>,
}

/// A file that takes so many bytes and no more.
struct Bounded<W> {
    to: W,
    left: u64,
}

impl<W: Write> Write for Bounded<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let size = bytes.len() as u64;
        if size > self.left {
            let message = "the archive would take more than half of the free disk space";
            return Err(io::Error::new(io::ErrorKind::StorageFull, message));
        }
        self.to.write_all(bytes)?;
        self.left -= size;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

fn failed(error: &io::Error) -> ArchiveError {
    if error.kind() == io::ErrorKind::NotFound {
        ArchiveError::Missing
    } else {
        ArchiveError::Failed(error.to_string())
    }
}

impl Archives {
    pub(crate) fn new(data_dir: Option<&Path>) -> Self {
        Self {
            data_dir: data_dir.map(Path::to_owned),
            making: Mutex::new(()),
        }
    }

    pub(crate) fn data_dir(&self) -> Result<&Path, ArchiveError> {
        self.data_dir.as_deref().ok_or(ArchiveError::NoStore)
    }

    fn folder(&self) -> Result<PathBuf, ArchiveError> {
        Ok(self.data_dir()?.join(FOLDER))
    }

    fn path(&self, name: &str) -> Result<PathBuf, ArchiveError> {
        let folder = self.folder()?;
        is_name(name)
            .then(|| folder.join(name))
            .ok_or(ArchiveError::Name)
    }

    /// Makes the archive `name`, which takes its time; `copy` puts a store into the folder that it is given, and makes that. It
    /// takes `room` bytes at the most, and has its name only once it is whole and on the disk.
    pub(crate) fn make(
        &self,
        name: &str,
        room: u64,
        copy: impl FnOnce(&Path) -> Result<(), String>,
    ) -> Result<Archive, ArchiveError> {
        let path = self.path(name)?;
        let _making = match self.making.try_lock() {
            Ok(making) => making,
            // Whoever panicked left an unfinished one behind, which is removed below.
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return Err(ArchiveError::Busy),
        };
        let (folder, mut private) = (self.folder()?, DirBuilder::new());
        let made = private.mode(0o700).recursive(true).create(&folder);
        made.map_err(|error| failed(&error))?;
        if self.list()?.len() >= ARCHIVES_MAX {
            return Err(ArchiveError::Full);
        }
        let work = folder.join(UNFINISHED);
        let begun = remove(&work).and_then(|()| fs::create_dir(&work));
        begun.map_err(|error| failed(&error))?;
        let written = copy(&work.join("store")).and_then(|()| write(&work, room));
        let written = written.map_err(ArchiveError::Failed).and_then(|file| {
            let named = fs::rename(file, &path).and_then(|()| sync(&folder));
            named.map_err(|error| failed(&error))
        });
        // Whoever reads the first error learns more than from a second one.
        _ = remove(&work);
        written?;
        archive(&path).map_err(|error| failed(&error))
    }

    /// All archives, the newest first.
    pub(crate) fn list(&self) -> Result<Vec<Archive>, ArchiveError> {
        let files = match fs::read_dir(self.folder()?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            files => files.map_err(|error| failed(&error))?,
        };
        let files = files.flatten().map(|file| file.path());
        // One that goes meanwhile is none.
        let mut all: Vec<_> = files
            .filter(|path| path.is_file())
            .filter_map(|path| archive(&path).ok())
            .filter(|archive| is_name(&archive.name))
            .collect();
        all.sort_by(|one, other| (other.at, &other.name).cmp(&(one.at, &one.name)));
        Ok(all)
    }

    /// Bytes of an archive from `position` on, `bytes` at the most; none at its end.
    pub(crate) fn read(
        &self,
        name: &str,
        position: u64,
        bytes: u64,
    ) -> Result<Vec<u8>, ArchiveError> {
        let path = self.path(name)?;
        let read = || {
            let (mut file, mut part) = (File::open(path)?, Vec::new());
            file.seek(SeekFrom::Start(position))?;
            file.take(bytes).read_to_end(&mut part)?;
            Ok(part)
        };
        read().map_err(|error: io::Error| failed(&error))
    }

    pub(crate) fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        fs::remove_file(self.path(name)?).map_err(|error| failed(&error))
    }

    /// Has the next start read an archive in, if it is whole; that may be deleted meanwhile.
    pub(crate) fn choose(&self, name: &str, replace: bool) -> Result<(), ArchiveError> {
        let (path, data_dir) = (self.path(name)?, self.data_dir()?);
        let file = File::open(&path).map_err(|error| failed(&error))?;
        let checked = store_rocks::verify(&mut BufReader::with_capacity(1 << 20, file));
        checked.map_err(|error| ArchiveError::Damaged(whole_reason(&error)))?;
        self.forget_choice()?;
        let link = data_dir.join(if replace { CHOSEN_TO_REPLACE } else { CHOSEN });
        let chosen = fs::hard_link(path, link).and_then(|()| sync(data_dir));
        chosen.map_err(|error| failed(&error))
    }

    /// Has the next start read nothing in; false if it would not have.
    pub(crate) fn forget_choice(&self) -> Result<bool, ArchiveError> {
        let mut was_chosen = false;
        for name in [CHOSEN, CHOSEN_TO_REPLACE] {
            match fs::remove_file(self.data_dir()?.join(name)) {
                Ok(()) => was_chosen = true,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(failed(&error)),
            }
        }
        Ok(was_chosen)
    }
}

/// Writes an archive of the copy of a data directory in `work`, and says where.
fn write(work: &Path, room: u64) -> Result<PathBuf, String> {
    let database = Database::open_to_read(&work.join("store"), Options::default());
    let database = database.map_err(|error| whole_reason(&error))?;
    let path = work.join(".archive");
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(&path);
    let file = file.map_err(|error| error.to_string())?;
    let mut to = BufWriter::with_capacity(
        1 << 20,
        Bounded {
            to: &file,
            left: room,
        },
    );
    let exported = database.export_with_state(work, &mut to);
    let exported = exported.map_err(|error| whole_reason(&error))?;
    file.sync_all().map_err(|error| error.to_string())?;
    if exported.damaged > 0 {
        error!(
            code = "archive_incomplete",
            records = exported.damaged,
            "An archive is incomplete: damaged records of the store were skipped"
        );
    }
    Ok(path)
}

fn archive(path: &Path) -> io::Result<Archive> {
    let found = fs::metadata(path)?;
    let since = found.modified()?.duration_since(UNIX_EPOCH);
    let millis = since.unwrap_or_default().as_millis();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Ok(Archive {
        name: name.into_owned(),
        bytes: found.len(),
        at: UnixMillis(u64::try_from(millis).unwrap_or(u64::MAX)),
    })
}

/// Reads in the archive that an operator has chosen while the broker ran, if there is one: all of it or nothing, and once. To be
/// called before the store in `data_dir` is opened; takes its time. True if files there may have changed.
///
/// If the broker has run-time settings that are not to be replaced, `merge` gets the content of the archive's `changes.json`.
#[must_use]
pub fn read_chosen_archive(data_dir: &Path, merge: impl FnOnce(&[u8]) -> io::Result<()>) -> bool {
    let replace = data_dir.join(CHOSEN_TO_REPLACE).exists();
    let path = data_dir.join(if replace { CHOSEN_TO_REPLACE } else { CHOSEN });
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return false,
        Err(error) => {
            error!(code = "archive_unreadable", %error, "Could not open the archive that is scheduled for restore");
            return false;
        }
    };
    info!(code = "archive_begun", "Restoring an archive");
    let mut archive = BufReader::with_capacity(1 << 20, file);
    let existing = Existing::Replace;
    let withheld: &[&str] = if replace || !data_dir.join(CHANGES_FILE).exists() {
        &[]
    } else {
        &[CHANGES_FILE, HISTORY_FILE]
    };
    let options = Options::default();
    let restored = store_rocks::restore(data_dir, options, &mut archive, existing, withheld);
    let restored = restored.and_then(|(imported, state)| {
        if let Some(settings) = state.withheld.get(CHANGES_FILE) {
            merge(settings).map_err(ImportError::State)?;
        }
        Ok((imported, state))
    });
    match restored {
        Ok((imported, state)) => {
            let (records, replaced) = (imported.records.iter().sum::<u64>(), imported.replaced);
            info!(
                code = "archive_read",
                records, replaced, state = ?state.restored, "Archive restored"
            );
        }
        // Another process is the broker; the next start after it reads the archive in.
        Err(ImportError::Open(OpenError::InUse { .. })) => return false,
        // The archive stays, so that the next start completes it.
        Err(ImportError::State(error)) => {
            error!(code = "archive_partly_read", %error, "Sessions and messages of an archive are restored, but not all other state");
            return true;
        }
        Err(error) => {
            let reason = whole_reason(&error);
            error!(
                code = "archive_refused",
                reason, "Could not restore an archive; stored data is unchanged"
            );
        }
    }
    if let Err(error) = fs::remove_file(&path) {
        error!(code = "archive_not_removed", %error, "Could not clear the scheduled restore; the next start will restore the same archive again");
    }
    true
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use wire_message::Seed;

    use super::*;

    const OPTIONS: Options = Options {
        memory_bytes: 8 << 20,
        reserve_bytes: 0,
    };

    /// A store in which nothing is.
    fn copy(to: &Path) -> Result<(), String> {
        let opened = Database::open(to, OPTIONS, Seed(1));
        opened.map(drop).map_err(|error| error.to_string())
    }

    fn names(archives: &Archives) -> Vec<String> {
        let all = archives.list().expect("there is a folder");
        all.into_iter().map(|archive| archive.name).collect()
    }

    #[test]
    fn an_archive_is_made_read_deleted_and_taken_in_at_a_start() {
        let folder = tempfile::tempdir().expect("there is a place");
        let archives = Archives::new(Some(folder.path()));
        assert!(names(&archives).is_empty());
        let made = archives
            .make("a.skein", u64::MAX, copy)
            .expect("there is room");
        let listed = archives.list().expect("it is there");
        assert_eq!(listed, core::slice::from_ref(&made));
        let path = folder.path().join(FOLDER).join("a.skein");
        let rights = fs::metadata(&path)
            .expect("it is there")
            .permissions()
            .mode();
        assert_eq!(rights & 0o777, 0o600);
        let read = |position, bytes| archives.read("a.skein", position, bytes);
        assert_eq!(read(0, 8).expect("it is there"), b"SKEINARC");
        assert_eq!(read(made.bytes, 8).expect("it is there"), b"");
        archives.choose("a.skein", true).expect("it is whole");
        archives.delete("a.skein").expect("it is there");
        assert!(names(&archives).is_empty());
        assert!(matches!(read(0, 8), Err(ArchiveError::Missing)));
        assert!(read_chosen_archive(folder.path(), |_| Ok(())));
        let store = Database::open_to_read(&folder.path().join("store"), OPTIONS);
        assert!(store.is_ok(), "{store:?}");
        assert!(
            !archives.forget_choice().expect("there is a folder"),
            "it is read once"
        );
    }

    #[test]
    fn what_can_not_be_leaves_nothing_behind() {
        let folder = tempfile::tempdir().expect("there is a place");
        let archives = Archives::new(Some(folder.path()));
        let refused = archives.make("../a", u64::MAX, |_| unreachable!("that is no name"));
        assert!(matches!(refused, Err(ArchiveError::Name)));
        let refused = archives.make("a", 10, copy).expect_err("it has more bytes");
        assert!(
            refused.to_string().contains("half of the free disk space"),
            "{refused}"
        );
        let place = folder.path().join(FOLDER);
        assert_eq!(fs::read_dir(&place).expect("it is there").count(), 0);
        fs::write(place.join("b"), "SKEINARC and no more").expect("written");
        assert!(matches!(
            archives.choose("b", false),
            Err(ArchiveError::Damaged(_))
        ));
        assert!(!archives.forget_choice().expect("there is a folder"));
        for number in 1..ARCHIVES_MAX {
            fs::write(place.join(number.to_string()), "").expect("written");
        }
        let refused = archives.make("c", u64::MAX, |_| unreachable!("there are enough"));
        assert!(matches!(refused, Err(ArchiveError::Full)));
        assert!(matches!(
            Archives::new(None).list(),
            Err(ArchiveError::NoStore)
        ));
    }
}
