//! Keeps connections to the API and the cluster port from taking the store's file descriptors.
//!
//! MQTT connections never get a descriptor of the reserve. The store may need half of it. The three groups of sockets that
//! anyone can open (HTTP connections, HTTPS handshakes and cluster handshakes) may each have an eighth.

use std::os::fd::AsRawFd;
use std::sync::LazyLock;

use shard_uring::{OpenFiles, raise_open_files};

/// The limit that the shards have started with.
static OPEN_FILES: LazyLock<Option<OpenFiles>> =
    LazyLock::new(|| raise_open_files().ok().map(OpenFiles::with_reserve));

/// The maximum size of the group that `socket` joins: `usual`, or the group's share once the reserve is in use.
pub(crate) fn group_max(socket: &impl AsRawFd, usual: usize) -> usize {
    // The kernel assigns the lowest free number.
    let number = u64::from(socket.as_raw_fd().unsigned_abs());
    let scarce = OPEN_FILES.filter(|files| number >= files.connections);
    let share =
        scarce.and_then(|files| usize::try_from((files.limit - files.connections) / 8).ok());
    share.map_or(usual, |share| share.min(usual))
}
