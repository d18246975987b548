//! Elias-Fano encoding of a few hundred sorted numbers.
//!
//! ```text
//! word 0 ..              a 1 per number and a 0 after each of the 256 groups
//! then                   the packed low bits of each number
//! ```
//!
//! A number's group is its top 8 bits, at the width of the page's largest number. Leading zeros that all numbers share
//! take no space.

use super::limits::{PAGE_GROUP_BITS, PAGE_GROUPS};

/// A packed sorted list, which may contain duplicates.
#[derive(Clone, Debug, Default)]
pub(super) struct Page {
    words: Box<[u64]>,
    count: u32,
    /// Bits stored per number, below those of its group.
    low_bits: u8,
    /// Number of low bits that identify the peer.
    pub(super) peer_bits: u8,
}

impl Page {
    /// Packs sorted numbers.
    pub(super) fn pack(numbers: &[u64], peer_bits: u8) -> Self {
        debug_assert!(numbers.is_sorted());
        let Some(largest) = numbers.last() else {
            return Self::default();
        };
        let bits = bits_of(*largest);
        // Numbers that differ only in the peer must share a group.
        let low_bits = bits.saturating_sub(PAGE_GROUP_BITS).max(peer_bits.into());
        let bitmap_words = (numbers.len() + PAGE_GROUPS).div_ceil(64);
        let packed = (numbers.len() * low_bits as usize).div_ceil(64);
        let mut words = vec![0; bitmap_words + packed].into_boxed_slice();
        let (groups, low) = words.split_at_mut(bitmap_words);
        let (mask, mut at) = (mask(low_bits), 0);
        for (index, number) in numbers.iter().enumerate() {
            let position = index + index_of(number >> low_bits);
            groups[position / 64] |= 1 << (position % 64);
            let value = number & mask;
            if low_bits > 0 {
                low[at / 64] |= value << (at % 64);
                if at % 64 + low_bits as usize > 64 {
                    low[at / 64 + 1] |= value >> (64 - at % 64);
                }
            }
            at += low_bits as usize;
        }
        Self {
            words,
            count: u32::try_from(numbers.len()).expect("a page is split long before"),
            low_bits: u8::try_from(low_bits).expect("at most 56"),
            peer_bits,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.count as usize
    }

    /// Appends all numbers in order.
    pub(super) fn unpack(&self, out: &mut Vec<u64>) {
        let (groups, low) = self.words.split_at(self.bitmap_words());
        let (mut index, mut position) = (0, 0);
        while index < self.len() {
            // The next 1; every 0 on the way ends a group.
            let rest = groups[position / 64] >> (position % 64);
            if rest == 0 {
                position = (position / 64 + 1) * 64;
                continue;
            }
            position += rest.trailing_zeros() as usize;
            out.push(((position - index) as u64) << self.low_bits | self.low(low, index));
            (index, position) = (index + 1, position + 1);
        }
    }

    /// Calls `take` for each number in `from..to`, a range whose numbers differ only in the peer bits.
    pub(super) fn for_each_in_range(&self, from: u64, to: u64, mut take: impl FnMut(u64)) {
        let group = from >> self.low_bits;
        if self.count == 0 || group >= PAGE_GROUPS as u64 {
            return;
        }
        let group = index_of(group);
        let (groups, low) = self.words.split_at(self.bitmap_words());
        let mut position = if group == 0 {
            0
        } else {
            after_zero(groups, group - 1)
        };
        while position < groups.len() * 64 && groups[position / 64] >> (position % 64) & 1 == 1 {
            let number = (group as u64) << self.low_bits | self.low(low, position - group);
            if number >= to {
                break;
            }
            if number >= from {
                take(number);
            }
            position += 1;
        }
    }

    /// Bytes of memory besides the value itself.
    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.words)
    }

    const fn bitmap_words(&self) -> usize {
        if self.count == 0 {
            return 0;
        }
        (self.len() + PAGE_GROUPS).div_ceil(64)
    }

    /// The low bits of the number at `index`.
    fn low(&self, low: &[u64], index: usize) -> u64 {
        if self.low_bits == 0 {
            return 0;
        }
        let (bits, at) = (
            usize::from(self.low_bits),
            index * usize::from(self.low_bits),
        );
        let mut value = low[at / 64] >> (at % 64);
        if at % 64 + bits > 64 {
            value |= low[at / 64 + 1] << (64 - at % 64);
        }
        value & mask(self.low_bits.into())
    }
}

/// Bits that a number needs.
pub(super) const fn bits_of(number: u64) -> u32 {
    number.bit_width()
}

/// A mask of the low `bits` bits, which must be fewer than 64.
pub(super) const fn mask(bits: u32) -> u64 {
    (1 << bits) - 1
}

fn index_of(group: u64) -> usize {
    usize::try_from(group).expect("a group's number is small")
}

/// The position after the nth zero bit, counting from 0.
fn after_zero(words: &[u64], before: usize) -> usize {
    let mut left = u32::try_from(before).expect("a page has 256 groups");
    for (index, word) in words.iter().enumerate() {
        let zeros = word.count_zeros();
        if left < zeros {
            return index * 64 + nth_one(!word, left) + 1;
        }
        left -= zeros;
    }
    words.len() * 64
}

/// The position of the nth set bit, counting from 0.
const fn nth_one(mut word: u64, left: u32) -> usize {
    let mut below = 0;
    while below < left {
        word &= word - 1;
        below += 1;
    }
    word.trailing_zeros() as usize
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Packing round-trips, and range lookups return exactly the numbers in range.
        #[test]
        fn a_page_is_a_sorted_list(
            bits in 1..60_u32, mut numbers in prop::collection::vec(any::<u64>(), 0..700), peer_bits in 0..8_u8,
        ) {
            for number in &mut numbers {
                *number >>= 64 - bits;
            }
            numbers.sort_unstable();
            let page = Page::pack(&numbers, peer_bits);
            let mut back = Vec::new();
            page.unpack(&mut back);
            prop_assert_eq!(&back, &numbers);
            for number in numbers.iter().flat_map(|number| [*number, number ^ 1, number + (3 << peer_bits)]) {
                let size = 1 << peer_bits;
                let from = number / size * size;
                let mut found = Vec::new();
                page.for_each_in_range(from, from + size, |number| found.push(number));
                let expected = numbers.iter().filter(|number| (from..from + size).contains(number));
                prop_assert!(found.iter().eq(expected), "{} of {} bits", from, bits);
            }
        }
    }
}
