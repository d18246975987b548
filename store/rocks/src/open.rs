//! Opening a store: locking, format check and metadata.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use rocksdb::{DB, ErrorKind, Options as DbOptions};
use store_model::{
    Family, FormatError, MetaKey, Number, Sink, Source, Stored, check_format, format_bytes,
};
use thiserror::Error;
use wire_message::Seed;

use crate::damaged::KEPT;
use crate::families::layout;
use crate::format::upgrade;
use crate::rebuild::{is_read_error, rebuild, request_rebuild};
use crate::salvage::{DamagedBlocks, has_extension, link, scan};
use crate::swap::TemporaryFolder;
use crate::view::View;
use crate::{Database, DiskError, Options, ReadError, open_files, partitions, wal};

/// The lock file, next to the database.
const LOCK: &str = "lock";

/// The folder of the records.
pub(crate) const RECORDS: &str = "records";

/// The file that names the database's manifest.
pub(crate) const CURRENT: &str = "CURRENT";

/// The advice in errors about damage.
const REPAIR: &str = "`skein data repair` saves what is readable";

/// How the message of [`OpenError::RepeatedDamage`] begins. Another start would fail in the same way.
pub const REPEATED_DAMAGE: &str = "the store keeps getting damaged";

/// Why a store cannot be opened. No record has changed; only with [`OpenError::Database`] and [`OpenError::Meta`]
/// may recovery have modified files.
#[derive(Debug, Error)]
pub enum OpenError {
    /// A file of the database is damaged or missing.
    #[error("store in {} is damaged: {reason}; {REPAIR}", folder.display())]
    Damaged {
        /// The directory.
        folder: PathBuf,
        /// The database's error text.
        reason: String,
    },
    /// The database reported another error.
    #[error("open store in {}: {reason}", folder.display())]
    Database {
        /// The directory.
        folder: PathBuf,
        /// The database's error text.
        reason: String,
    },
    /// The folder can't be made, read or locked.
    #[error("use {} as the data directory", folder.display())]
    Folder {
        /// The directory.
        folder: PathBuf,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// The store's format is unsupported.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// Data files exist, but the `CURRENT` file is missing.
    #[error("store in {} has lost its file {CURRENT}; {REPAIR}", folder.display())]
    Incomplete {
        /// The directory.
        folder: PathBuf,
    },
    /// Another process has it open.
    #[error("store in {} is in use by another process", folder.display())]
    InUse {
        /// The directory.
        folder: PathBuf,
    },
    /// A required metadata record is damaged or missing.
    #[error("metadata record {key:?} is damaged or missing; {REPAIR}")]
    Meta {
        /// The record's key.
        key: MetaKey,
    },
    /// There is no store in the folder.
    #[error("there is no store in {}", folder.display())]
    Missing {
        /// The directory.
        folder: PathBuf,
    },
    /// A replica's store is damaged again, after several repairs within a day.
    #[error("{REPEATED_DAMAGE}; replace the disk, or delete {} to try again", reports.display())]
    RepeatedDamage {
        /// The folder with the reports of the repairs.
        reports: PathBuf,
    },
    /// There is a column family that this format does not have.
    #[error("store has the unknown column family {name}")]
    UnknownFamily {
        /// The family's name.
        name: String,
    },
}

impl OpenError {
    /// Whether the files are at fault, and not the environment or the version of the program.
    pub(crate) fn is_damage(&self) -> bool {
        if let Self::Database { reason, .. } = self {
            return reason.contains("Corruption") || is_read_error(reason);
        }
        matches!(
            self,
            Self::Damaged { .. } | Self::Incomplete { .. } | Self::Meta { .. }
        )
    }
}

/// The metadata that shards need at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opened {
    /// For [`store_model::Numbers::new`].
    pub first: Number,
    /// The secret hash seed, chosen when the store was created.
    pub seed: Seed,
}

