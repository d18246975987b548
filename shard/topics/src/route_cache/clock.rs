//! Cache storage with CLOCK eviction.
//!
//! A topic is admitted immediately while there is room, and otherwise only if it is seen again
//! soon. Topics that are used once therefore evict nothing.

use wire_message::TopicRef;

use super::RouteCacheLimits;
use super::cached::Cached;
use super::hash_index::HashIndex;
use crate::bits::high_32;
use crate::{Bucket, TopicKey};

/// The bytes per entry in addition to [`Cached`], for the hash table and the clock.
const OVERHEAD: usize = 48;

/// Entries up to which [`Admission::Repeated`] admits every topic. A table of this size stays in the CPU's cache.
const REPEATED_FROM: usize = 1024;

/// Pairs of fingerprints of topics that were seen once, 8 KiB. Full: a new one replaces either of its pair.
const SEEN_PAIRS: usize = 2048;

/// When an uncached topic is admitted on its first use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// While there is room. In-flight windows look their topics up in the cache.
    Eager,
    /// Only while there are few entries. After that, a topic must be seen again.
    Repeated,
}

/// The entries, the clock hand and the limits.
#[derive(Debug)]
pub(super) struct Clock {
    limits: RouteCacheLimits,
    /// Indices into `entries` by topic hash.
    hash_index: HashIndex,
    entries: Vec<Entry>,
    hand: usize,
    bytes: usize,
    /// Fingerprints of topics that were not admitted, by hash; empty until there is one.
    seen: Vec<[u16; 2]>,
    /// Random state that picks the fingerprint to replace. A fixed order could exclude alternating
    /// topics forever.
    rng: u32,
}

#[derive(Debug)]
struct Entry {
    hash: u64,
    /// Boxed, so that growing the vector copies little.
    cached: Box<Cached>,
    /// Whether it was used since the hand last passed.
    used: bool,
    /// Whether a rule selects the topic.
    is_tapped: bool,
}

impl Clock {
    pub(super) fn new(limits: RouteCacheLimits) -> Self {
        Self {
            limits,
            hash_index: HashIndex::new(),
            entries: Vec::new(),
            hand: 0,
            bytes: 0,
            seen: Vec::new(),
            rng: 0,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Finds a topic's entry and marks it as used.
    pub(super) fn find(&mut self, key: TopicKey<'_>) -> Option<usize> {
        self.find_bytes(key.hash(), key.topic().as_str().as_bytes())
    }

    /// Like [`Self::find`], for the raw bytes of a topic.
    pub(super) fn find_bytes(&mut self, hash: u64, topic: &[u8]) -> Option<usize> {
        let entries = &self.entries;
        // Only half of the hash is stored, so compare the text.
        let same = |index: u32| entries[index as usize].cached.topic().as_str().as_bytes() == topic;
        let index = self.hash_index.find(hash, same)? as usize;
        self.entries[index].used = true;
        Some(index)
    }

    /// The topic whose text has this hash.
    pub(super) fn topic(&self, hash: u64) -> Option<TopicRef<'_>> {
        let entries = &self.entries;
        let same = |index: u32| entries[index as usize].hash == hash;
        let index = self.hash_index.find(hash, same)?;
        Some(entries[index as usize].cached.topic())
    }

    pub(super) fn get(&self, index: usize) -> &Cached {
        &self.entries[index].cached
    }

    pub(super) fn is_tapped(&self, index: usize) -> bool {
        self.entries[index].is_tapped
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.limits);
    }

    /// Updates an entry and its memory accounting.
    pub(super) fn change(&mut self, index: usize, act: impl FnOnce(&mut Cached)) {
        let cached = &mut self.entries[index].cached;
        let before = cached.bytes();
        act(cached);
        self.bytes = self.bytes - before + cached.bytes();
    }

    /// Inserts an entry for an uncached topic, evicting as needed. Returns its index.
    pub(super) fn insert(&mut self, hash: u64, cached: Box<Cached>, is_tapped: bool) -> usize {
        let bytes = cached.bytes() + OVERHEAD;
        while !self.entries.is_empty()
            && (self.entries.len() >= self.limits.entries_max
                || self.bytes + bytes > self.limits.bytes_max)
        {
            self.evict();
        }
        self.bytes += bytes;
        let index = self.entries.len();
        let number = u32::try_from(index).expect("fewer than 2^32 entries");
        self.entries.push(Entry {
            hash,
            cached,
            used: false,
            is_tapped,
        });
        self.hash_index.insert(hash, number);
        index
    }

    /// Evicts the next entry that was not used since the hand last passed it.
    fn evict(&mut self) {
        loop {
            self.hand = if self.hand < self.entries.len() {
                self.hand
            } else {
                0
            };
            if !core::mem::take(&mut self.entries[self.hand].used) {
                break;
            }
            self.hand += 1;
        }
        self.remove(self.hand);
        // Skip the newest entry, which has moved into this slot.
        self.hand += 1;
    }

    /// Whether to admit an uncached topic. Records that it was seen.
    pub(super) fn admits(&mut self, hash: u64, admission: Admission) -> bool {
        let open = match admission {
            Admission::Eager => self.limits.entries_max,
            Admission::Repeated => self.limits.entries_max.min(REPEATED_FROM),
        };
        if self.entries.len() < open {
            return true;
        }
        self.seen.resize(SEEN_PAIRS, [0; 2]);
        let pair = &mut self.seen[high_32(hash) as usize % SEEN_PAIRS];
        // Zero marks an empty slot.
        let fingerprint = Bucket::of(hash).0 | 1;
        if pair.contains(&fingerprint) {
            return true;
        }
        self.rng = self.rng.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        pair[(self.rng >> 31) as usize] = fingerprint;
        false
    }

    /// Removes the entry at index `at`, and moves the last entry there.
    pub(super) fn remove(&mut self, at: usize) {
        let last = self.entries.len() - 1;
        let (gone, number) = self.slot(at);
        self.hash_index.remove(gone, number);
        if at != last {
            let (hash, moved) = self.slot(last);
            self.hash_index.replace(hash, moved, number);
        }
        let cached = self.entries.swap_remove(at).cached;
        self.bytes -= cached.bytes() + OVERHEAD;
    }

    /// The hash and the number of the entry at `index`.
    fn slot(&self, index: usize) -> (u64, u32) {
        let number = u32::try_from(index).expect("fewer than 2^32 entries");
        (self.entries[index].hash, number)
    }
}
