//! Bounds of the map and of a replica.

use core::time::Duration;

/// Partitions of a map. Full: the map is not created.
pub const PARTITIONS_MAX: u16 = 4096;

/// The fewest partitions that a map gets unless the number is configured.
pub const PARTITIONS_AUTO_MIN: u16 = 256;

/// Entries that a leader has appended and not committed. Full: further appends are refused.
pub const UNCOMMITTED_ENTRIES_MAX: u64 = 1024;

/// Entries sent to a follower and not yet synced by it. Full: the rest waits in the leader's log.
pub(crate) const IN_FLIGHT_ENTRIES_MAX: u64 = 256;

/// Entries in one message. Full: the rest goes into the next.
pub(crate) const BATCH_ENTRIES_MAX: u64 = 64;

/// Copies that a commit needs once the partition has had that many in sync.
pub(crate) const IN_SYNC_MIN: usize = 2;

/// How often a leader with unfinished work probes silent followers and repeats its proposal.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// How long a leader waits for a follower to confirm a commit index, before it probes. Sending it can take a heartbeat's interval.
pub(crate) const COMMIT_NOTICE_TIMEOUT: Duration = Duration::from_secs(2);

/// Unsent bytes of a channel. Full: log entries and claim reports wait. Proxied connections have their own windows.
pub(crate) const CHANNEL_BYTES_MAX: usize = 4 << 20;

/// The bytes that the deferred frames of a channel hold back, as credit or as their own. At the limit, they are sent. It is a quarter of
/// the lowest high watermark of a connection.
pub(crate) const DEFERRED_CREDIT_MAX: u32 = 4 << 10;

/// Bytes of a frame, which must hold a turn's writes to one partition. Full: the receiver closes the channel.
pub(crate) const FRAME_BYTES_MAX: usize = 1 << 31;

/// Bytes of entries in one message; a single entry may be larger. Full: the rest goes into the next.
pub(crate) const APPEND_BYTES_MAX: usize = 1 << 20;

/// Bytes of applied entries that a partition keeps while all its replicas are in sync. Full: the oldest are trimmed, on
/// a busy node mostly before they leave the memtable. A follower that gets a map late may trim what the replica that this
/// map excludes lacks. If it then becomes the leader, that replica needs a snapshot.
pub(crate) const IN_SYNC_PARTITION_BYTES_MAX: u64 = 32 << 10;

/// The same for all partitions of a node. Full: each keeps its share.
pub(crate) const IN_SYNC_LOG_BYTES_MAX: u64 = 64 << 20;

/// How long a partition's committed entries wait to be applied together. It must be well above the time for which a leader
/// holds a removal, and a follower waits to learn of its commit.
pub(crate) const HELD_FOR: Duration = Duration::from_secs(1);

/// Bytes of such entries in a shard. Full: the partition that has waited longest is applied.
pub(crate) const HELD_BYTES_MAX: usize = 8 << 20;

/// Bytes of such entries in one partition, and those that one timeout applies, so that neither delays a turn or a sync
/// for long. Full: the partition is applied at once, and the others wait for the next timeout.
pub(crate) const RELEASED_BYTES_MAX: usize = 512 << 10;

/// Entries in a segment, the unit in which a log is trimmed. Full: a new segment begins.
pub(crate) const SEGMENT_ENTRIES_MAX: u64 = 256;

/// Entries trimmed at once, above which no further segment is taken. Full: the next entry or timeout trims more.
pub(crate) const TRIM_ENTRIES_MAX: u64 = 4096;

/// Snapshots that a shard sends to one node at once. Full: other partitions wait, and are probed again.
pub(crate) const SNAPSHOTS_MAX: usize = 4;

/// Leaders that a round of balancing begins to move. Full: the next round continues.
pub(crate) const MOVES_PER_ROUND_MAX: usize = 8;

/// A round moves this many times more followers, which disconnects nobody.
pub(crate) const FOLLOWER_MOVES_FACTOR: usize = 4;

/// The difference between two clocks, in milliseconds, beyond which the node in the minority is excluded.
pub(crate) const CLOCK_SKEW_MAX_MS: u64 = 60_000;

/// How often the exclusion of a node that stalls or flaps again doubles. Further relapses do not lengthen it.
pub(crate) const RELAPSES_MAX: u32 = 7;

/// Bytes of pooled messages that the other end of a channel caches. At the limit, the sender clears that cache.
pub(crate) const CACHED_BODY_BYTES_MAX: usize = 128 << 20;

/// How often those caches are cleared while no entry waits to be sent.
pub(crate) const CACHED_BODY_LIFETIME: Duration = Duration::from_secs(1);
