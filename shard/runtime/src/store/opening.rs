//! Opening the store, and why that fails.

use std::error::Error;
use std::sync::Arc;

use shard_uring::take_short_slices;
use store_model::{Number, WallClock};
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
    /// The seed of the process's hashes: that of the first start.
    pub(crate) const fn seed(&self) -> Seed {
        self.opened.seed
    }

    /// Where numbers begin.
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

/// Opens the store, or makes one that is keyed by `seed`. One that has just been imported takes the seed of the `cluster`.
pub(crate) fn open(
    settings: &StoreSettings,
    seed: Seed,
    cluster: Option<Seed>,
) -> Result<OpenStore, StartError> {
    let options = Options {
        memory_bytes: settings.memory_bytes,
        reserve_bytes: settings.reserve_bytes,
    };
    let opened = Database::open_to_serve(&settings.folder, options, seed, cluster);
    let (database, opened) = opened.map_err(|error| refused(settings, &error))?;
    let settings = Settings {
        sync_interval: settings.sync_interval,
        readers: settings.readers,
        long_logs: true,
        prepare: run_soon,
        ..Settings::default()
    };
    Ok(OpenStore {
        database,
        opened,
        settings,
    })
}

/// Has the store's thread run as soon as the disk has answered it, however busy shards are.
fn run_soon() {
    if let Err(error) = take_short_slices() {
        warn!(code = "store_slices_refused", %error, "Could not shorten the store thread's time slice; it may wait longer for a CPU");
    }
}

/// An error and what is below it, in one sentence.
#[must_use]
pub fn whole_reason(error: &dyn Error) -> String {
    let mut reason = error.to_string();
    let mut source = error.source();
    while let Some(below) = source {
        reason = format!("{reason}: {below}");
        source = below.source();
    }
    reason
}

/// The whole reason in one sentence, with the folder.
fn refused(settings: &StoreSettings, error: &OpenError) -> StartError {
    let mut reason = whole_reason(error);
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

    /// What an operator reads who has the store in `/data/store`.
    fn sentence(error: &OpenError) -> String {
        let settings = StoreSettings {
            folder: PathBuf::from("/data/store"),
            sync_interval: Duration::ZERO,
            reserve_bytes: 0,
            memory_bytes: 0,
            readers: NonZeroUsize::MIN,
        };
        refused(&settings, error).to_string()
    }

    #[test]
    fn every_reason_names_the_folder_once_and_what_is_below_it() {
        let folder = PathBuf::from("/data/store");
        assert_eq!(
            sentence(&FormatError::Newer { found: 9 }.into()),
            "store in /data/store: store has format 9, this program reads up to 2"
        );
        let error = io::ErrorKind::PermissionDenied.into();
        assert_eq!(
            sentence(&OpenError::Folder {
                folder: folder.clone(),
                error
            }),
            "use /data/store as the data directory: permission denied"
        );
        assert_eq!(
            sentence(&OpenError::InUse { folder }),
            "store in /data/store is in use by another process"
        );
    }
}
