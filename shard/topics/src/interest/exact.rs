//! The exact filters that a shard owns: hashes and counts, no texts.

use wire_message::ShardId;

use super::Mark;
use super::wanted::{ShardCount, ShardCounts};
use crate::bits::high_32;
use crate::pool::Pool;
use crate::table::Table;
use crate::{Bucket, Route};

/// Maps a filter's hash to the interested shards: about 11 bytes per filter with one shard.
///
/// Only the upper 32 bits and the bucket are stored. Filters that collide in both share their
/// shards, which costs an unnecessary hop. They also share a version, so no message is missed.
#[derive(Debug)]
pub(super) struct ExactInterest {
    table: Table,
    /// Sets that don't fit in a slot.
    sets: Pool<(Bucket, ShardCounts)>,
}

impl ExactInterest {
    pub(super) const fn new(table: Table) -> Self {
        Self {
            table,
            sets: Pool::new(),
        }
    }

    /// Adds one session; true if the set of shards, or of those with a persistent session, changed.
    pub(super) fn add(&mut self, hash: u64, shard: ShardId, mark: Mark) -> bool {
        self.change(hash, |set| set.add(shard, mark))
    }

    /// Removes one session. Returns true if the set of shards, or of those with a persistent
    /// session, changed.
    pub(super) fn remove(&mut self, hash: u64, shard: ShardId, mark: Mark) -> bool {
        self.change(hash, |set| set.remove(shard, mark))
    }

    /// Adds the shards that want the filter to a route.
    pub(super) fn route(&self, hash: u64, route: &mut Route) {
        let bucket = Bucket::of(hash);
        self.table.each(high_32(hash), |slot| match unpack(slot) {
            Slot::Inline(other, wanted) if other == bucket => ShardCounts::One(wanted).route(route),
            Slot::Inline(..) => {}
            Slot::Set(id) => {
                let (other, set) = self.sets.get(id);
                if *other == bucket {
                    set.route(route);
                }
            }
        });
    }

    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    /// Whether any shard wants the filter.
    pub(super) fn has(&self, hash: u64) -> bool {
        let bucket = Bucket::of(hash);
        let found = |slot| (self.bucket(slot) == bucket).then_some(());
        self.table.find(high_32(hash), found).is_some()
    }

    /// The number of persistent sessions that want the filter.
    pub(super) fn persistent_count(&self, hash: u64) -> u32 {
        let found = |slot| (self.bucket(slot) == Bucket::of(hash)).then_some(slot);
        match self.table.find(high_32(hash), found).map(unpack) {
            None => 0,
            Some(Slot::Inline(_, wanted)) => wanted.persistent,
            Some(Slot::Set(id)) => self.sets.get(id).1.persistent_count(),
        }
    }

    /// Visits a chunk of truncated hashes whose upper half is at least `from`. Returns the next
    /// cursor, or `None` at the end.
    pub(super) fn walk(&self, from: u32, mut take: impl FnMut(u64)) -> Option<u32> {
        self.table.walk(from, WALKED_BUCKETS, |high, slot| {
            take(u64::from(high) << 32 | u64::from(self.bucket(slot).0));
        })
    }

    fn change(&mut self, hash: u64, act: impl FnOnce(&mut ShardCounts) -> bool) -> bool {
        let (key, bucket) = (high_32(hash), Bucket::of(hash));
        let old = self
            .table
            .find(key, |slot| (self.bucket(slot) == bucket).then_some(slot));
        let mut set = match old.map(unpack) {
            None => ShardCounts::None,
            Some(Slot::Inline(_, wanted)) => ShardCounts::One(wanted),
            Some(Slot::Set(id)) => self.sets.remove(id).1,
        };
        let changed = act(&mut set);
        let new = match set {
            ShardCounts::None => None,
            ShardCounts::One(wanted) if fits(&wanted) => Some(pack(bucket, &wanted)),
            set @ (ShardCounts::Many(_) | ShardCounts::One(_)) => {
                Some(self.sets.insert((bucket, set)) << 1 | SET)
            }
        };
        match (old, new) {
            (None, None) => {}
            (None, Some(new)) => self.table.insert(key, new),
            (Some(old), None) => self.table.remove(key, old),
            (Some(old), Some(new)) => self.table.replace(key, old, new),
        }
        changed
    }