impl Database {
    /// Opens and locks the store in `folder`, or creates one with `seed` if the directory is empty or missing.
    ///
    /// The format is checked before anything is written. After a crash, the WAL is replayed up to the first torn
    /// group: at most [`LOG_BYTES_MAX`](crate::limits::LOG_BYTES_MAX) plus one group. Damage in the middle of the
    /// WAL loses the affected groups and is [reported](crate::damage_reports).
    ///
    /// # Errors
    ///
    /// [`OpenError`].
    pub fn open(folder: &Path, options: Options, seed: Seed) -> Result<(Self, Opened), OpenError> {
        Self::open_as(folder, options, seed, false)
    }

    /// Like [`Self::open`]. A replica that is too damaged to open notes that, so that its next start asks the cluster.
    pub(crate) fn open_as(
        folder: &Path,
        options: Options,
        seed: Seed,
        is_replica: bool,
    ) -> Result<(Self, Opened), OpenError> {
        let lock = lock(folder)?;
        let is_kept = fs::remove_file(folder.join(KEPT)).is_ok();
        salvage_log(folder)?;
        let is_postponed = rebuild(folder, options)?;
        let opened = Self::open_records(folder, folder.join(RECORDS), options, seed, None);
        let (mut database, opened) = opened.inspect_err(|error| {
            if is_replica && !is_kept && error.is_damage() {
                // The damage is the error to report.
                _ = request_rebuild(
                    folder,
                    &error.to_string().replace(&format!("; {REPAIR}"), ""),
                );
            }
        })?;
        (database.lock, database.is_replica) = (Some(lock), is_replica);
        (database.is_kept, database.has_other_copies) = (is_kept, is_replica.into());
        database.is_rebuild_postponed = is_postponed;
        partitions::resolve_salvage(folder, &database)?;
        Ok((database, opened))
    }

    /// Opens the records at `path`. The caller must have locked `folder`.
    pub(crate) fn open_records(
        folder: &Path,
        path: PathBuf,
        options: Options,
        seed: Seed,
        lock: Option<File>,
    ) -> Result<(Self, Opened), OpenError> {
        let found = stored_format(folder, &path)?;
        let database = Self::open_tables(folder, path, options, lock)?;
        if let Some(format) = found {
            upgrade(&database, format).map_err(|error| failed(folder, error))?;
        } else {
            create(&database, folder, seed)?;
            sync_ancestors(folder)?;
        }
        let view = View::of(&database);
        let opened = Opened {
            first: meta(&view, folder, MetaKey::Next).map(Number)?,
            seed: meta(&view, folder, MetaKey::Seed).map(Seed)?,
        };
        drop(view);
        Ok((database, opened))
    }

    /// Opens the database at `path` without checking its format.
    pub(crate) fn open_tables(
        folder: &Path,
        path: PathBuf,
        options: Options,
        lock: Option<File>,
    ) -> Result<Self, OpenError> {
        let (all, families) = layout(&options);
        let rocks = DB::open_cf_descriptors(&all, &path, families);
        let rocks = rocks.map_err(|error| database_error(folder, &error))?;
        Ok(Self::new(rocks, path, options, lock))
    }
}

impl Database {
    /// Opens the store read-only, including writes that a crash left in the WAL. Tolerates damaged metadata other
    /// than the format. Reads all tables once, and salvages those with damaged blocks in a temporary folder.
    ///
    /// # Errors
    ///
    /// [`OpenError`]; [`OpenError::Missing`] if there is no store.
    pub fn open_to_read(folder: &Path, options: Options) -> Result<Self, OpenError> {
        let path = folder.join(RECORDS);
        let lock = lock_to_read(folder)?;
        if stored_format(folder, &path)?.is_none() {
            return Err(if path.join(CURRENT).exists() {
                let key = MetaKey::Format;
                OpenError::Meta { key }
            } else {
                let folder = folder.into();
                OpenError::Missing { folder }
            });
        }
        let mut database = Self::open_records_to_read(folder, &path, options, None)?;
        let is_readable = |family| scan(&database, family, &mut Vec::new()).is_ok();
        // Without a salvaged copy, the reads that meet the damage fail.
        if !Family::ALL.into_iter().all(is_readable)
            && let Some(salvaged) = Self::open_salvaged(&path, options)
        {
            database = salvaged;
        }
        database.lock = lock;
        Ok(database)
    }

