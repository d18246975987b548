//! Archives: single-file backups of the running store, kept in the data directory and restored at startup.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, TryLockError};
use std::time::UNIX_EPOCH;

use shard_runtime::error_chain;
use store_model::UnixMillis;
use store_rocks::{Database, Options};
use tracing::error;

use super::checkpoints::{NAME_BYTES_MAX, is_valid_name, remove, sync};
use super::confirmation::Confirmation;
use super::preview::{RestorePreview, RestoreRequest};
use super::restore::{RestoreError, RestoreTarget};
use super::schedule::schedule;
use super::selection::Tables;
use crate::access::DynamicAccess;
use crate::sync::locked;

/// Maximum number of archives. Full: new ones are refused until one is deleted.
pub(crate) const ARCHIVES_MAX: usize = 10;

/// The subdirectory of the data directory that holds the archives.
const FOLDER: &str = "archives";

/// The working directory for an archive in progress. It is not a valid archive name.
const UNFINISHED: &str = ".unfinished";

/// The history of a node's own run-time settings, in the data folder.
pub(crate) const HISTORY_FILE: &str = "config-history.json";

/// The file in the data directory that identifies the sessions of MQTT sources. The restore after a mistake keeps it, or
/// the archive of another site would make two brokers share them.
pub const INSTALLATION_FILE: &str = "installation.json";

/// Describes the running broker as the target of a restore. The error says why its configuration can't be read.
pub type RestorePlanner = Box<dyn Fn() -> Result<RestoreTarget, String> + Send + Sync>;

/// The metadata of an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archive {
    /// The file name.
    pub name: String,
    /// The file size.
    pub bytes: u64,
    /// When it was written.
    pub at: UnixMillis,
}

/// Why an archive operation failed. Nothing has changed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// Another archive is being created.
    #[error("another archive is being created")]
    Busy,
    /// The file is not an archive, or is incomplete.
    #[error("the archive can't be restored: {0}")]
    Damaged(String),
    /// The name is taken.
    #[error("an archive with this name exists already")]
    Exists,
    /// The store or the file system reported an error.
    #[error("{0}")]
    Failed(String),
    /// The limit on archives is reached.
    #[error("there are {ARCHIVES_MAX} archives; delete one")]
    Full,
    /// There is no such archive.
    #[error("there is no such archive")]
    Missing,
    /// The name is not a plain file name.
    #[error(
        "a name must have at most {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores, and begin with a letter or digit"
    )]
    Name,
    /// The broker has no store or no data directory.
    #[error("this broker has no store")]
    NoStore,
    /// The restore would not do what the operator wants.
    #[error("{0}")]
    Refused(String),
}

/// The directory of archives. API callers choose only a file name, never a path.
pub(crate) struct Archives {
    /// `None` if the broker persists nothing.
    data_dir: Option<PathBuf>,
    /// Held while an archive is created.
    create_lock: Mutex<()>,
    /// Held while a restore is scheduled.
    schedule_lock: Mutex<()>,
    pub(crate) planner: OnceLock<RestorePlanner>,
    pub(crate) confirmation: Confirmation,
}

/// A writer that fails once a byte limit would be exceeded.
struct Bounded<W> {
    to: W,
    remaining: u64,
}

