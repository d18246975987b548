//! Disk and memory usage.

use std::fs;
use std::ops::ControlFlow;

use nix::sys::statvfs::statvfs;
use rocksdb::properties::{
    BACKGROUND_ERRORS, CUR_SIZE_ALL_MEM_TABLES, ESTIMATE_LIVE_DATA_SIZE, ESTIMATE_NUM_KEYS,
    ESTIMATE_PENDING_COMPACTION_BYTES, IS_WRITE_STOPPED, LIVE_SST_FILES_SIZE,
    NUM_RUNNING_COMPACTIONS, PropName,
};
use store_model::Family;

use crate::limits::QUARANTINE_SCAN_BYTES_MAX;
use crate::{Database, ReadError};

/// A store's disk and memory usage, and the remaining space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Space {
    /// Size of the live SST files.
    pub tables_bytes: u64,
    /// Estimated live data in them. Compaction reclaims the rest.
    pub live_bytes: u64,
    /// Size of the WAL files.
    pub log_bytes: u64,
    /// Size of the memtables.
    pub memory_bytes: u64,
    /// Estimated compaction backlog. Steady growth means that the disk is too slow.
    pub pending_compaction_bytes: u64,
    /// Running compactions.
    pub compactions: u64,
    /// Whether writes are stalled until compaction catches up.
    pub is_write_stopped: bool,
    /// Failed compactions and other background jobs since startup.
    pub background_errors: u64,
    /// Estimated records per family, in the order of [`Family::ALL`]. Overwritten or deleted records may count
    /// repeatedly until compaction.
    pub records: [u64; Family::ALL.len()],
    /// Number of quarantined records; an estimate if they are many.
    pub quarantined: u64,
    /// Bytes that are free on the device.
    pub free_bytes: u64,
    /// The part of the free space that is held in reserve.
    pub reserve_bytes: u64,
}

impl Space {
    /// Records of a family, estimated.
    #[must_use]
    pub const fn records_of(&self, family: Family) -> u64 {
        self.records[family.tag() as usize]
    }
}

impl Database {
    /// Measures current usage. Meant for the metrics thread, a few times a minute.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the quarantine can't be read.
    pub fn space(&self) -> Result<Space, ReadError> {
        let total = |name: &PropName| -> u64 {
            let of = |family| self.property(family, name);
            Family::ALL.into_iter().map(of).sum()
        };
        let whole = |name: &PropName| {
            let found = self.rocks().property_int_value(name);
            found.ok().flatten().unwrap_or(0)
        };
        let (mut quarantined, mut bytes) = (0, 0);
        self.walk(Family::Quarantine, &mut |key, value| {
            quarantined += 1;
            bytes += key.len() + value.len();
            if bytes > QUARANTINE_SCAN_BYTES_MAX {
                quarantined = self
                    .property(Family::Quarantine, ESTIMATE_NUM_KEYS)
                    .max(quarantined);
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        Ok(Space {
            tables_bytes: self.tables_bytes(),
            live_bytes: total(ESTIMATE_LIVE_DATA_SIZE),
            log_bytes: self.log_bytes(),
            memory_bytes: total(CUR_SIZE_ALL_MEM_TABLES),
            pending_compaction_bytes: total(ESTIMATE_PENDING_COMPACTION_BYTES),
            compactions: whole(NUM_RUNNING_COMPACTIONS),
            is_write_stopped: whole(IS_WRITE_STOPPED) > 0,
            background_errors: whole(BACKGROUND_ERRORS),
            records: Family::ALL.map(|family| self.property(family, ESTIMATE_NUM_KEYS)),
            quarantined,
            free_bytes: self.free_bytes().unwrap_or(0),
            reserve_bytes: self.reserve_bytes(),
        })
    }

    /// Bytes that are free on the device; `None` if the system does not say.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        let found = statvfs(self.path()).ok()?;
        Some(found.blocks_available() * found.fragment_size())
    }

    /// Size of the live SST files.
    pub(crate) fn tables_bytes(&self) -> u64 {
        let of = |family| self.property(family, LIVE_SST_FILES_SIZE);
        Family::ALL.into_iter().map(of).sum()
    }

    pub(crate) fn property(&self, family: Family, name: &PropName) -> u64 {
        let found = self
            .rocks()
            .property_int_value_cf(self.family(family), name);
        found.ok().flatten().unwrap_or(0)
    }

    /// Total WAL size, ignoring files that are deleted concurrently.
    fn log_bytes(&self) -> u64 {
        let Ok(files) = fs::read_dir(self.path()) else {
            return 0;
        };
        let logs = files.flatten().filter(|file| {
            let name = file.file_name();
            name.as_encoded_bytes().ends_with(b".log")
        });
        let sizes = logs.filter_map(|file| Some(file.metadata().ok()?.len()));
        sizes.sum()
    }
}