    fn open_salvaged(records: &Path, options: Options) -> Option<Self> {
        let (work, mut blocks) = (TemporaryFolder::create().ok()?, DamagedBlocks::default());
        let links = work.0.join(RECORDS);
        blocks.salvage(records, &links, options).ok()?;
        link(records, &links, |name| has_extension(name, "log")).ok()?;
        let mut database = Self::open_records_to_read(records, &links, options, None).ok()?;
        database.damaged_blocks = (blocks.found.len() as u64).into();
        database.salvaged = Some((work, blocks.emptied.len() as u64));
        Some(database)
    }

    pub(crate) fn open_records_to_read(
        folder: &Path,
        path: &Path,
        options: Options,
        lock: Option<File>,
    ) -> Result<Self, OpenError> {
        let (mut all, mut families) = layout(&options);
        let names = DB::list_cf(&all, path).map_err(|error| database_error(folder, &error))?;
        for added in [
            Family::Buffers,
            Family::Log,
            Family::Outbox,
            Family::Producers,
            Family::PartitionBuffers,
            Family::Streams,
        ]
        .map(Family::name)
        {
            if !names.iter().any(|name| name == added) {
                families.retain(|family| family.name() != added);
            }
        }
        all.set_max_open_files(open_files::of_others());
        let rocks = DB::open_cf_descriptors_read_only(&all, path, families, false);
        let rocks = rocks.map_err(|error| database_error(folder, &error))?;
        let mut database = Self::new(rocks, path.into(), options, lock);
        database.is_read_only = true;
        Ok(database)
    }
}

/// Salvages the log of the store in a locked folder, if it is damaged.
pub(crate) fn salvage_log(folder: &Path) -> Result<(), OpenError> {
    let records = folder.join(RECORDS);
    let salvaged = wal::trim_torn_tail(&records).and_then(|damage| match damage {
        Some(_) => partitions::mark_salvaged(folder).and_then(|()| wal::salvage(&records)),
        None => Ok(()),
    });
    salvaged.map_err(|error| OpenError::Folder {
        folder: folder.into(),
        error,
    })
}

/// Locks the directory without writing to it. One without a lock file, such as a checkpoint, is not in use.
pub(crate) fn lock_to_read(folder: &Path) -> Result<Option<File>, OpenError> {
    match File::open(folder.join(LOCK)) {
        Ok(file) => try_lock(folder, file).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(OpenError::Folder {
            folder: folder.into(),
            error,
        }),
    }
}

/// Locks the directory; the kernel releases the lock when the process exits. A new directory is private to the user,
/// because it holds messages.
pub(crate) fn lock(folder: &Path) -> Result<File, OpenError> {
    let failed = |error| OpenError::Folder {
        folder: folder.into(),
        error,
    };
    let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    made.map_err(failed)?;
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true);
    let file = options.open(folder.join(LOCK)).map_err(failed)?;
    try_lock(folder, file)
}

/// Syncs `folder` and all its ancestors, any of which may be new. The database syncs its own directory.
fn sync_ancestors(folder: &Path) -> Result<(), OpenError> {
    let failed = |error| OpenError::Folder {
        folder: folder.into(),
        error,
    };
    let whole = folder.canonicalize().map_err(failed)?;
    for one in whole.ancestors() {
        match File::open(one).and_then(|file| file.sync_all()) {
            Ok(()) => {}
            // This process did not create a directory that it cannot read.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
            Err(error) => return Err(failed(error)),
        }
    }
    Ok(())
}

fn try_lock(folder: &Path, file: File) -> Result<File, OpenError> {
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse {
            folder: folder.into(),
        }),
        Err(TryLockError::Error(error)) => Err(OpenError::Folder {
            folder: folder.into(),
            error,
        }),
    }
}

