//! Opens the store and formats its errors.

use std::error::Error;
use std::sync::Arc;

use shard_uring::take_short_slices;
use store_model::{Number, UnixMillis, WallClock};
use store_rocks::{Database, OpenError, Opened, Options, Port, Settings, Store, Wake};
use tracing::warn;
use wire_message::Seed;

use super::StoreSettings;
use crate::start_error::StartError;

/// A store whose threads do not run yet.
#[derive(Debug)]
pub(crate) struct OpenStore {
    pub(crate) database: Database,
    pub(crate) opened: Opened,
    pub(crate) settings: Settings,
}

impl OpenStore {
    /// The hash seed, which was fixed when the store was created.
    pub(crate) const fn seed(&self) -> Seed {
        self.opened.seed
    }

    /// The first record number that this process may allocate.
    pub(crate) const fn first(&self) -> Number {
        self.opened.first
    }

    /// Starts the store's threads, for `shards`.
    pub(crate) fn start(
        self,
        clock: WallClock,
        shards: Vec<Arc<dyn Wake>>,
    ) -> Result<(Store, Vec<Port>), StartError> {
        let started = Store::start(self.database, self.opened, self.settings, clock, shards);
        started.map_err(|error| StartError::Thread(error.to_string()))
    }
}

/// Opens the store, or creates it with the hash seed `seed`. A freshly imported store adopts the `cluster` seed.
pub(crate) fn open(
    settings: &StoreSettings,
    seed: Seed,
    cluster: Option<Seed>,
) -> Result<OpenStore, StartError> {
    let options = Options {
        memory_bytes: settings.memory_bytes,
        reserve_bytes: settings.reserve_bytes,
        writers: settings.writers,
    };
    let opened = if settings.is_volatile {
        Database::open_volatile(&settings.folder, options, seed)
    } else {
        Database::open_to_serve(&settings.folder, options, seed, cluster)
    };
    let (database, opened) = opened.map_err(|error| start_error(settings, &error))?;
    let settings = Settings {
        sync_interval: settings.sync_interval,
        readers: settings.readers,
        preallocates_wal: !settings.is_volatile,
        budget_bytes: (!settings.is_volatile).then_some(settings.bytes_max),
        prepare: request_short_slices,
        ..Settings::default()
    };
    Ok(OpenStore {
        database,
        opened,
        settings,
    })
}

/// Converts the store between standalone and cluster use. A cluster node moves unpartitioned data into import
/// sources; a standalone broker merges the import sources into its store.
pub(crate) fn convert_for_mode(
    store: &mut OpenStore,
    settings: &StoreSettings,
    is_replicated: bool,
    now: UnixMillis,
) -> Result<(), StartError> {
    let Some(data_dir) = settings.folder.parent().filter(|_| !settings.is_volatile) else {
        return Ok(());
    };
    let converted = if is_replicated {
        store.database.set_aside(data_dir)
    } else if store.database.has_lost_data() {
        let set_aside = store.database.set_aside(data_dir);
        set_aside.and_then(|()| {
            store
                .database
                .absorb_sources(data_dir, &mut store.opened, now)
        })
    } else if store.database.has_partitions() {
        let reason = "the store holds partitions of a cluster, but `cluster.key_file` is not set; to run alone, use `skein data export` \
    and `skein data import` into an empty directory";
        return Err(StartError::Store(reason.to_owned()));
    } else {
        store
            .database
            .absorb_sources(data_dir, &mut store.opened, now)
    };
    converted.map_err(|error| StartError::Store(format!("convert the store: {error}")))
}

/// Lets the store's thread be scheduled promptly after disk I/O, even when the shards are busy.
fn request_short_slices() {
    if let Err(error) = take_short_slices() {
        warn!(code = "store_slices_refused", %error, "Could not shorten the store thread's time slice; it may wait longer for a CPU");
    }
}

/// Formats an error and its sources, separated by colons.
#[must_use]
pub fn error_chain(error: &dyn Error) -> String {
    let mut reason = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        reason = format!("{reason}: {cause}");
        source = cause.source();
    }
    reason
}

/// Builds an error message that includes all causes and the folder.
fn start_error(settings: &StoreSettings, error: &OpenError) -> StartError {
    let mut reason = error_chain(error);
    let folder = settings.folder.display().to_string();
    if !reason.contains(&folder) {
        reason = format!("store in {folder}: {reason}");
    }
    StartError::Store(reason)
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::num::NonZeroUsize;
    use std::path::PathBuf;
    use std::time::Duration;

    use store_model::FormatError;

    use super::*;

    /// The error message for a store in `/data/store`.
    fn message(error: &OpenError) -> String {
        let settings = StoreSettings {
            is_volatile: false,
            folder: PathBuf::from("/data/store"),
            sync_interval: Duration::ZERO,
            bytes_max: u64::MAX,
            reserve_bytes: 0,
            memory_bytes: 0,
            readers: NonZeroUsize::MIN,
            writers: NonZeroUsize::MIN,
        };
        start_error(&settings, error).to_string()
    }

    #[test]
    fn errors_name_the_folder_once_and_include_their_cause() {
        let folder = PathBuf::from("/data/store");
        assert_eq!(
            message(&FormatError::Newer { found: 9 }.into()),
            "store in /data/store: store has format 9, this program reads up to 3"
        );
        let error = io::ErrorKind::PermissionDenied.into();
        assert_eq!(
            message(&OpenError::Folder {
                folder: folder.clone(),
                error
            }),
            "use /data/store as the data directory: permission denied"
        );
        assert_eq!(
            message(&OpenError::InUse { folder }),
            "store in /data/store is in use by another process"
        );
    }
}
