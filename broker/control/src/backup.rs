//! Copies of the running store, which are checkpoints and archives, and the restore of an archive.

mod archives;
mod checkpoints;
mod confirmation;
mod preview;
mod restore;
mod schedule;
mod selection;

pub use self::archives::{Archive, ArchiveError, INSTALLATION_FILE, RestorePlanner};
pub(crate) use self::archives::{Archives, HISTORY_FILE};
pub use self::checkpoints::{Checkpoint, CheckpointError, Checkpoints};
pub use self::confirmation::RestartDelay;
pub use self::preview::{EntryCounts, RestorePreview, RestoreReason, RestoreRequest};
pub use self::restore::{RestoreError, RestoreTarget, Restored};
pub use self::schedule::restore_scheduled_archive;
