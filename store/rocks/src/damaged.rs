//! The damaged store of a cluster node, which stays untouched until the cluster has shown whether it can be replaced.

use std::fs::File;
use std::ops::{Bound, ControlFlow};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use rocksdb::{DB, IteratorMode, Options as DbOptions};
use store_model::{Family, Sink as _, Source as _};
use tracing::warn;

use crate::checkpoint::sync_folder;
use crate::data_dir::STORE;
use crate::incident::Incident;
use crate::limits::{REFILLS_PER_DAY_MAX, VERIFY_STEP_BYTES};
use crate::open::{CURRENT, RECORDS, database_error, lock, stored_format};
use crate::partitions::{clear_lost, is_lost, mark, mark_salvaged};
use crate::rebuild::{WORK, damage_cause, request_rebuild, withdraw_request};
use crate::repair::restore_meta;
use crate::reseed::mark_imported;
use crate::swap::{clear, swap_in};
use crate::view::View;
use crate::{Database, OpenError, Options, ReadError, RepairError, Store, check_log, wal};

/// The marker file of a damaged store that the cluster can't replace. It is valid for one start.
pub(crate) const KEPT: &str = "kept";

/// A locked store that is known to be damaged. All methods block.
#[derive(Debug)]
pub struct DamagedStore {
    folder: PathBuf,
    cause: String,
    _lock: File,
}

impl DamagedStore {
    /// The store in `data_dir`, if it has met damage or its log is damaged, unless it has just been kept.
    ///
    /// # Errors
    ///
    /// If it is in use, or its log can't be read.
    pub fn find(data_dir: &Path) -> Result<Option<Self>, OpenError> {
        let folder = data_dir.join(STORE);
        if !folder.join(RECORDS).is_dir() || folder.join(KEPT).exists() {
            return Ok(None);
        }
        let lock = lock(&folder)?;
        let cause = match damage_cause(&folder) {
            None => check_log(&folder)?.map(|damage| damage.to_string()),
            cause => cause,
        };
        Ok(cause.map(|cause| Self {
            folder,
            cause,
            _lock: lock,
        }))
    }

    /// Empties the store if other nodes `have_copies` that are intact. Otherwise the next start treats it as a standalone
    /// broker does.
    ///
    /// # Errors
    ///
    /// If the disk fails, the format is unsupported, or the store was emptied too often.
    pub fn resolve(self, have_copies: bool) -> Result<(), RepairError> {
        if have_copies && self.discard()? {
            warn!(
                code = "damaged_store_deleted",
                "The damaged store is deleted, and is copied again from other nodes"
            );
        } else {
            warn!(
                code = "damaged_store_kept",
                "The damaged store may be the last copy of some data, and is kept"
            );
            mark(&self.folder, KEPT)?;
        }
        Ok(())
    }

    /// Swaps in a store that has only the node's own action buffers, which no other node has. Returns false if those
    /// are damaged. Safe to repeat after a crash.
    fn discard(&self) -> Result<bool, RepairError> {
        let folder = &self.folder;
        let (records, work) = (folder.join(RECORDS), folder.join(WORK));
        match stored_format(folder, &records) {
            Err(error) if !error.is_damage() => return Err(error.into()),
            _ => {}
        }
        if Incident::count_of_last_day(&records) >= REFILLS_PER_DAY_MAX {
            let reports = Incident::folder_of(&records);
            return Err(OpenError::RepeatedDamage { reports }.into());
        }
        clear(&work)?;
        // The log may have entries of the action buffers beyond its damage.
        let log_damage = wal::trim_torn_tail(&records)?;
        if let Some(damage) = &log_damage {
            mark_salvaged(folder)?;
            wal::rewrite(&records, damage)?;
        }
        let empty = Database::open_tables(folder, work.clone(), Options::default(), None)?;
        let is_complete = copy_buffers(&records, &empty)?;
        restore_meta(&empty)?;
        drop(empty);
        if !is_complete {
            // Only now are the writes lost, since no refill replaces them.
            if let Some(damage) = &log_damage {
                wal::log_loss(&records, damage);
            }
            clear(&work)?;
            return Ok(false);
        }
        mark_imported(&work)?;
        request_rebuild(folder, &self.cause)?;
        swap_in(&work, &records, false)?;
        sync_folder(folder)?;
        clear(&work)?;
        if is_lost(&records) {
            clear_lost(&records)?;
        }
        let cause = &self.cause;
        let report = format!("the store was refilled from other nodes after this error: {cause}");
        Incident::create(&records)?.report(&report)?;
        withdraw_request(folder)?;
        Ok(true)
    }
}

/// Copies the unreplicated action buffers, whatever the state of the other tables. Returns false if they are damaged.
fn copy_buffers(records: &Path, to: &Database) -> Result<bool, RepairError> {
    let open =
        |names: &[&str]| DB::open_cf_for_read_only(&DbOptions::default(), records, names, false);
    let name = Family::Buffers.name();
    let Ok(old) = open(&["default", name]) else {
        // Without a manifest, no table can be told to be theirs.
        let error = open(&["default"])
            .err()
            .map(|it| database_error(records, &it));
        let has_current = records.join(CURRENT).try_exists()?;
        return Ok(!has_current || matches!(error, Some(OpenError::Damaged { .. })));
    };
    let family = old.cf_handle(name).expect("it was opened by this name");
    for record in old.iterator_cf(family, IteratorMode::Start) {
        let Ok((key, value)) = record else {
            return Ok(false);
        };
        let mut group = to.group();
        group.put(Family::Buffers, &key, &value);
        to.write_unsynced(&group)?;
    }
    Ok(true)
}

/// How far [`Store::verify`] has read.
#[derive(Debug, Default)]
pub struct VerifyCursor {
    family: usize,
    key: Vec<u8>,
}

impl Store {
    /// Reads and verifies the next part of the store. Returns where to continue, or `None` at the end. Blocks.
    ///
    /// # Errors
    ///
    /// If it meets damage, which has the same effects as in any other read.
    pub fn verify(&self, from: &VerifyCursor) -> Result<Option<VerifyCursor>, ReadError> {
        let Some(&family) = Family::ALL.get(from.family) else {
            return Ok(None);
        };
        let (mut bytes, mut next) = (0, None);
        let start = Bound::Included(from.key.as_slice());
        View::of(&self.database).walk(family, &[], start, &mut |key, value| {
            if bytes >= VERIFY_STEP_BYTES {
                next = Some((from.family, key.to_vec()));
                return ControlFlow::Break(());
            }
            bytes += key.len() + value.len();
            ControlFlow::Continue(())
        })?;
        let (family, key) = next.unwrap_or_else(|| (from.family + 1, Vec::new()));
        Ok(Some(VerifyCursor { family, key }))
    }

    /// Tells the store whether all its partitions have other in-sync replicas. Only then does it fail after a read error.
    pub fn set_has_other_copies(&self, has_other_copies: bool) {
        let flag = &self.database.has_other_copies;
        flag.store(has_other_copies, Ordering::Relaxed);
    }
}
