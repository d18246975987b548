//! One fingerprint table for the exact filters of all peers.
//!
//! A lookup reads one page, regardless of the number of peers. Collisions cause false positives, but there are no false
//! negatives. The table is a multiset, so a removal undoes exactly one insertion.
//!
//! The table grows by one page at a time (linear hashing), so no insertion rebuilds it.
//!
//! An entry holds the peer and the fingerprint bits that its page index does not imply. When a page needs more bits for
//! a peer number, it takes them from the top of the fingerprint. Entry size is thus independent of the number of peers:
//! more peers, each with fewer filters, get shorter fingerprints.

use super::limits::{PAGE_NUMBERS, PARTS};
use super::page::{Page, bits_of, mask};
use crate::{Peer, PeerSet};

/// The stored part of a filter's hash. The low bits select a page; up to [`PEER_BITS`] high bits may be truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fingerprint(pub(super) u64);

#[derive(Debug)]
pub(super) struct ExactTable {
    /// Width of a fingerprint before truncation.
    bits: u32,
    pages: Vec<Page>,
    entries: usize,
    /// Departed peers, whose entries are removed whenever their page is rewritten.
    pub(super) departed: PeerSet,
    scratch: Vec<u64>,
}

impl ExactTable {
    pub(super) fn new(bits: u32) -> Self {
        Self {
            bits,
            pages: vec![Page::default()],
            entries: 0,
            departed: PeerSet::EMPTY,
            scratch: Vec::new(),
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.entries
    }

    pub(super) const fn pages(&self) -> usize {
        self.pages.len()
    }

    /// Adds the peers that want a filter of this fingerprint.
    pub(super) fn lookup(&self, fingerprint: Fingerprint, peers: &mut PeerSet) {
        let (page, depth) = self.locate(fingerprint);
        let page = &self.pages[page];
        let rest = self.remainder(fingerprint, depth, page.peer_bits.into());
        let (from, to) = (rest << page.peer_bits, (rest + 1) << page.peer_bits);
        page.for_each_in_range(from, to, |number| peers.insert(peer_of(number - from)));
    }

    /// Removes one entry; false if it is absent.
    pub(super) fn remove(&mut self, fingerprint: Fingerprint, peer: Peer) -> bool {
        let (page, depth) = self.locate(fingerprint);
        let mut found = false;
        let bits = self.pages[page].peer_bits.into();
        let entry = entry(self.remainder(fingerprint, depth, bits), peer);
        self.write(page, bits, |entries| {
            if let Ok(at) = entries.binary_search(&entry) {
                entries.remove(at);
                found = true;
            }
        });
        self.balance();
        found
    }

    /// Adds many entries of one peer, each page written once.
    pub(super) fn extend(&mut self, peer: Peer, fingerprints: &mut [Fingerprint]) {
        fingerprints.sort_unstable_by_key(|fingerprint| self.locate(*fingerprint).0);
        let mut left = &*fingerprints;
        while let Some(first) = left.first() {
            let (page, depth) = self.locate(*first);
            let same = left.partition_point(|fingerprint| self.locate(*fingerprint).0 == page);
            let (here, rest) = left.split_at(same);
            let bits = bits_of(peer.0.into()).max(self.pages[page].peer_bits.into());
            let width = self.width(depth, bits);
            self.write(page, bits, |entries| {
                let new = here.iter().map(|here| (here.0 >> depth) & mask(width));
                insert_sorted(entries, new.map(|rest| entry(rest, peer)));
            });
            left = rest;
        }
        self.balance();
    }

    /// Keeps the entries of some pages for which `keep` is true.
    pub(super) fn retain(
        &mut self,
        pages: impl Iterator<Item = usize>,
        keep: impl Fn(Fingerprint, Peer) -> bool,
    ) {
        for page in pages {
            let depth = self.depth(page);
            let bits = self.pages[page].peer_bits.into();
            self.write(page, bits, |entries| {
                entries.retain(|entry| {
                    let (rest, peer) = (entry >> PEER_BITS, peer_of(entry & PEER_MASK));
                    keep(Fingerprint(rest << depth | page as u64), peer)
                });
            });
        }
        self.balance();
    }

    /// The pages that may hold fingerprints of the parts in the bit mask `parts`. A fingerprint's lowest bits
    /// are the number of its part.
    pub(super) fn pages_with(&self, parts: u64) -> Vec<usize> {
        let has = |page: &usize| {
            let mask = (1 << self.depth(*page).min(PARTS.ilog2())) - 1;
            let mut selected = (0..PARTS).filter(|part| parts >> part & 1 == 1);
            match mask + 1 {
                PARTS => parts >> (page % PARTS) & 1 == 1,
                _ => selected.any(|part| (page ^ part) & mask == 0),
            }
        };
        (0..self.pages.len()).filter(has).collect()
    }

    /// Bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        let pages = self.pages.iter().map(Page::heap_bytes);
        self.pages.capacity() * size_of::<Page>() + pages.sum::<usize>()
    }

