//! Bounds of streams and queues, and what happens at each.

use std::time::Duration;

/// Subscriptions to streams and queues on a shard. Full: SUBACK has 0x97.
pub(crate) const READERS_MAX: usize = 65_536;

/// Those of one session. Full: the same.
pub(crate) const SESSION_READERS_MAX: usize = 64;

/// Admin queries that await their leaders. Full: further ones are answered as unavailable.
pub(crate) const QUERIES_MAX: usize = 4096;

/// Messages in a page, and those that one consumer holds. Full: the next request continues.
pub(crate) const PAGE_RECORDS_MAX: usize = 256;

/// Pages that a reader has not delivered. Full: it requests no more.
pub(crate) const PAGES_MAX: usize = 2;

/// Memory for the newest messages of a stream that has readers. Full: older ones are read from the store.
pub(crate) const TAIL_BYTES_MAX: usize = 1 << 20;

/// The messages of a queue that its leader caches. At the limit, half of them are evicted and read again when needed.
pub(crate) const CACHE_RECORDS_MAX: usize = 4096;

/// Bytes of those messages. At the limit, half of them are evicted.
pub(crate) const CACHE_BYTES_MAX: u64 = 8 << 20;

/// Pages that a queue takes from the newest messages in one turn. Further ones are read from the store.
pub(crate) const LOADS_PER_TURN_MAX: usize = 16;

/// Messages of a queue that wait for a retry or for the dead-letter queue. At the limit, no new ones are read.
pub(crate) const RETRIES_MAX: usize = 100_000;

/// Keys whose order a queue tracks. At the limit, later messages wait until a key has none left.
pub(crate) const KEYS_MAX: usize = 100_000;

/// Offsets that are tracked per key. Later ones are found in the store when these are settled.
pub(crate) const KEY_OFFSETS_MAX: usize = 1024;

/// Those of all keys. At the limit, a key gets only [`KEY_OFFSETS_MIN`].
pub(crate) const ORDERED_OFFSETS_MAX: usize = 1 << 18;

/// Offsets that every key may track.
pub(crate) const KEY_OFFSETS_MIN: usize = 4;

/// Requests to append that a leader remembers. The repetition of an older one stores its messages twice.
pub(crate) const APPENDS_MAX: usize = 64;

/// The messages or kibibytes that a step of retention must remove for the next to follow at once.
pub(crate) const TRIM_STEP_MIN: u64 = 1024;

/// Messages of a stream that its topic index lacks, and that readers scan. At the limit, the next tick indexes them.
pub(crate) const UNINDEXED_MAX: u64 = 1024;

/// Epochs that a stream remembers. Beyond that the oldest is forgotten, and a reuse of its offsets goes unnoticed.
pub(crate) const EPOCHS_MAX: usize = 64;

/// How often retention and timeouts are checked.
pub(crate) const TICK: Duration = Duration::from_millis(250);

/// How often a reader repeats its request.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(1);

/// The silence after which a leader forgets a reader, and the deliveries of a consumer have failed.
pub(crate) const LEASE: Duration = Duration::from_secs(5);

/// How long a queue's new leader waits for the consumers to report what they hold.
pub(crate) const LEASE_RECOVERY: Duration = Duration::from_millis(1500);

/// How long an admin query waits for the leader.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a loaded stream stores messages without a declaration, which may be on its way.
pub(crate) const UNDECLARED_STORING: Duration = Duration::from_mins(1);
