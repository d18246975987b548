//! Shared version counters that invalidate cached routes.

use core::sync::atomic::{AtomicU16, AtomicU32, AtomicU64, Ordering};

use cluster_link::{PEERS_MAX, Peer};
use wire_message::{Instant, SHARDS_MAX, ShardId};

use crate::bits::{high_64, low_64};
use crate::summary::Summary;
use crate::{BUCKETS, Bucket};

/// The prefix depths (1 to [`crate::DEPTH_MAX`]) at which wildcard filters have their key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DepthSet(u128);

impl DepthSet {
    /// Whether `depth` is in use.
    #[must_use]
    pub const fn contains(self, depth: usize) -> bool {
        self.0 >> depth & 1 == 1
    }

    /// Adds `depth`.
    pub fn insert(&mut self, depth: usize) {
        self.0 |= 1 << depth;
    }

    /// Removes `depth`.
    pub fn remove(&mut self, depth: usize) {
        self.0 &= !(1 << depth);
    }

    /// Whether no depth is in use.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The greatest depth; 0 if there is none.
    #[must_use]
    pub const fn deepest(self) -> usize {
        (self.0 | 1).ilog2() as usize
    }

    /// The depths of either set.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The depths in ascending order.
    pub fn iter(self) -> impl Iterator<Item = usize> {
        let mut left = self.0;
        core::iter::from_fn(move || {
            let depth = (left != 0).then(|| left.trailing_zeros())?;
            left &= left - 1;
            Some(depth as usize)
        })
    }
}

/// A version counter per bucket, the set of prefix depths in use with its own counter, and the
/// `$SYS` subscription counts.
///
/// This is the only routing state that several shards write. Each word has a single writer: the
/// bucket's owner, or the shard whose depths it holds. The exceptions are two counters, which are
/// only incremented and decremented, and the bitmap words, in which each bit has a single writer.
/// In a cluster, shards also publish here when they last heard from each node.
///
/// # Memory order
///
/// A writer updates its [`crate::Interest`], bumps the counter (`Release`), and then notifies the
/// subscriber. A reader loads the counters (`Acquire`) and then queries the owners. The
/// notification, the SUBACK and any publish that follows from it form a happens-before chain
/// through rings and the kernel. So the shard that routes such a publish sees the bump, finds its
/// cached route stale, and queries the owner after the update.
///
/// Depth bits are set before the depth counter is bumped, and read after it is loaded. A reader
/// that sees the old set therefore has the old count, and fails validation. The same holds for a
/// bucket's summary and Bloom filter, and its counter.
#[derive(Debug)]
pub struct RouteVersions {
    counters: Box<[AtomicU32]>,
    /// By bucket; empty with one shard, and in a cluster.
    summaries: Box<[AtomicU16]>,
    /// A bit for each bucket whose summary is not empty: few enough to stay in the CPU's cache.
    in_use: Box<[AtomicU64]>,
    /// By bucket, a Bloom filter of its keys, which is cleared when the bucket empties. Empty like `summaries`.
    keys: Box<[AtomicU32]>,
    depths: Box<[[AtomicU64; 2]]>,
    depth_counter: AtomicU32,
    /// The number of `$SYS` subscriptions per shard.
    system: Box<[AtomicU32]>,
    shards: usize,
    /// Per shard and node: when the shard last heard from the node.
    heard: Box<[AtomicU64]>,
    /// Whether other nodes may want topics too.
    in_cluster: bool,
}

/// A key's two bits in its bucket's Bloom filter. They come from other bits of the hash than the bucket does.
const fn bloom_bits(hash: u64) -> u32 {
    (1 << (hash >> 59)) | (1 << ((hash >> 54) & 31))
}

impl RouteVersions {
    /// Counters for a process of `shards` shards, all zero, 648 KiB and 8 KiB per shard.
    ///
    /// # Panics
    ///
    /// If `shards` is 0 or more than [`SHARDS_MAX`].
    #[must_use]
    pub fn new(shards: usize) -> Self {
        assert!(
            (1..=SHARDS_MAX).contains(&shards),
            "a process has 1 to {SHARDS_MAX} shards"
        );
        Self {
            summaries: (0..if shards > 1 { BUCKETS } else { 0 })
                .map(|_| AtomicU16::new(0))
                .collect(),
            keys: (0..if shards > 1 { BUCKETS } else { 0 })
                .map(|_| AtomicU32::new(0))
                .collect(),
            in_use: (0..BUCKETS / 64).map(|_| AtomicU64::new(0)).collect(),
            counters: (0..BUCKETS).map(|_| AtomicU32::new(0)).collect(),
            depths: (0..shards)
                .map(|_| [AtomicU64::new(0), AtomicU64::new(0)])
                .collect(),
            depth_counter: AtomicU32::new(0),
            system: (0..shards).map(|_| AtomicU32::new(0)).collect(),
            shards,
            heard: Box::default(),
            in_cluster: false,
        }
    }