    fn bucket(&self, slot: u32) -> Bucket {
        match unpack(slot) {
            Slot::Inline(bucket, _) => bucket,
            Slot::Set(id) => self.sets.get(id).0,
        }
    }
}

/// Table buckets scanned per step: a few hundred filters.
const WALKED_BUCKETS: usize = 32;

/// The stored bits of a filter's hash: the upper half and the bucket.
pub(super) const fn truncate_hash(hash: u64) -> u64 {
    hash & 0xffff_ffff_0000_ffff
}

/// What a slot holds: the number of a set, with [`SET`] as the lowest bit; or bucket (16 bits), shard
/// (8), and two small counts (4 and 3) of which one is not zero, with a zero below.
enum Slot {
    Inline(Bucket, ShardCount),
    Set(u32),
}

const SET: u32 = 1;

const TRANSIENT_MAX: u32 = 0xf;
const PERSISTENT_MAX: u32 = 0x7;

const fn fits(wanted: &ShardCount) -> bool {
    wanted.transient <= TRANSIENT_MAX && wanted.persistent <= PERSISTENT_MAX
}

fn pack(bucket: Bucket, wanted: &ShardCount) -> u32 {
    u32::from(bucket.0) << 16
        | u32::from(wanted.shard.0) << 8
        | wanted.transient << 4
        | wanted.persistent << 1
}

fn unpack(slot: u32) -> Slot {
    if slot & SET != 0 {
        return Slot::Set(slot >> 1);
    }
    let [high, low, shard, _] = slot.to_be_bytes();
    let wanted = ShardCount {
        shard: ShardId(shard),
        transient: slot >> 4 & TRANSIENT_MAX,
        persistent: slot >> 1 & PERSISTENT_MAX,
    };
    Slot::Inline(Bucket(u16::from_be_bytes([high, low])), wanted)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Sets and change flags match a map of counts, in both representations and with colliding
        /// upper halves.
        #[test]
        fn the_sets_agree_with_plain_counts(
            steps in prop::collection::vec((0..4_u64, 0..3_u8, any::<bool>(), 0..30_u32), 0..60),
        ) {
            let mut exact = ExactInterest::new(Table::new());
            let mut model: BTreeMap<(u64, u8, bool), u32> = BTreeMap::new();
            for (hash, shard, persistent, count) in steps {
                let mark = if persistent { Mark::Persistent } else { Mark::Transient };
                let hash = ((hash / 2) << 40) | (hash % 2);
                let had = model.remove(&(hash, shard, persistent)).unwrap_or(0);
                let other = model.contains_key(&(hash, shard, !persistent));
                let first_or_last = !other || persistent;
                for number in had..count {
                    let changed = exact.add(hash, ShardId(shard), mark);
                    prop_assert_eq!(changed, number == 0 && first_or_last);
                }
                for number in (count..had).rev() {
                    let changed = exact.remove(hash, ShardId(shard), mark);
                    prop_assert_eq!(changed, number == 0 && first_or_last);
                }
                if count > 0 {
                    model.insert((hash, shard, persistent), count);
                }
                let mut expected = Route::default();
                for (_, shard, persistent) in model.keys().filter(|(other, ..)| *other == hash) {
                    expected.shards.insert(ShardId(*shard));
                    if *persistent {
                        expected.persistent.insert(ShardId(*shard));
                    }
                }
                let mut route = Route::default();
                exact.route(hash, &mut route);
                prop_assert_eq!(route, expected);
            }
        }
    }
}
