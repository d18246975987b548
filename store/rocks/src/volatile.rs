//! A store in memory, for cluster nodes that keep nothing on their disk.

use std::path::Path;

use rocksdb::{DB, Env};
use store_model::Number;
use wire_message::Seed;

use crate::families::layout;
use crate::open::{RECORDS, create, database_error};
use crate::partitions::mark_lost;
use crate::{Database, OpenError, Opened, Options, Store};

impl Database {
    /// Creates an empty store whose files are in memory. A store in `folder` is marked as having lost data, because it
    /// misses the writes that this one acknowledges.
    ///
    /// # Errors
    ///
    /// [`OpenError`].
    pub fn open_volatile(
        folder: &Path,
        mut options: Options,
        seed: Seed,
    ) -> Result<(Self, Opened), OpenError> {
        let path = folder.join(RECORDS);
        if path.exists() {
            mark_lost(folder).map_err(|error| OpenError::Folder {
                folder: folder.into(),
                error,
            })?;
        }
        options.reserve_bytes = 0;
        let failed = |error| database_error(folder, &error);
        let (mut all, families) = layout(&options);
        all.set_env(&Env::mem_env().map_err(failed)?);
        all.set_recycle_log_file_num(0);
        // The binding creates the database's directory on the disk, so name one that exists.
        let name = folder.parent().unwrap_or(folder);
        let name = name.canonicalize().unwrap_or_else(|_| name.into());
        let rocks = DB::open_cf_descriptors(&all, name, families).map_err(failed)?;
        let mut database = Self::new(rocks, path, options, None);
        database.is_volatile = true;
        create(&database, folder, seed)?;
        Ok((
            database,
            Opened {
                first: Number(1),
                seed,
            },
        ))
    }
}

impl Store {
    /// Whether its files are in memory.
    #[must_use]
    pub fn is_volatile(&self) -> bool {
        self.database.is_volatile
    }
}
