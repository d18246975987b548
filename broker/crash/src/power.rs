//! Simulates a power loss on the data directory of a killed process.
//!
//! The strace recording shows which bytes and directory entries a completed sync covered. The rest
//! may be removed or replaced by garbage, as on a real disk.

mod cut;
mod disk_state;

pub(crate) use cut::{DataLoss, cut};
pub(crate) use disk_state::DiskState;