/// Reads and validates the store's format; `None` for a new store. Read-only.
pub(crate) fn stored_format(folder: &Path, path: &Path) -> Result<Option<u32>, OpenError> {
    if !path.join(CURRENT).exists() {
        return match has_records(path) {
            Ok(false) => Ok(None),
            Ok(true) => Err(OpenError::Incomplete {
                folder: folder.into(),
            }),
            Err(error) => Err(OpenError::Folder {
                folder: folder.into(),
                error,
            }),
        };
    }
    let error = |error| database_error(folder, &error);
    let options = DbOptions::default();
    let names = DB::list_cf(&options, path).map_err(error)?;
    let meta = Family::Meta.name();
    let mut format = None;
    if names.iter().any(|name| name == meta) {
        let wanted = ["default", meta];
        let rocks = DB::open_cf_for_read_only(&options, path, wanted, false).map_err(error)?;
        let handle = rocks.cf_handle(meta).expect("it was opened by this name");
        let value = rocks.get_cf(handle, MetaKey::Format.as_bytes());
        format = value.map_err(error)?;
    }
    let format = format.map(|value| check_format(&value)).transpose()?;
    let is_known =
        |name: &String| name == "default" || Family::ALL.iter().any(|family| family.name() == name);
    match names.into_iter().find(|name| !is_known(name)) {
        Some(name) => Err(OpenError::UnknownFamily { name }),
        None => Ok(format),
    }
}

/// Whether any SST or WAL files exist.
fn has_records(path: &Path) -> io::Result<bool> {
    let files = match fs::read_dir(path) {
        Ok(files) => files,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    for file in files {
        let name = PathBuf::from(file?.file_name());
        if name
            .extension()
            .is_some_and(|end| end == "sst" || end == "log")
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Writes the metadata of a new store.
pub(crate) fn create(database: &Database, folder: &Path, seed: Seed) -> Result<(), OpenError> {
    for family in Family::ALL {
        let mut is_empty = true;
        let walked = database.walk(family, &mut |_, _| {
            is_empty = false;
            ControlFlow::Break(())
        });
        walked.map_err(|error| unreadable(folder, &error))?;
        if !is_empty {
            let key = MetaKey::Format;
            return Err(OpenError::Meta { key });
        }
    }
    let mut group = database.group();
    let meta = Family::Meta;
    group.put(meta, MetaKey::Format.as_bytes(), &format_bytes());
    for (key, number) in [(MetaKey::Next, 1), (MetaKey::Seed, seed.0)] {
        group.put(meta, key.as_bytes(), &key.value(number));
    }
    let written = database.write_synced(&group);
    written.map_err(|error| failed(folder, error))
}

/// Reads a numeric metadata record.
fn meta(view: &View<'_>, folder: &Path, key: MetaKey) -> Result<u64, OpenError> {
    let value = view.value(Family::Meta, key.as_bytes());
    let value = value.map_err(|error| unreadable(folder, &error))?;
    let value = value.ok_or(OpenError::Meta { key })?;
    match Stored::decode(Family::Meta, key.as_bytes(), &value) {
        Ok(Stored::Next(number)) => Ok(number.0),
        Ok(Stored::Seed(seed)) => Ok(seed),
        _ => Err(OpenError::Meta { key }),
    }
}

pub(crate) fn database_error(folder: &Path, error: &rocksdb::Error) -> OpenError {
    let (folder, reason) = (folder.into(), error.to_string());
    if error.kind() == ErrorKind::Corruption || reason.contains("No such file") {
        OpenError::Damaged { folder, reason }
    } else {
        OpenError::Database { folder, reason }
    }
}

pub(crate) fn unreadable(folder: &Path, error: &ReadError) -> OpenError {
    OpenError::Database {
        folder: folder.into(),
        reason: error.to_string(),
    }
}

pub(crate) fn failed(folder: &Path, error: DiskError) -> OpenError {
    let (DiskError::Failed(reason) | DiskError::Full(reason)) = error;
    OpenError::Database {
        folder: folder.into(),
        reason,
    }
}
