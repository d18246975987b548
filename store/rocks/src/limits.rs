//! Bounds between shards and the store's threads.

use core::time::Duration;

/// Events other than answers that wait for one shard. Full: the store keeps the latest of each kind
/// and tells it when there is room; both kinds are cumulative.
pub const EVENTS_MAX: usize = 64;

/// Bytes of a group, above which no further batch is taken into it; one batch may be larger. Full:
/// the next group takes the rest.
pub const GROUP_BYTES_MAX: usize = 8 << 20;

/// Bytes of a group of an import. Full: it is written.
pub const IMPORT_GROUP_BYTES: usize = 1 << 20;

/// How long a group waits that there was no room for. Full: it is tried again.
pub const FULL_RETRY: Duration = Duration::from_millis(50);

/// How long a look at the free room of the device counts. Full: there is another look.
pub const ROOM_LASTS: Duration = Duration::from_millis(100);

/// How long events wait that there was no room for. Full: they are tried again.
pub const TELL_RETRY: Duration = Duration::from_millis(2);

/// How long upkeep rests after the disk could not be read. Full: it is tried again.
pub const UPKEEP_REST: Duration = Duration::from_mins(1);

/// Folders nested in a data directory that is backed up. Full: the backup fails and names the folder.
pub const STATE_DEPTH_MAX: usize = 16;

/// Files that the database keeps open; fewer under a low limit of the process. Full: the one not used for longest is closed.
pub const OPEN_FILES_MAX: i32 = 512;

/// Bytes of write-ahead logs. Full: the memory table that holds the oldest of them is written out.
pub const LOG_BYTES_MAX: u64 = 256 << 20;

/// Logs whose groups are all in tables, kept to be written again. Full: further ones are removed.
pub const LOGS_KEPT: usize = 2;

/// Bytes of a log that is made before there is one to be written again. Full: the log becomes longer, and syncs take
/// longer meanwhile.
pub const LOG_READY_BYTES: usize = 24 << 20;

/// Time that a megabyte of such a log may take to be written. Full: no more is, and logs grow when they are written to.
pub const LOG_PIECE_TIME_MAX: Duration = Duration::from_millis(100);

/// Memory tables of a family that wait to be written out. Full: writes wait; from one fewer on they are slowed.
pub const MEMORY_TABLES_MAX: i32 = 8;

/// Bytes of a table that is being written and has not begun to go to the disk. Full: they are sent there.
pub const TABLE_BYTES_UNSYNCED: u64 = 1 << 20;

/// Tables of a family whose records come and go, that are as they were written out. Full: they are merged.
pub const UNMERGED_TABLES_MAX: i32 = 10;

/// The longest group latency that is told apart, microseconds. Full: longer ones count as this.
pub const LATENCY_US_MAX: u64 = 600_000_000;