    /// Creates the counters for a cluster node.
    ///
    /// # Panics
    ///
    /// As [`Self::new`].
    #[must_use]
    pub fn in_cluster(shards: usize) -> Self {
        let pairs = 0..shards * PEERS_MAX;
        Self {
            heard: pairs.map(|_| AtomicU64::new(0)).collect(),
            in_cluster: true,
            summaries: Box::default(),
            keys: Box::default(),
            ..Self::new(shards)
        }
    }

    /// Whether this is a standalone process with one shard, whose index alone determines every
    /// route.
    #[must_use]
    pub const fn is_alone(&self) -> bool {
        self.shards == 1 && !self.in_cluster
    }

    /// Whether this process is a node of a cluster.
    #[must_use]
    pub const fn is_in_cluster(&self) -> bool {
        self.in_cluster
    }

    /// Shards of the process.
    #[must_use]
    pub const fn shards(&self) -> usize {
        self.shards
    }

    /// The counter of `bucket`.
    #[must_use]
    pub fn load(&self, bucket: Bucket) -> u32 {
        self.counters[bucket.index()].load(Ordering::Acquire)
    }

    /// Invalidates the routes that depend on `bucket`. Only its owner may call this.
    pub fn bump(&self, bucket: Bucket) {
        let counter = &self.counters[bucket.index()];
        // There is a single writer, so no atomic read-modify-write is needed.
        let value = counter.load(Ordering::Relaxed);
        counter.store(value.wrapping_add(1), Ordering::Release);
    }

    /// The shards with interest in `bucket`. Remote interest is not tracked per bucket.
    pub(crate) fn summary(&self, bucket: Bucket) -> Summary {
        let Some(bits) = self.summaries.get(bucket.index()) else {
            return Summary::Mixed;
        };
        let word = self.in_use[bucket.index() / 64].load(Ordering::Acquire);
        if word >> (bucket.index() % 64) & 1 == 0 {
            return Summary::Empty;
        }
        Summary::from_bits(bits.load(Ordering::Acquire))
    }

    /// False if certainly no filter has the key with this hash.
    pub(crate) fn may_have_key(&self, hash: u64) -> bool {
        let (index, bits) = (Bucket::of(hash).index(), bloom_bits(hash));
        self.keys.get(index).is_none_or(|keys| {
            self.in_use[index / 64].load(Ordering::Acquire) >> (index % 64) & 1 == 1
                && keys.load(Ordering::Acquire) & bits == bits
        })
    }

    /// Adds a key to its bucket's Bloom filter. Only the owner may call this, before it bumps the counter.
    pub(crate) fn add_key(&self, hash: u64) {
        if let Some(keys) = self.keys.get(Bucket::of(hash).index()) {
            keys.store(
                keys.load(Ordering::Relaxed) | bloom_bits(hash),
                Ordering::Release,
            );
        }
    }

    /// Sets a summary. Only the bucket's owner may call this, before it bumps the counter.
    pub(crate) fn set_summary(&self, bucket: Bucket, summary: Summary) {
        if let Some(bits) = self.summaries.get(bucket.index()) {
            bits.store(summary.to_bits(), Ordering::Release);
            let (word, bit) = (
                &self.in_use[bucket.index() / 64],
                1 << (bucket.index() % 64),
            );
            if summary == Summary::Empty {
                word.fetch_and(!bit, Ordering::AcqRel);
                self.keys[bucket.index()].store(0, Ordering::Release);
            } else {
                word.fetch_or(bit, Ordering::AcqRel);
            }
        }
    }

    /// Invalidates all cached routes. Any shard may call this.
    pub fn bump_all(&self) {
        self.depth_counter.fetch_add(1, Ordering::AcqRel);
    }

    /// The sum of the counters of `buckets` and of the counter of depths. Counters only grow, so it
    /// stays the same only while all of them do.
    pub(crate) fn sum(&self, buckets: &[Bucket], depth_counter: u32) -> u64 {
        let counters = buckets.iter().map(|bucket| u64::from(self.load(*bucket)));
        counters.fold(u64::from(depth_counter), |sum, counter| sum + counter)
    }

