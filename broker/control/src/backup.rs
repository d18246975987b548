//! Copies of the running store: checkpoints and archives.

mod archives;
mod checkpoints;
mod confirmation;
mod schedule;

pub use self::archives::{
    Archive, ArchiveError, INSTALLATION_FILE, RestorePlanner, restore_scheduled_archive,
};
pub(crate) use self::archives::{Archives, HISTORY_FILE};
pub use self::checkpoints::{Checkpoint, CheckpointError, Checkpoints};
pub use self::confirmation::RestartDelay;
pub use self::schedule::PendingRestore;