impl<W: Write> Write for Bounded<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let size = bytes.len() as u64;
        if size > self.remaining {
            let message = "the archive would take more than half of the free disk space";
            return Err(io::Error::new(io::ErrorKind::StorageFull, message));
        }
        self.to.write_all(bytes)?;
        self.remaining -= size;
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
            create_lock: Mutex::new(()),
            schedule_lock: Mutex::new(()),
            planner: OnceLock::new(),
            confirmation: Confirmation::default(),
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
        is_valid_name(name)
            .then(|| folder.join(name))
            .ok_or(ArchiveError::Name)
    }

    /// Creates the archive `name`, of at most `bytes_max` bytes. Blocks on disk I/O.
    ///
    /// `copy` must create the given directory with a copy of the store. The archive gets its name only when it is complete
    /// and durable.
    pub(crate) fn create(
        &self,
        name: &str,
        bytes_max: u64,
        copy: impl FnOnce(&Path) -> Result<(), String>,
    ) -> Result<Archive, ArchiveError> {
        self.add(name, |work| {
            let written = copy(&work.join("store")).and_then(|()| write(work, bytes_max));
            written.map_err(ArchiveError::Failed)
        })
    }

    /// Like [`Self::create`], for an archive that `receive` writes. It is verified before it gets its name.
    pub(crate) fn upload(
        &self,
        name: &str,
        bytes_max: u64,
        receive: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<Archive, ArchiveError> {
        self.add(name, |work| {
            let (path, mut options) = (work.join(".archive"), OpenOptions::new());
            options.write(true).create_new(true).mode(0o600);
            let file = options.open(&path).and_then(|file| {
                receive(&mut Bounded {
                    to: &file,
                    remaining: bytes_max,
                })?;
                file.sync_all()?;
                File::open(&path)
            });
            let file = file.map_err(|error| failed(&error))?;
            let checked = store_rocks::verify(&mut BufReader::with_capacity(1 << 20, file));
            checked.map_err(|error| ArchiveError::Damaged(error_chain(&error)))?;
            Ok(path)
        })
    }

    /// Adds the file that `produce` makes in an empty working directory.
    fn add(
        &self,
        name: &str,
        produce: impl FnOnce(&Path) -> Result<PathBuf, ArchiveError>,
    ) -> Result<Archive, ArchiveError> {
        let path = self.path(name)?;
        let _guard = match self.create_lock.try_lock() {
            Ok(guard) => guard,
            // A panic leaves only the working directory behind, which is removed below.
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return Err(ArchiveError::Busy),
        };
        let (folder, mut private) = (self.folder()?, DirBuilder::new());
        let made = private.mode(0o700).recursive(true).create(&folder);
        made.map_err(|error| failed(&error))?;
        if path.exists() {
            return Err(ArchiveError::Exists);
        }
        if self.list()?.len() >= ARCHIVES_MAX {
            return Err(ArchiveError::Full);
        }
        let work = folder.join(UNFINISHED);
        let prepared = remove(&work).and_then(|()| fs::create_dir(&work));
        prepared.map_err(|error| failed(&error))?;
        let written = produce(&work).and_then(|file| {
            let renamed = fs::rename(file, &path).and_then(|()| sync(&folder));
            renamed.map_err(|error| failed(&error))
        });
        // A cleanup error must not hide the original one.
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
        // Skip files that are deleted during the listing.
        let mut all: Vec<_> = files
            .filter(|path| path.is_file())
            .filter_map(|path| archive(&path).ok())
            .filter(|archive| is_valid_name(&archive.name))
            .collect();
        all.sort_by(|one, other| (other.at, &other.name).cmp(&(one.at, &one.name)));
        Ok(all)
    }

    /// Reads up to `bytes` bytes from `position`. The result is empty at the end of the file.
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

    /// Verifies an archive, and finds out what its restore would do to the running broker with the database `dynamic`.
    pub(crate) fn preview(
        &self,
        name: &str,
        request: RestoreRequest,
        dynamic: &DynamicAccess,
        has_sessions: bool,
    ) -> Result<RestorePreview, ArchiveError> {
        let archive = File::open(self.path(name)?).map_err(|error| failed(&error))?;
        let planner = self.planner.get().ok_or(ArchiveError::NoStore)?;
        let target = planner().map_err(ArchiveError::Refused)?;
        let maps = dynamic.maps().map_err(|error| failed(&error))?;
        let tables = Tables([0, 1, 2, 3].map(|kind| maps.get(kind).map(|it| it.table())));
        let preview = target.preview_with(&archive, request, &tables, has_sessions);
        preview.map_err(|error| match error {
            RestoreError::Import(_) => ArchiveError::Damaged(error_chain(&error)),
            RestoreError::Io(_) => ArchiveError::Failed(error.to_string()),
            RestoreError::Refused(_) => ArchiveError::Refused(error.to_string()),
        })
    }

    /// Schedules the restore of a [previewed](Self::preview) archive for the next start.
    pub(crate) fn schedule_restore(
        &self,
        name: &str,
        request: RestoreRequest,
    ) -> Result<(), ArchiveError> {
        let _guard = locked(&self.schedule_lock);
        schedule(self.data_dir()?, &self.path(name)?, request).map_err(|error| failed(&error))
    }
}

