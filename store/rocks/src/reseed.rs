//! Giving an imported or standalone store the hash seed of the cluster that it joins.

use std::fs::{self, File};
use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use store_model::{Family, MetaKey, Sink, Stored, StoredReceipt, is_fully_stored};
use wire_message::Seed;

use crate::checkpoint::sync_folder;
use crate::data_dir::STORE;
use crate::open::{RECORDS, failed, unreadable};
use crate::{Database, Group, OpenError, Opened, Options};

/// The file, among the records, that marks a store whose seed came from an archive and that no broker has used since.
const MARK: &str = "IMPORTED";

pub(crate) fn mark_imported(records: &Path) -> io::Result<()> {
    File::create(records.join(MARK))?;
    sync_folder(records)
}

pub(crate) fn is_imported(records: &Path) -> bool {
    records.join(MARK).exists()
}

/// Lets the store in `data_dir` take the seed of a cluster when it is next opened, unless the node already
/// knows other nodes. A member that is started with another cluster's key must keep the seed of its own
/// cluster.
///
/// # Errors
///
/// If the store's folder can't be written.
pub fn prepare_to_join(data_dir: &Path) -> io::Result<()> {
    let records = data_dir.join(STORE).join(RECORDS);
    if data_dir.join("nodes").exists() || !records.join("CURRENT").exists() {
        return Ok(());
    }
    mark_imported(&records)
}

impl Database {
    /// Like [`Self::open`], for a broker that is going to serve from the store. If the store has just been imported and
    /// `cluster` is the seed that all nodes share, the store takes that seed. Otherwise it keeps its own for good.
    ///
    /// # Errors
    ///
    /// [`OpenError`].
    pub fn open_to_serve(
        folder: &Path,
        options: Options,
        seed: Seed,
        cluster: Option<Seed>,
    ) -> Result<(Self, Opened), OpenError> {
        let (database, mut opened) = Self::open_as(folder, options, seed, cluster.is_some())?;
        if !is_imported(database.path()) {
            return Ok((database, opened));
        }
        if let Some(seed) = cluster.filter(|seed| *seed != opened.seed) {
            database.reseed(folder, seed)?;
            opened.seed = seed;
        }
        fs::remove_file(database.path().join(MARK)).map_err(|error| OpenError::Folder {
            folder: folder.into(),
            error,
        })?;
        Ok((database, opened))
    }

    /// Stores the new seed and deletes incomplete sets of dedup records, whose home shards depend on the old
    /// one.
    fn reseed(&self, folder: &Path, seed: Seed) -> Result<(), OpenError> {
        let (mut group, mut receipts) = (self.group(), Vec::<StoredReceipt>::new());
        let walked = self.walk(Family::Receipts, &mut |key, value| {
            if let Ok(Stored::Receipt(key, receipt)) = Stored::decode(Family::Receipts, key, value)
            {
                let message = receipts.first().map(|it| (it.key.origin, it.key.packet_id));
                if message != Some((key.origin, key.packet_id)) {
                    drop_if_partial(&mut receipts, &mut group);
                }
                receipts.push(StoredReceipt { key, receipt });
            }
            ControlFlow::Continue(())
        });
        walked.map_err(|error| unreadable(folder, &error))?;
        drop_if_partial(&mut receipts, &mut group);
        let key = MetaKey::Seed;
        group.put(Family::Meta, key.as_bytes(), &key.value(seed.0));
        self.write_synced(&group)
            .map_err(|error| failed(folder, error))
    }
}

/// Deletes the dedup records of one message unless they are complete, and empties `receipts`.
fn drop_if_partial(receipts: &mut Vec<StoredReceipt>, group: &mut Group<'_>) {
    if !is_fully_stored(receipts) {
        for receipt in &*receipts {
            let mut key = Vec::new();
            receipt.key.write_to(&mut key);
            group.delete(Family::Receipts, &key);
        }
    }
    receipts.clear();
}
