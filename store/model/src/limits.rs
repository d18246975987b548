//! Limits of the store, and what happens when each is reached.

/// Batches and reads in one shard's ring to the store. Full: the request is rejected, and the shard pauses its
/// publishers and retries.
pub const REQUESTS_MAX: usize = 256;

/// Outstanding reads per shard. Full: the read is rejected.
pub const PENDING_READS_MAX: usize = 64;

/// Operations per batch. Full: the shard starts a new batch, without splitting an atomic change.
pub const BATCH_OPERATIONS_MAX: usize = 4096;

/// Bytes that an entry takes, key included, if its message is shared and it came through up to four
/// subscriptions with identifiers. Full: further identifiers take four bytes each.
pub const SHARED_ENTRY_BYTES_MAX: usize = 64;

/// Bodies whose reference count is cached. Full: the oldest count is evicted, and a later sweep deletes its body.
pub const RECENT_BODIES_MAX: usize = 1 << 18;

/// Queue entries that the writer remembers, besides those of one operation. Full: it forgets them, and their removals
/// leave tombstones.
pub const RECENT_ENTRIES_MAX: usize = 1 << 15;

/// Decrements of uncached reference counts between sweeps. Full: a sweep begins.
pub const SWEEP_RELEASES: u64 = 1 << 16;

/// Records scanned per step of a sweep or session purge. Full: the next step continues.
pub const SWEEP_CHUNK: usize = 1024;

/// Records of each family that one step moves into quarantine with their session. The next step moves more.
pub const QUARANTINE_CHUNK: usize = 32;

/// Damaged records awaiting quarantine. Full: others stay in place until they are read again.
pub const DAMAGED_MAX: usize = 1024;

/// Entries in one chunk of a session's queue. Full: the next chunk takes the rest.
pub const CHUNK_ENTRIES_MAX: usize = 256;

/// Bytes of messages in one chunk, above which it ends; a single message may be larger. Full: the
/// next chunk takes the rest.
pub const CHUNK_BYTES_MAX: usize = 1 << 20;

/// Reference counts that a check verifies per pass. Full: it scans all queues again for the rest.
pub const CHECK_BODIES_MAX: usize = 1 << 20;

/// Findings that a check lists. Full: further ones are only counted.
pub const FINDINGS_MAX: usize = 1000;

/// Bytes of a snapshot chunk, above which it ends; a single record may be larger. Full: the next chunk takes the rest.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = 256 << 10;

/// Bytes of a page of a stream, above which it ends. Full: the next page takes the rest.
pub const STREAM_PAGE_BYTES_MAX: u64 = 128 << 10;

/// Messages of a stream that one read examines. Full: the next read continues.
pub const STREAM_SCAN_RECORDS_MAX: u64 = 8192;

/// Bytes of those messages. Full: the same.
pub const STREAM_SCAN_BYTES_MAX: u64 = 8 << 20;

/// Leading levels of a topic that the topic index has terms for. Deeper levels of a wildcard filter select nothing.
pub const INDEX_LEVELS_MAX: u64 = 16;

/// Messages that a segment lists for one term. With more, a scan is faster, and the term is marked as frequent.
pub const INDEX_POSTINGS_MAX: usize = 1024;

/// A segment with fewer small messages is not indexed.
pub const INDEX_MESSAGES_MIN: u64 = 32;

/// Point lookups after which an indexed read begins no further segment. The next read continues.
pub const INDEX_LOOKUPS_MAX: usize = 1024;

/// Segments that one update of the index deletes. The next update continues.
pub const INDEX_REMOVALS_MAX: usize = 256;

/// Bytes of a message that is copied into each partition that wants it. A larger one is pooled.
pub const UNPOOLED_BYTES_MAX: usize = 512;

/// Pooled messages that the writer knows to be stored. At the limit it forgets them, and may write one again.
pub const RECENT_POOLED_MAX: usize = 1 << 16;

/// Bytes of newly pooled messages that count as one of [`SWEEP_RELEASES`].
pub const POOLED_BYTES_PER_RELEASE: u64 = 4096;
