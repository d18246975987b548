//! The bucket of a key, which selects its version counter and its owner shard.

use wire_message::ShardId;

/// Version counters of a process.
pub const BUCKETS: usize = 1 << 16;

/// The maximum number of literal prefix levels in a filter's key.
///
/// Full: a longer prefix is truncated. The result is still a prefix of every matching topic, so no
/// match is missed. Such filters only share an owner.
pub const DEPTH_MAX: usize = 127;

/// The number of a version counter: the low 16 bits of a key's hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bucket(pub u16);

impl Bucket {
    /// The bucket of the key that hashes to `hash`.
    #[must_use]
    pub const fn of(hash: u64) -> Self {
        Self((hash & 0xffff) as u16)
    }

    /// The shard that owns the keys of this bucket.
    ///
    /// # Panics
    ///
    /// If `shards` is zero.
    #[must_use]
    pub fn owner(self, shards: usize) -> ShardId {
        let shard = usize::from(self.0) % shards;
        ShardId(u8::try_from(shard).expect("a process has at most SHARDS_MAX shards"))
    }

    /// The bucket as an index into a table of buckets.
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}
