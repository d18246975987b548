//! The table in which a node stores a [`LastSeen`], as JSON, for each enrolled device that it has served.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use shard_engine::Activity;
use store_rocks::KvTable;

use super::LastSeen;
use crate::access::UserStore;
use crate::sync::locked;

/// Size of the table's cache.
const CACHE_BYTES: usize = 8 << 20;

/// The age at which the record of a connected device is written again although only the time has changed.
const REFRESH_MS: u64 = 60_000;

/// The table, which is created with the first device. Every method may block on disk I/O.
#[derive(Debug)]
pub(crate) struct PresenceTable {
    folder: Option<PathBuf>,
    table: Mutex<Option<Arc<KvTable>>>,
    /// Held from reading samples until they are stored, so that none brings a removed record back.
    pub(crate) sampling: tokio::sync::Mutex<()>,
}

impl PresenceTable {
    pub(crate) fn new(data_dir: Option<&Path>) -> Self {
        Self {
            folder: data_dir.map(|it| it.join("presence")),
            table: Mutex::default(),
            sampling: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn exists(&self) -> bool {
        self.folder.as_deref().is_some_and(Path::exists)
    }

    /// The records of those `clients` that have one.
    pub(crate) fn read(&self, clients: &[Box<str>]) -> io::Result<BTreeMap<Box<str>, LastSeen>> {
        let mut found = BTreeMap::new();
        if self.exists() {
            let table = self.open()?;
            for client in clients {
                found.extend(find(&table, client)?.map(|last| (client.clone(), last)));
            }
        }
        Ok(found)
    }

    /// Applies the samples of enrolled devices in one write. Calls must not overlap.
    pub(crate) fn record(
        &self,
        mut samples: Vec<(Box<str>, Activity)>,
        users: &UserStore,
    ) -> io::Result<()> {
        let (table, mut changes) = (self.open()?, Vec::new());
        let order = |it: &Activity| (it.seen_at, it.connected_at, it.reason.is_some());
        samples.sort_by(|one, other| (&one.0, order(&one.1)).cmp(&(&other.0, order(&other.1))));
        for samples in samples.chunk_by(|one, other| one.0 == other.0) {
            let client = &samples[0].0;
            if !users
                .find(client)?
                .is_some_and(|it| it.password.is_for_device())
            {
                continue;
            }
            let before = find(&table, client)?;
            let after = samples.iter().fold(before.clone(), |last, (_, it)| {
                Some(LastSeen::after(last, it))
            });
            if let Some(after) = after.filter(|it| before.is_none_or(|old| is_stale(old, it))) {
                changes.push((client.as_bytes(), serde_json::to_vec(&after)?));
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        let entries = changes.iter().map(|(key, value)| (*key, Some(&value[..])));
        table.change(entries).map_err(io::Error::other)
    }

    /// Deletes the records of `clients`. The caller holds [`Self::sampling`].
    pub(crate) fn remove(&self, clients: &[Box<str>]) -> io::Result<()> {
        let found = self.read(clients)?;
        if found.is_empty() {
            return Ok(());
        }
        let entries = found.keys().map(|client| (client.as_bytes(), None));
        self.open()?.change(entries).map_err(io::Error::other)
    }

    fn open(&self) -> io::Result<Arc<KvTable>> {
        let mut table = locked(&self.table);
        if let Some(table) = &*table {
            return Ok(Arc::clone(table));
        }
        let folder = self.folder.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let opened = KvTable::open(folder, CACHE_BYTES).map_err(io::Error::other)?;
        Ok(Arc::clone(table.insert(Arc::new(opened))))
    }
}

/// A record that does not decode counts as missing, so the next sample replaces it.
fn find(table: &KvTable, client: &str) -> io::Result<Option<LastSeen>> {
    let value = table.find(client.as_bytes()).map_err(io::Error::other)?;
    Ok(value.and_then(|value| serde_json::from_slice(&value).ok()))
}

fn is_stale(stored: LastSeen, current: &LastSeen) -> bool {
    let seen_at = current.seen_at;
    seen_at.abs_diff(stored.seen_at) >= REFRESH_MS || *current != LastSeen { seen_at, ..stored }
}