/// Archives the copy of a data directory in `work`, and returns the archive's path.
fn write(work: &Path, bytes_max: u64) -> Result<PathBuf, String> {
    let database = Database::open_to_read(&work.join("store"), Options::default());
    let database = database.map_err(|error| error_chain(&error))?;
    let path = work.join(".archive");
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(&path);
    let file = file.map_err(|error| error.to_string())?;
    let mut to = BufWriter::with_capacity(
        1 << 20,
        Bounded {
            to: &file,
            remaining: bytes_max,
        },
    );
    let exported = database.export_with_state(work, &mut to);
    let exported = exported.map_err(|error| error_chain(&error))?;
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

/// Reads the metadata of an archive file.
fn archive(path: &Path) -> io::Result<Archive> {
    let metadata = fs::metadata(path)?;
    let since = metadata.modified()?.duration_since(UNIX_EPOCH);
    let millis = since.unwrap_or_default().as_millis();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Ok(Archive {
        name: name.into_owned(),
        bytes: metadata.len(),
        at: UnixMillis(u64::try_from(millis).unwrap_or(u64::MAX)),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use wire_message::Seed;

    use super::*;
    use crate::backup::restore_scheduled_archive;

    const OPTIONS: Options = Options {
        memory_bytes: 8 << 20,
        reserve_bytes: 0,
        writers: std::num::NonZeroUsize::MIN,
    };

    /// Creates an empty store.
    fn copy(to: &Path) -> Result<(), String> {
        let opened = Database::open(to, OPTIONS, Seed(1));
        opened.map(drop).map_err(|error| error.to_string())
    }

    /// Whether a scheduled archive is restored.
    fn restore(data_dir: &Path) -> bool {
        let target = RestoreTarget {
            data_dir: data_dir.to_owned(),
            file: None,
            environment: Vec::new(),
            is_member: false,
            check: Box::new(|_, _| Ok(())),
        };
        let restored = restore_scheduled_archive(data_dir, || Ok(target));
        restored.expect("it is finished").is_some()
    }

    fn names(archives: &Archives) -> Vec<String> {
        let all = archives.list().expect("there is a folder");
        all.into_iter().map(|archive| archive.name).collect()
    }

    #[test]
    fn an_archive_is_created_read_deleted_and_restored() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let archives = Archives::new(Some(folder.path()));
        assert!(names(&archives).is_empty());
        let made = archives
            .create("a.skein", u64::MAX, copy)
            .expect("within the limit");
        let listed = archives.list().expect("it exists");
        assert_eq!(listed, core::slice::from_ref(&made));
        let path = folder.path().join(FOLDER).join("a.skein");
        let permissions = fs::metadata(&path).expect("it exists").permissions().mode();
        assert_eq!(permissions & 0o777, 0o600);
        let read = |position, bytes| archives.read("a.skein", position, bytes);
        assert_eq!(read(0, 8).expect("it exists"), b"SKEINARC");
        assert_eq!(read(made.bytes, 8).expect("it exists"), b"");
        archives
            .schedule_restore("a.skein", RestoreRequest::default())
            .expect("the archive is complete");
        archives.delete("a.skein").expect("it exists");
        assert!(names(&archives).is_empty());
        assert!(matches!(read(0, 8), Err(ArchiveError::Missing)));
        assert!(restore(folder.path()));
        let store = Database::open_to_read(&folder.path().join("store"), OPTIONS);
        assert!(store.is_ok(), "{store:?}");
        assert!(!restore(folder.path()), "the restore runs once");
    }

    #[test]
    fn a_failed_operation_leaves_nothing_behind() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let archives = Archives::new(Some(folder.path()));
        let refused = archives.create("../a", u64::MAX, |_| unreachable!("the name is invalid"));
        assert!(matches!(refused, Err(ArchiveError::Name)));
        let refused = archives
            .create("a", 10, copy)
            .expect_err("the size limit is exceeded");
        assert!(
            refused.to_string().contains("half of the free disk space"),
            "{refused}"
        );
        let directory = folder.path().join(FOLDER);
        assert_eq!(fs::read_dir(&directory).expect("it exists").count(), 0);
        fs::write(directory.join("b"), "SKEINARC and no more").expect("written");
        let scheduled = archives.schedule_restore("b", RestoreRequest::default());
        assert!(scheduled.is_ok() && !restore(folder.path()));
        assert!(!folder.path().join("import.skein").exists());
        for number in 1..ARCHIVES_MAX {
            fs::write(directory.join(number.to_string()), "").expect("written");
        }
        let refused = archives.create("c", u64::MAX, |_| unreachable!("the limit is reached"));
        assert!(matches!(refused, Err(ArchiveError::Full)));
        assert!(matches!(
            Archives::new(None).list(),
            Err(ArchiveError::NoStore)
        ));
    }
}
