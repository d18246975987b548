//! The isolated tenants: what the operator has set for each, and what each has used.
//!
//! All of it is also in memory. On disk, a tenant's record is a JSON object under its name. Its totals are a grow-only counter:
//! one JSON array under `NAME/WRITER` for each node that has served it. So any node has the totals of a node that is lost.

#[cfg(test)]
mod tests;
mod usage;

use core::ops::{Bound, ControlFlow};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock};

use broker_config::TenantsConfig;
use serde::{Deserialize, Serialize};
use shard_engine::limits::COUNTED_TENANTS_MAX;
use shard_engine::{TenantSettings, TenantTable, TenantTotals};
use tokio::sync::Notify;

pub use self::usage::TenantUsage;
use super::lww_map::{LwwMap, RemoteChanges};
use crate::sync::{locked, read_locked, write_locked};

/// Size of the table's cache. It is read only for writes.
const CACHE_BYTES: usize = 1 << 20;

/// The version of the storage format.
const FORMAT: &[u8] = b"1";

/// What the operator has set for a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct TenantRecord {
    /// Free text.
    pub description: String,
    /// The keys of `tenants` that it overrides, each with its value as in a configuration file.
    pub limits: BTreeMap<String, String>,
    /// Whether its clients are admitted.
    pub state: TenantState,
}

/// How far a tenant is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TenantState {
    /// Its clients are admitted.
    #[default]
    Active,
    /// Its clients are refused, and some of its data may be left.
    Removing,
    /// Only this record is left, which keeps its clients out.
    Removed,
}

/// Why a tenant was not changed.
#[derive(Debug, thiserror::Error)]
pub enum TenantError {
    /// A limit is unknown or invalid.
    #[error("{0}")]
    Invalid(String),
    /// The node's table has no room.
    #[error("the limit of about {COUNTED_TENANTS_MAX} tenants is reached")]
    TooMany,
    /// The record can't be stored.
    #[error("the tenant can't be stored: {0}")]
    Io(#[from] io::Error),
}

/// The tenants of the cluster. The methods that change something may block on disk I/O.
#[derive(Debug)]
pub struct TenantStore {
    map: LwwMap,
    table: Arc<TenantTable>,
    /// Held for each write, so that the disk, the index and the table change in the same order.
    write_lock: Mutex<()>,
    index: RwLock<Index>,
    /// Notified when the limits of connected clients change.
    pub(crate) changed: Notify,
}

#[derive(Debug)]
struct Index {
    defaults: TenantsConfig,
    records: BTreeMap<Box<str>, TenantRecord>,
    /// The stored totals by writer, of every tenant that is listed.
    listed: BTreeMap<Box<str>, BTreeMap<Box<str>, TenantTotals>>,
}

/// A key with its value, or `None` to delete it.
type Row = (String, Option<Vec<u8>>);

impl TenantStore {
    /// Opens the table in `folder`, creating it if necessary.
    ///
    /// # Errors
    ///
    /// Fails if the table is unreadable or of a later format, or another process has it open.
    pub fn open(folder: &Path, defaults: &TenantsConfig) -> io::Result<Self> {
        let store = Self {
            map: LwwMap::open(folder, CACHE_BYTES)?,
            table: Arc::new(TenantTable::new(defaults.settings())),
            write_lock: Mutex::default(),
            index: RwLock::new(Index {
                defaults: defaults.clone(),
                records: BTreeMap::new(),
                listed: BTreeMap::new(),
            }),
            changed: Notify::new(),
        };
        if store.map.find(&[])?.is_some_and(|it| it != FORMAT) {
            let message = format!("{} has an unknown format", folder.display());
            return Err(io::Error::other(message));
        }
        let (is_restored, mut ranked) = (store.map.is_restored(), Vec::new());
        store.map.walk(&[], &mut |key, value| {
            store.apply(&mut write_locked(&store.index), key, Some(value));
            if is_restored && let Ok(totals) = serde_json::from_slice::<TenantTotals>(value) {
                let sum = totals.into_iter().fold(0, u64::saturating_add);
                ranked.push((key.to_vec(), value.to_vec(), sum));
            }
            ControlFlow::Continue(())
        })?;
        // The nodes of a cluster restore archives of different ages.
        if !ranked.is_empty() {
            store.map.rank_restored(ranked)?;
        }
        store.map.finish_restore()?;
        Ok(store)
    }

    /// The row with the larger of each total of two rows; `None` unless both hold totals.
    pub(crate) fn larger_totals(one: &[u8], other: &[u8]) -> Option<Vec<u8>> {
        let read = |row: &[u8]| serde_json::from_slice::<TenantTotals>(row).ok();
        let (one, other) = (read(one)?, read(other)?);
        let larger: TenantTotals = core::array::from_fn(|it| one[it].max(other[it]));
        serde_json::to_vec(&larger).ok()
    }

    /// The limits and counters that the shards use.
    #[must_use]
    pub const fn table(&self) -> &Arc<TenantTable> {
        &self.table
    }

    /// A tenant's record, if an operator has created or removed it.
    #[must_use]
    pub fn record(&self, name: &str) -> Option<TenantRecord> {
        read_locked(&self.index).records.get(name).cloned()
    }