    /// Returns a fingerprint's page index and that page's depth.
    fn locate(&self, fingerprint: Fingerprint) -> (usize, u32) {
        let level = self.pages.len().ilog2();
        let page = |bits: u32| {
            let page = fingerprint.0 & mask(bits);
            usize::try_from(page).expect("less than twice the number of pages")
        };
        let deeper = page(level + 1);
        if deeper < self.pages.len() {
            return (deeper, self.depth(deeper));
        }
        (page(level), level)
    }

    /// Number of fingerprint bits implied by a page's index.
    const fn depth(&self, page: usize) -> u32 {
        let level = self.pages.len().ilog2();
        let half = 1 << level;
        if page >= half || page + half < self.pages.len() {
            level + 1
        } else {
            level
        }
    }

    /// Number of fingerprint bits stored in an entry.
    const fn width(&self, depth: u32, peer_bits: u32) -> u32 {
        self.bits - depth - peer_bits
    }

    /// The fingerprint bits stored in an entry.
    const fn remainder(&self, fingerprint: Fingerprint, depth: u32, peer_bits: u32) -> u64 {
        (fingerprint.0 >> depth) & mask(self.width(depth, peer_bits))
    }

    /// Applies `change` to a page's sorted entries and repacks them. `peer_bits` must not shrink.
    fn write(&mut self, page: usize, peer_bits: u32, change: impl FnOnce(&mut Vec<u64>)) {
        let mut entries = core::mem::take(&mut self.scratch);
        self.take(page, peer_bits, &mut entries);
        change(&mut entries);
        self.put(page, peer_bits, &mut entries);
        // Do not keep a buffer that a bulk insertion has enlarged.
        if entries.capacity() <= 8 * PAGE_NUMBERS {
            self.scratch = entries;
        }
    }

    /// Moves a page's entries to `out`, with the peer in the low [`PEER_BITS`] bits and the fingerprint truncated to
    /// leave room for `peer_bits`, which must not shrink.
    fn take(&mut self, page: usize, peer_bits: u32, out: &mut Vec<u64>) {
        out.clear();
        let width = self.width(self.depth(page), peer_bits);
        let page = core::mem::take(&mut self.pages[page]);
        page.unpack(out);
        self.entries -= out.len();
        for number in out.iter_mut() {
            let peer = *number & ((1 << page.peer_bits) - 1);
            *number = *number >> page.peer_bits << PEER_BITS | peer;
        }
        if !self.departed.is_empty() {
            out.retain(|entry| !self.departed.contains(peer_of(entry & PEER_MASK)));
        }
        if peer_bits > page.peer_bits.into() {
            for entry in out.iter_mut() {
                *entry &= mask(width + PEER_BITS);
            }
            out.sort_unstable();
        }
    }

    /// Puts a page's sorted entries back.
    fn put(&mut self, page: usize, peer_bits: u32, entries: &mut [u64]) {
        self.entries += entries.len();
        for entry in entries.iter_mut() {
            *entry = *entry >> PEER_BITS << peer_bits | *entry & PEER_MASK;
        }
        self.pages[page] = Page::pack(entries, u8::try_from(peer_bits).expect("at most 7"));
    }

    /// Splits or merges pages to keep the load factor in range.
    fn balance(&mut self) {
        while self.entries > self.pages.len() * PAGE_NUMBERS {
            self.split();
        }
        while self.pages.len() > 1 && self.entries < self.pages.len() * PAGE_NUMBERS / 2 {
            self.merge();
        }
    }

    /// Splits one page in two.
    fn split(&mut self) {
        let level = self.pages.len().ilog2();
        let from = self.pages.len() - (1 << level);
        let (mut entries, mut moved) = (Vec::new(), Vec::new());
        let bits = self.pages[from].peer_bits.into();
        self.take(from, bits, &mut entries);
        entries.retain_mut(|entry| {
            let is_upper = *entry >> PEER_BITS & 1 == 1;
            *entry = *entry >> (PEER_BITS + 1) << PEER_BITS | *entry & PEER_MASK;
            if is_upper {
                moved.push(*entry);
            }
            !is_upper
        });
        if self.pages.len() == self.pages.capacity() {
            // Doubling the capacity would cost one bit per entry.
            self.pages.reserve_exact(self.pages.len() / 16 + 1);
        }
        self.pages.push(Page::default());
        self.put(from, bits, &mut entries);
        self.put(self.pages.len() - 1, bits, &mut moved);
    }

