//! A compact map from client IDs to their claims. A claim records which shard of the cluster (the holder) has a
//! client ID in use.

use std::collections::BTreeMap;

/// Entries at which a page is split.
const PAGE_ENTRIES: usize = 256;

/// Entries by which a page grows.
const GROWTH: usize = 16;

/// The bits of a holder: enough for 128 nodes with 128 shards each.
const HOLDER_BITS: u32 = 14;

/// Maps the hash of a client ID to a holder and a claim number, in sorted pages of 16-byte entries.
///
/// Holders are below 2^14, and numbers below 2^50.
#[derive(Debug, Default)]
pub struct ClaimMap {
    /// By the lowest hash that a page may hold. No page is empty.
    pages: BTreeMap<u64, Vec<Entry>>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    client: u64,
    /// The number, and below it the holder.
    packed: u64,
}

impl Entry {
    const fn claim(self) -> (u16, u64) {
        (
            (self.packed & ((1 << HOLDER_BITS) - 1)) as u16,
            self.packed >> HOLDER_BITS,
        )
    }
}

impl ClaimMap {
    /// The holder and the number of a client's claim.
    #[must_use]
    pub fn get(&self, client: u64) -> Option<(u16, u64)> {
        let (_, page) = self.pages.range(..=client).next_back()?;
        let entry = page[search(page, client).ok()?];
        Some(entry.claim())
    }

    /// Records a claim, and returns the one that it replaces.
    pub fn insert(&mut self, client: u64, holder: u16, number: u64) -> Option<(u16, u64)> {
        let entry = Entry {
            client,
            packed: number << HOLDER_BITS | u64::from(holder),
        };
        let Some((_, page)) = self.pages.range_mut(..=client).next_back() else {
            self.pages.insert(0, vec![entry]);
            return None;
        };
        let index = match search(page, client) {
            Ok(index) => {
                let old = core::mem::replace(&mut page[index], entry);
                return Some(old.claim());
            }
            Err(index) => index,
        };
        if page.len() == page.capacity() {
            page.reserve_exact(GROWTH);
        }
        page.insert(index, entry);
        if page.len() == PAGE_ENTRIES {
            let upper = page.split_off(PAGE_ENTRIES / 2);
            page.shrink_to_fit();
            self.pages.insert(upper[0].client, upper);
        }
        None
    }

    /// Removes and returns a client's claim.
    pub fn remove(&mut self, client: u64) -> Option<(u16, u64)> {
        let (&first, page) = self.pages.range_mut(..=client).next_back()?;
        let index = search(page, client).ok()?;
        let entry = page.remove(index);
        if page.is_empty() {
            self.pages.remove(&first);
        }
        Some(entry.claim())
    }

    /// Removes all claims of a holder.
    pub fn remove_holder(&mut self, holder: u16) {
        self.pages.retain(|_, page| {
            page.retain(|entry| entry.claim().0 != holder);
            !page.is_empty()
        });
    }
}

fn search(page: &[Entry], client: u64) -> Result<usize, usize> {
    page.binary_search_by_key(&client, |entry| entry.client)
}

#[cfg(test)]
mod tests {
    use wire_message::Seed;

    use super::*;

    #[test]
    fn the_largest_holder_and_number_are_kept() {
        let (mut map, holder, number) = (ClaimMap::default(), 128 * 128 - 1, (1 << 50) - 1);
        map.insert(7, holder, number);
        assert_eq!(map.get(7), Some((holder, number)));
    }

    #[test]
    fn it_behaves_like_an_ordered_map_while_pages_split_and_vanish() {
        let (mut map, mut model) = (ClaimMap::default(), BTreeMap::new());
        for holder in 0..4 {
            for number in 0..3_000_u64 {
                let client = Seed(holder.into()).hash(&number.to_le_bytes()) % 4_000;
                assert_eq!(
                    map.insert(client, holder, number),
                    model.insert(client, (holder, number))
                );
            }
            for client in (0..1_000).chain(2_000..3_000) {
                assert_eq!(map.remove(client), model.remove(&client));
            }
            map.remove_holder(1);
            model.retain(|_, it| it.0 != 1);
            assert!((0..4_000).all(|client| map.get(client) == model.get(&client).copied()));
        }
    }
}
