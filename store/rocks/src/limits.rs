//! Bounds between shards and the store's threads.

use core::time::Duration;

/// Queued state and durability events per shard. Full: the store keeps the latest of each kind and sends it later;
/// both are cumulative.
pub const EVENTS_MAX: usize = 64;

/// Bytes of a group, above which no further batch is taken into it; one batch may be larger. Full:
/// the next group takes the rest.
pub const GROUP_BYTES_MAX: usize = 8 << 20;

/// Key-value writes that are worth waking a writer thread for. At this count, a part of a group may end after the current
/// batch.
pub const PART_WRITES_MIN: usize = 128;

/// Bytes of a group of an import. Full: it is written.
pub const IMPORT_GROUP_BYTES: usize = 1 << 20;

/// Adjacent keys that an import deletes one by one. At this count, it deletes their range: many small ranges would slow down reads.
pub const IMPORT_RANGE_KEYS_MIN: usize = 1024;

/// Bytes of a frame that the verification of an archive decodes, which is more than any key. Full: the rest of the
/// frame is only checksummed.
pub const VERIFY_BUFFER_BYTES: usize = 1 << 20;

/// Retry interval for a group while the disk is full.
pub const FULL_RETRY: Duration = Duration::from_millis(50);

/// How long a successful free space check is cached.
pub const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The last part of the disk budget, unless an eighth is less. Within it, the disk pressure is high.
pub const HEADROOM_BYTES_MAX: u64 = 1 << 30;

/// The input of one compaction, whose output must fit into the reserve. A larger range takes several.
pub const COMPACTION_BYTES_MAX: u64 = 256 << 20;

/// Retry interval for events while a shard's ring is full.
pub const NOTIFY_RETRY: Duration = Duration::from_millis(2);

/// How long garbage collection pauses after a read error.
pub const GC_RETRY: Duration = Duration::from_mins(1);

/// Folders nested in a data directory that is backed up. Full: the backup fails and names the folder.
pub const STATE_DEPTH_MAX: usize = 16;

/// Files that the database keeps open; fewer under a low descriptor limit. Full: the least recently used one is
/// closed.
pub const OPEN_FILES_MAX: i32 = 512;

/// Total size of the WAL files. Full: the memtable with the oldest writes is flushed.
pub const LOG_BYTES_MAX: u64 = 256 << 20;

/// Obsolete WAL files kept for recycling. Full: further ones are deleted.
pub const LOGS_KEPT: usize = 2;

/// Size of a preallocated WAL file. Full: the file grows, and syncs are slower meanwhile.
pub const WAL_PREALLOCATED_BYTES: usize = 24 << 20;

/// Time allowed for preallocating one megabyte of WAL. Full: preallocation stops, and the files grow on demand.
pub const LOG_CHUNK_TIME_MAX: Duration = Duration::from_millis(100);

/// Memtables per family that await flushing. Full: writes stall; they are throttled from one below the limit.
pub const MEMTABLES_MAX: i32 = 8;

/// Bytes written to an SST file before writeback starts. Full: they are sent to the disk.
pub const TABLE_BYTES_UNSYNCED: u64 = 1 << 20;

/// Level 0 files of a family with short-lived records. Full: they are compacted.
pub const LEVEL0_FILES_MAX: i32 = 10;

/// Bytes of the level into which level 0 is compacted. A flushed table spans all keys, so each such compaction rewrites
/// that whole level, however cold its records are. Full: they move down a level.
pub const BASE_LEVEL_BYTES_MAX: u64 = 64 << 20;

/// Upper bound of the group latency histogram, in microseconds. Full: longer latencies are clamped.
pub const LATENCY_US_MAX: u64 = 600_000_000;

/// How much of the quarantine is read to count its records. Beyond that, their number is estimated.
pub(crate) const QUARANTINE_SCAN_BYTES_MAX: usize = 1 << 20;

/// Damaged blocks that one salvage handles. Full: the remaining ones make their tables unreadable.
pub(crate) const DAMAGED_BLOCKS_MAX: usize = 2048;

/// Repairs of a replica's store within 24 hours. Full: the node refuses to start.
pub(crate) const REFILLS_PER_DAY_MAX: usize = 3;

/// Bytes that one step of a verification reads. Full: the next step continues.
pub(crate) const VERIFY_STEP_BYTES: usize = 16 << 20;
