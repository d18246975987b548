//! Open file limits that keep all databases within the descriptors withheld from clients.

use nix::sys::resource::{Resource, getrlimit};

use crate::limits::OPEN_FILES_MAX;

/// `RocksDB` takes no lower limit.
const OPEN_FILES_MIN: i32 = 20;

/// For the store: an eighth of the process's limit.
pub(crate) fn of_store() -> i32 {
    // The broker raises its soft limit to the hard one.
    let limit = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(_, hard)| hard);
    let share = i32::try_from(limit / 8).unwrap_or(i32::MAX);
    share.clamp(OPEN_FILES_MIN, OPEN_FILES_MAX)
}

/// For a KV table, or a copy of the store that is being exported: an eighth of the store's.
pub(crate) fn of_others() -> i32 {
    (of_store() / 8).max(OPEN_FILES_MIN)
}