    /// The opposite of [`Self::split`].
    fn merge(&mut self) {
        let last = self.pages.len() - 1;
        let to = last - (1 << last.ilog2());
        let (mut entries, mut back) = (Vec::new(), Vec::new());
        let bits = self.pages[to].peer_bits.max(self.pages[last].peer_bits);
        for (page, bit) in [(to, 0), (last, 1)] {
            self.take(page, bits.into(), &mut back);
            entries.extend(back.iter().map(|entry| {
                let (rest, peer) = (entry >> PEER_BITS, entry & PEER_MASK);
                (rest << 1 | bit) << PEER_BITS | peer
            }));
        }
        entries.sort_unstable();
        self.pages.pop();
        if self.pages.capacity() > self.pages.len() * 5 / 4 {
            self.pages.shrink_to(self.pages.len() * 17 / 16);
        }
        self.put(to, bits.into(), &mut entries);
    }
}

/// Width of the peer number in an unpacked entry, and its maximum in a packed one.
pub(super) const PEER_BITS: u32 = 7;
const PEER_MASK: u64 = (1 << PEER_BITS) - 1;

const fn entry(rest: u64, peer: Peer) -> u64 {
    rest << PEER_BITS | peer.0 as u64
}

/// Adds `new` to the sorted `entries`. In a large table a batch has few entries per page, and inserting those is
/// cheaper than sorting the page again.
fn insert_sorted(entries: &mut Vec<u64>, new: impl ExactSizeIterator<Item = u64>) {
    const FEW: usize = 16;
    if new.len() > FEW {
        entries.extend(new);
        entries.sort_unstable();
    } else {
        for entry in new {
            entries.insert(entries.partition_point(|other| *other < entry), entry);
        }
    }
}

fn peer_of(number: u64) -> Peer {
    Peer(u8::try_from(number).expect("a peer's number has 7 bits"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_insertion_that_truncates_a_page_keeps_its_entries() {
        let mut table = ExactTable::new(20);
        // Dropping the high bits reverses the order of these.
        let mut first = [1, 2, 3].map(|it| Fingerprint(it << 18 | (8 - 2 * it)));
        table.extend(Peer(0), &mut first);
        table.extend(Peer(64), &mut [Fingerprint(3)]);
        let peers_of = |fingerprint| {
            let mut peers = PeerSet::EMPTY;
            table.lookup(fingerprint, &mut peers);
            peers.iter().collect::<Vec<_>>()
        };
        assert_eq!(first.map(peers_of), [[Peer(0)]; 3]);
        assert_eq!(peers_of(Fingerprint(3)), [Peer(64)]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        /// The table is a map from fingerprint and peer to a count, whatever grows or shrinks it.
        #[test]
        fn entries_are_counted(
            steps in prop::collection::vec((any::<u16>(), 0..9_u8, any::<bool>(), 1..300_u64), 0..60),
            spread in 6..16_u32,
        ) {
            let mut table = ExactTable::new(spread + 2 * PEER_BITS);
            let mut model: BTreeMap<(u64, u8), u32> = BTreeMap::new();
            for (start, peer, adds, count) in steps {
                let peer = peer * peer;
                let numbers = (0..count).map(|number| {
                    (u64::from(start) * 7 + number * 0x9e37_79b9) & ((1 << spread) - 1)
                });
                if adds {
                    let mut new = numbers.clone().map(Fingerprint).collect::<Vec<_>>();
                    table.extend(Peer(peer), &mut new);
                }
                for number in numbers {
                    let known = model.entry((number, peer)).or_default();
                    if adds {
                        *known += 1;
                    } else {
                        let there = table.remove(Fingerprint(number), Peer(peer));
                        prop_assert_eq!(there, *known > 0);
                        *known = known.saturating_sub(1);
                    }
                }
                let all = model.values().map(|count| *count as usize).sum::<usize>();
                prop_assert_eq!(table.len(), all);
                prop_assert!(table.pages() <= 1 + 2 * all / PAGE_NUMBERS, "{} of {}", table.pages(), all);
            }
            for number in 0..1 << spread {
                let mut peers = PeerSet::EMPTY;
                table.lookup(Fingerprint(number), &mut peers);
                let wanted = model.range((number, 0)..=(number, u8::MAX));
                let wanted = wanted.filter(|(_, count)| **count > 0).map(|((_, peer), _)| Peer(*peer));
                prop_assert!(peers.iter().eq(wanted), "{}", number);
            }
        }
    }
}
