//! The key range of an interest table and the layout of its fingerprints.

use core::ops::RangeInclusive;

use wire_message::{Seed, ShardId};

use super::exact::{Fingerprint, PEER_BITS};
use super::page::{bits_of, mask};

/// Bits of a hash that name its bucket: see `shard_topics::Bucket`.
const BUCKET_BITS: u32 = 16;

/// The shard and precision of a [`RemoteInterest`](super::RemoteInterest).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope {
    /// This shard.
    pub shard: ShardId,
    /// Shards of this process.
    pub shards: usize,
    /// The hash seed that all nodes share.
    pub seed: Seed,
    /// Bits that distinguish filters and peers, 29 to 48. With `n` filters spread evenly over all peers, a peer's false
    /// positive rate is `n` to `2 n` in 2^`precision`. Each extra bit halves the rate and costs one bit per filter.
    pub precision: u32,
}

/// The minimum includes all bits that locate a fingerprint in the table; the maximum leaves room for the peer number.
pub(super) const PRECISIONS: RangeInclusive<u32> = 29..=48;

impl Scope {
    /// Bits of a fingerprint.
    pub(super) const fn bits(self) -> u32 {
        self.lower_bits() + self.row_bits() + PEER_BITS
    }

    /// Builds a fingerprint. From low to high: bits of the hash's upper half, which select page and part; the
    /// bucket's index within this shard (its row); and the bits that the table may truncate.
    pub(super) const fn fingerprint(self, hash: u64) -> Fingerprint {
        let (lower_bits, row_bits) = (self.lower_bits(), self.row_bits());
        let (row, upper) = (bucket(hash) / self.shards as u64, hash >> 32);
        let last = upper >> lower_bits & mask(PEER_BITS);
        let lower = upper & mask(lower_bits);
        Fingerprint((last << row_bits | row) << lower_bits | lower)
    }

    /// Whether this shard owns the exact filter with this hash.
    pub(super) const fn owns(self, hash: u64) -> bool {
        bucket(hash) % self.shards as u64 == self.shard.index() as u64
    }

    /// Recovers the bucket from a fingerprint on this shard, even a truncated one.
    pub(super) fn bucket(self, fingerprint: Fingerprint) -> usize {
        let row = fingerprint.0 >> self.lower_bits() & mask(self.row_bits());
        let row = usize::try_from(row).expect("a bucket has 16 bits");
        row * self.shards + self.shard.index()
    }

    const fn lower_bits(self) -> u32 {
        self.precision - BUCKET_BITS - PEER_BITS
    }

    /// Bits for the buckets of one shard.
    const fn row_bits(self) -> u32 {
        bits_of(mask(BUCKET_BITS) / self.shards as u64)
    }
}

const fn bucket(hash: u64) -> u64 {
    hash & mask(BUCKET_BITS)
}
