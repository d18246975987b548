//! Version counters of a shard's index, which invalidate cached local matches.

use wire_message::{FilterRef, Seed};

use crate::{Bucket, DEPTH_MAX, DepthSet, FilterKey, filter_key};

/// How many filters have their key at each prefix depth.
#[derive(Debug)]
pub(crate) struct DepthCounts {
    counts: Box<[u32]>,
    set: DepthSet,
}

impl DepthCounts {
    pub(crate) fn new() -> Self {
        Self {
            counts: vec![0; DEPTH_MAX + 1].into(),
            set: DepthSet::default(),
        }
    }

    /// The depths in use.
    pub(crate) const fn set(&self) -> DepthSet {
        self.set
    }

    /// Counts a filter at `depth`. Returns true if it is the first.
    pub(crate) fn add(&mut self, depth: usize) -> bool {
        self.counts[depth] += 1;
        self.set.insert(depth);
        self.counts[depth] == 1
    }

    /// Removes a filter at `depth`. Returns true if it was the last.
    pub(crate) fn remove(&mut self, depth: usize) -> bool {
        self.counts[depth] -= 1;
        if self.counts[depth] == 0 {
            self.set.remove(depth);
        }
        self.counts[depth] == 0
    }
}

/// The shard-local counterpart of [`crate::RouteVersions`], with non-atomic counters.
#[derive(Debug)]
pub(crate) struct Versions {
    seed: Seed,
    /// One for each bucket; none if no matches are cached.
    counters: Box<[u32]>,
    depths: DepthCounts,
    /// Counts changes of the depths in use and of the filters that start with a wildcard.
    global: u32,
}

impl Versions {
    pub(crate) fn new(seed: Seed, buckets: usize) -> Self {
        Self {
            seed,
            counters: vec![0; buckets].into(),
            depths: DepthCounts::new(),
            global: 0,
        }
    }

    pub(crate) const fn depths(&self) -> DepthSet {
        self.depths.set()
    }

    /// Records an added filter.
    pub(crate) fn add(&mut self, filter: FilterRef<'_>) {
        if let FilterKey::Prefix(_, depth) = filter_key(filter, self.seed) {
            self.global = self.global.wrapping_add(self.depths.add(depth).into());
        }
        self.change(filter);
    }

    /// Records a removed filter.
    pub(crate) fn remove(&mut self, filter: FilterRef<'_>) {
        if let FilterKey::Prefix(_, depth) = filter_key(filter, self.seed) {
            self.global = self.global.wrapping_add(self.depths.remove(depth).into());
        }
        self.change(filter);
    }

    /// Records a change to a filter's subscribers.
    pub(crate) fn change(&mut self, filter: FilterRef<'_>) {
        match filter_key(filter, self.seed) {
            FilterKey::Everywhere => self.global = self.global.wrapping_add(1),
            FilterKey::Exact(bucket) | FilterKey::Prefix(bucket, _) => {
                if let Some(counter) = self.counters.get_mut(bucket.index()) {
                    *counter = counter.wrapping_add(1);
                }
            }
        }
    }

    /// The sum of the counters of `buckets` and the global counter. Counters only grow, so it stays
    /// the same only while all of them do.
    pub(crate) fn sum(&self, buckets: &[Bucket]) -> u64 {
        let counters = buckets
            .iter()
            .map(|bucket| u64::from(self.counters[bucket.index()]));
        counters.fold(u64::from(self.global), |sum, counter| sum + counter)
    }
}