    /// The counter of the set of depths.
    #[must_use]
    pub fn load_depth_counter(&self) -> u32 {
        self.depth_counter.load(Ordering::Acquire)
    }

    /// The depths in use on any shard. Load the depth counter first.
    #[must_use]
    pub fn depths(&self) -> DepthSet {
        let words = self
            .depths
            .iter()
            .fold([0, 0], |[low, high], [more_low, more_high]| {
                [
                    low | more_low.load(Ordering::Acquire),
                    high | more_high.load(Ordering::Acquire),
                ]
            });
        DepthSet(u128::from(words[1]) << 64 | u128::from(words[0]))
    }

    /// Publishes a shard's `$SYS` subscription count. Like [`Self::bump`], this must precede the
    /// SUBACK.
    pub fn set_system(&self, shard: ShardId, subscriptions: u32) {
        self.system[shard.index()].store(subscriptions, Ordering::Release);
    }

    /// Whether any session of the process has a subscription below `$SYS`.
    #[must_use]
    pub fn has_system(&self) -> bool {
        let shards = self.system.iter();
        shards
            .map(|shard| shard.load(Ordering::Acquire))
            .any(|count| count > 0)
    }

    /// Publishes when `shard` last heard from a node, or the maximum time while input from it is
    /// unprocessed. Needs no memory ordering.
    pub fn set_heard(&self, shard: ShardId, node: Peer, at: Instant) {
        let position = shard.index() * PEERS_MAX + usize::from(node.0);
        if let Some(heard) = self.heard.get(position) {
            heard.store(at.as_nanos(), Ordering::Relaxed);
        }
    }

    /// When any shard last heard from a node: see [`Self::set_heard`].
    #[must_use]
    pub fn heard_at(&self, node: Peer) -> Instant {
        let shards = self.heard.as_chunks::<PEERS_MAX>().0.iter();
        let heard = shards.filter_map(|nodes| nodes.get(usize::from(node.0)));
        let last = heard.map(|heard| heard.load(Ordering::Relaxed)).max();
        last.map_or(Instant::ZERO, Instant::from_nanos)
    }

    /// Publishes the depths in use among the filters that `owner` owns.
    pub fn set_depths(&self, owner: ShardId, depths: DepthSet) {
        let [low, high] = &self.depths[owner.index()];
        let value = depths.0;
        low.store(low_64(value), Ordering::Release);
        high.store(high_64(value), Ordering::Release);
        self.depth_counter.fetch_add(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bump_moves_the_sum_of_every_list_with_the_bucket() {
        let versions = RouteVersions::new(4);
        let (with, without) = ([Bucket(7), Bucket(9)], [Bucket(8), Bucket(9)]);
        let before = (versions.sum(&with, 0), versions.sum(&without, 0));
        versions.bump(Bucket(7));
        assert_eq!(versions.load(Bucket(7)), 1);
        assert_ne!(versions.sum(&with, 0), before.0);
        assert_eq!(versions.sum(&without, 0), before.1);
    }

    #[test]
    fn somebody_listens_below_sys_while_any_shard_says_so() {
        let versions = RouteVersions::new(2);
        assert!(!versions.has_system());
        versions.set_system(ShardId(1), 2);
        versions.set_system(ShardId(0), 0);
        assert!(versions.has_system());
        versions.set_system(ShardId(1), 0);
        assert!(!versions.has_system());
    }

    #[test]
    fn a_node_is_heard_when_any_shard_hears_it() {
        let versions = RouteVersions::in_cluster(3);
        let (node, other, at) = (Peer(0), Peer(126), Instant::from_secs);
        versions.set_heard(ShardId(2), node, at(7));
        versions.set_heard(ShardId(0), node, at(5));
        versions.set_heard(ShardId(1), other, at(9));
        assert_eq!(
            (versions.heard_at(node), versions.heard_at(other)),
            (at(7), at(9))
        );
    }

    #[test]
    fn depths_are_those_of_all_shards() {
        let versions = RouteVersions::new(2);
        let (mut first, mut second) = (DepthSet::default(), DepthSet::default());
        first.insert(1);
        first.insert(crate::DEPTH_MAX);
        second.insert(64);
        versions.set_depths(ShardId(0), first);
        versions.set_depths(ShardId(1), second);
        assert!(versions.depths().iter().eq([1, 64, crate::DEPTH_MAX]));
        assert_eq!(versions.load_depth_counter(), 2);
        first.remove(1);
        versions.set_depths(ShardId(0), first);
        assert_eq!(versions.depths(), first.union(second));
        assert!(!versions.depths().contains(1) && versions.depths().contains(64));
    }
}
