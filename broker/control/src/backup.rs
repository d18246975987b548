//! Copies of the running store: checkpoints and archives.

mod archives;
mod checkpoints;

pub(crate) use self::archives::Archives;
pub use self::archives::{Archive, ArchiveError, read_chosen_archive};
pub use self::checkpoints::{Checkpoint, CheckpointError, Checkpoints};