    /// Whether a tenant is removed, or is being removed.
    #[must_use]
    pub fn is_removed(&self, name: &str) -> bool {
        let record = self.record(name);
        record.is_some_and(|it| it.state != TenantState::Active)
    }

    /// The number of tenants that are created or have used something.
    #[must_use]
    pub fn count(&self) -> usize {
        read_locked(&self.index).listed.len()
    }

    /// Up to `limit` of their names that follow `after`, in order.
    #[must_use]
    pub fn names(&self, after: Option<&str>, limit: usize) -> Vec<Box<str>> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let index = read_locked(&self.index);
        let rest = index.listed.range::<str, _>((start, Bound::Unbounded));
        rest.take(limit).map(|(name, _)| name.clone()).collect()
    }

    /// The limits of a tenant with this record, with the defaults.
    ///
    /// # Errors
    ///
    /// A message that names the limit which is unknown or invalid.
    pub fn limits(&self, record: &TenantRecord) -> Result<TenantsConfig, String> {
        let index = read_locked(&self.index);
        index.defaults.overridden_by(&record.limits)
    }

    /// Creates or replaces a tenant's record, whose limits apply on return.
    ///
    /// # Errors
    ///
    /// [`TenantError`]; nothing changes then.
    pub fn set(&self, name: &str, record: &TenantRecord) -> Result<(), TenantError> {
        self.limits(record).map_err(TenantError::Invalid)?;
        self.table.find_or_add(name).ok_or(TenantError::TooMany)?;
        let text = serde_json::to_vec(record).map_err(io::Error::from)?;
        let _guard = locked(&self.write_lock);
        Ok(self.write(&[(name.to_owned(), Some(text))], || {})?)
    }

    /// Applies the limits of the configuration to every tenant that does not override them.
    pub(crate) fn set_defaults(&self, defaults: &TenantsConfig) {
        let mut index = write_locked(&self.index);
        if index.defaults != *defaults {
            index.defaults = defaults.clone();
            self.table.set_defaults(defaults.settings());
            for (name, _) in self.table.all() {
                self.enforce(&index, name);
            }
        }
    }

    pub(super) const fn map(&self) -> &LwwMap {
        &self.map
    }

    /// Merges another node's changes.
    pub(super) fn merge(&self, mut remote: RemoteChanges) -> io::Result<()> {
        let _guard = locked(&self.write_lock);
        remote.changes = self.map.newer(remote.changes)?;
        self.map.merge(&remote, &mut |_| FORMAT.to_vec())?;
        let mut index = write_locked(&self.index);
        for change in &remote.changes {
            self.apply(&mut index, &change.key, change.text.as_deref());
        }
        Ok(())
    }

    /// Stores rows and applies them. Readers see the effect of `along` at the same time. The caller holds the write lock.
    fn write(&self, rows: &[Row], along: impl FnOnce()) -> io::Result<()> {
        let entries = rows.iter();
        let entries = entries.map(|(key, value)| (key.as_bytes(), value.as_deref()));
        if !rows.is_empty() {
            self.map.change(entries.clone(), &mut |_| FORMAT.to_vec())?;
        }
        let mut index = write_locked(&self.index);
        for (key, value) in entries {
            self.apply(&mut index, key, value);
        }
        along();
        Ok(())
    }

    /// Applies a stored row. One that this version can't read counts as absent.
    fn apply(&self, index: &mut Index, key: &[u8], value: Option<&[u8]>) {
        let key = String::from_utf8_lossy(key);
        if let Some((name, writer)) = key.split_once('/') {
            if let Some(totals) = value.and_then(|it| serde_json::from_slice(it).ok()) {
                let writers = index.listed.entry(name.into()).or_default();
                writers.insert(writer.into(), totals);
            } else if let Some(writers) = index.listed.get_mut(name) {
                writers.remove(writer);
                index.unlist_if_gone(name);
            }
        } else if let Some(record) = value.and_then(|it| serde_json::from_slice(it).ok()) {
            index.records.insert((*key).into(), record);
            index.listed.entry((*key).into()).or_default();
            index.unlist_if_gone(&key);
            self.enforce(index, &key);
        }
    }

    /// Gives the shards a tenant's limits.
    fn enforce(&self, index: &Index, name: &str) {
        let settings = match index.records.get(name) {
            Some(record) if record.state != TenantState::Active => TenantSettings::removed(),
            Some(record) => {
                let own = index.defaults.overridden_by(&record.limits);
                own.as_ref().unwrap_or(&index.defaults).settings()
            }
            None => index.defaults.settings(),
        };
        if let Some(tenant) = self.table.find_or_add(name)
            && tenant.set_settings(settings)
            && tenant.connections() > 0
        {
            self.changed.notify_one();
        }
    }
}

impl Index {
    fn is_gone(&self, name: &str) -> bool {
        let record = self.records.get(name);
        record.is_some_and(|it| it.state == TenantState::Removed)
    }

    fn unlist_if_gone(&mut self, name: &str) {
        if self.is_gone(name) && self.listed.get(name).is_some_and(BTreeMap::is_empty) {
            self.listed.remove(name);
        }
    }
}
