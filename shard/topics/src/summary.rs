//! A bucket's interest summary, which shards read without querying its owner.

use wire_message::ShardId;

use crate::{BUCKETS, Bucket};

/// A superset of the shards with interest in a bucket. It shrinks only when the bucket becomes
/// empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Summary {
    #[default]
    Empty,
    /// Only non-shared subscriptions of this shard.
    Only(ShardId),
    /// Several shards, a shared subscription, or other nodes.
    Mixed,
}

impl Summary {
    /// The union of two summaries.
    pub(crate) fn join(self, other: Self) -> Self {
        match (self, other) {
            (Self::Empty, either) | (either, Self::Empty) => either,
            _ if self == other => self,
            _ => Self::Mixed,
        }
    }

    pub(crate) fn to_bits(self) -> u16 {
        match self {
            Self::Empty => 0,
            Self::Only(shard) => u16::from(shard.0) + 1,
            Self::Mixed => u16::MAX,
        }
    }

    pub(crate) fn from_bits(bits: u16) -> Self {
        match bits.checked_sub(1).map(u8::try_from) {
            None => Self::Empty,
            Some(Ok(shard)) => Self::Only(ShardId(shard)),
            Some(Err(_)) => Self::Mixed,
        }
    }
}

/// The number of subscriptions in each bucket that a shard owns.
#[derive(Debug)]
pub(crate) struct BucketCounts {
    counts: Box<[u32]>,
    shards: usize,
}

impl BucketCounts {
    pub(crate) fn new(shards: usize) -> Self {
        let counts = vec![0; BUCKETS.div_ceil(shards)].into();
        Self { counts, shards }
    }

    pub(crate) fn of(&mut self, bucket: Bucket) -> &mut u32 {
        &mut self.counts[bucket.index() / self.shards]
    }
}
