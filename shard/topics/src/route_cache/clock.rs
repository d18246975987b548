//! Entries by topic, of which the ones not used for long make room: the clock algorithm.
//!
//! A topic is admitted at once while there is room, and otherwise when it is seen again soon. Topics that are used once therefore
//! displace none.

use wire_message::TopicRef;

use super::RouteCacheLimits;
use super::cached::Cached;
use super::places::Places;
use crate::bits::high_32;
use crate::{Bucket, TopicKey};

/// Bytes of an entry besides [`Cached`]: its slot in the hash table, its place in the clock.
const OVERHEAD: usize = 48;

/// Entries up to which [`Admission::Repeated`] admits every topic. A table of this size stays in the CPU's cache.
const REPEATED_FROM: usize = 1024;

/// Pairs of fingerprints of topics that were seen once, 8 KiB. Full: a new one replaces either of its pair.
const SEEN_PAIRS: usize = 2048;

/// When a topic that is not cached gets an entry at first sight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// While there is room. In-flight windows name their topics by the cache.
    Eager,
    /// Only while there are few entries.
    Repeated,
}

/// Entries, a hand that goes round over them, and the bounds.
#[derive(Debug)]
pub(super) struct Clock {
    limits: RouteCacheLimits,
    /// Places in `entries` by the hash of the topic.
    places: Places,
    entries: Vec<Entry>,
    hand: usize,
    bytes: usize,
    /// Fingerprints of topics that were not admitted, by hash; empty until there is one.
    seen: Vec<[u16; 2]>,
    /// Decides which of a pair is replaced: a fixed order could keep topics that take turns out forever.
    chance: u32,
}

#[derive(Debug)]
struct Entry {
    hash: u64,
    /// Apart, so that growing moves little.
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
            places: Places::new(),
            entries: Vec::new(),
            hand: 0,
            bytes: 0,
            seen: Vec::new(),
            chance: 0,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The place of the topic's entry, which is used now.
    #[inline]
    pub(super) fn find(&mut self, key: TopicKey<'_>) -> Option<usize> {
        self.find_bytes(key.hash(), key.topic().as_str().as_bytes())
    }

    /// The place of the entry of the topic with these bytes, which is used now.
    #[inline]
    pub(super) fn find_bytes(&mut self, hash: u64, topic: &[u8]) -> Option<usize> {
        let entries = &self.entries;
        // Half the hash agrees; the text decides.
        let same = |place: u32| entries[place as usize].cached.topic().as_str().as_bytes() == topic;
        let place = self.places.find(hash, same)? as usize;
        self.entries[place].used = true;
        Some(place)
    }

    /// The topic whose text has this hash.
    pub(super) fn topic(&self, hash: u64) -> Option<TopicRef<'_>> {
        let entries = &self.entries;
        let same = |place: u32| entries[place as usize].hash == hash;
        let place = self.places.find(hash, same)?;
        Some(entries[place as usize].cached.topic())
    }

    #[inline]
    pub(super) fn get(&self, place: usize) -> &Cached {
        &self.entries[place].cached
    }

    #[inline]
    pub(super) fn is_tapped(&self, place: usize) -> bool {
        self.entries[place].is_tapped
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.limits);
    }

    /// Changes an entry and counts its memory anew.
    pub(super) fn change(&mut self, place: usize, act: impl FnOnce(&mut Cached)) {
        let cached = &mut self.entries[place].cached;
        let before = cached.bytes();
        act(cached);
        self.bytes = self.bytes - before + cached.bytes();
    }

    /// Adds an entry whose topic is not there; makes room first. Returns its place.
    pub(super) fn insert(&mut self, hash: u64, cached: Box<Cached>, is_tapped: bool) -> usize {
        let bytes = cached.bytes() + OVERHEAD;
        while !self.entries.is_empty()
            && (self.entries.len() >= self.limits.entries_max
                || self.bytes + bytes > self.limits.bytes_max)
        {
            self.evict();
        }
        self.bytes += bytes;
        let place = self.entries.len();
        let number = u32::try_from(place).expect("fewer than 2^32 entries");
        self.entries.push(Entry {
            hash,
            cached,
            used: false,
            is_tapped,
        });
        self.places.insert(hash, number);
        place
    }

    /// Takes out the next entry that was not used since the hand last passed it.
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
        // The newest entry stands there now.
        self.hand += 1;
    }

    /// Whether a topic that is not cached is worth an entry. Notes that it was seen.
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
        // Never zero, as an empty slot is.
        let fingerprint = Bucket::of(hash).0 | 1;
        if pair.contains(&fingerprint) {
            return true;
        }
        self.chance = self
            .chance
            .wrapping_mul(1_664_525)
            .wrapping_add(1_013_904_223);
        pair[(self.chance >> 31) as usize] = fingerprint;
        false
    }

    /// Takes out the entry `at` a place; the last one takes its place.
    pub(super) fn remove(&mut self, at: usize) {
        let last = self.entries.len() - 1;
        let (gone, number) = self.slot(at);
        self.places.remove(gone, number);
        if at != last {
            let (hash, moved) = self.slot(last);
            self.places.replace(hash, moved, number);
        }
        let cached = self.entries.swap_remove(at).cached;
        self.bytes -= cached.bytes() + OVERHEAD;
    }

    /// The hash and the number of the entry at `place`.
    fn slot(&self, place: usize) -> (u64, u32) {
        let number = u32::try_from(place).expect("fewer than 2^32 entries");
        (self.entries[place].hash, number)
    }
}
