//! Bitmap of received sequence numbers, for unordered deliveries.

/// Maximum number of bits per stream.
///
/// Full: higher sequence numbers are counted without duplicate detection.
const SEQUENCES_MAX: u32 = 1 << 28;

/// The received sequence numbers of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bitmap {
    /// The first 64 bits are inline, because many streams are that short.
    first: u64,
    more: Box<[u64]>,
    overflow_count: u32,
}

impl Bitmap {
    /// Sets the bit for `sequence`. Returns `false` if it was already set.
    pub(crate) fn insert(&mut self, sequence: u32) -> bool {
        let (at, bit) = (sequence / 64, 1 << (sequence % 64));
        let word = match at.checked_sub(1) {
            None => &mut self.first,
            Some(at) => {
                let at = at as usize;
                if at >= self.more.len() && !self.grow(at, sequence) {
                    return true;
                }
                &mut self.more[at]
            }
        };
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    /// Extends the bitmap to hold word `at`. Beyond the size limit, only counts the message and returns
    /// `false`.
    fn grow(&mut self, at: usize, sequence: u32) -> bool {
        if sequence >= SEQUENCES_MAX {
            self.overflow_count = self.overflow_count.saturating_add(1);
            return false;
        }
        let mut more = core::mem::take(&mut self.more).into_vec();
        more.resize((at + 1).next_power_of_two(), 0);
        self.more = more.into_boxed_slice();
        true
    }

    /// How many messages arrived.
    pub(crate) fn len(&self) -> u64 {
        let ones = |word: &u64| u64::from(word.count_ones());
        ones(&self.first) + self.more.iter().map(ones).sum::<u64>() + u64::from(self.overflow_count)
    }

    /// Whether the bit for `sequence` is set.
    pub(crate) fn has(&self, sequence: u32) -> bool {
        let word = match (sequence / 64).checked_sub(1) {
            None => Some(&self.first),
            Some(at) => self.more.get(at as usize),
        };
        word.is_some_and(|word| word >> (sequence % 64) & 1 == 1)
    }

    /// The bitmap without trailing zero words.
    pub(crate) fn words(&self) -> Vec<u64> {
        let mut words = vec![self.first];
        words.extend_from_slice(&self.more);
        let end = words.iter().rposition(|word| *word != 0);
        words.truncate(end.map_or(0, |at| at + 1));
        words
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bits_are_a_set(numbers in prop::collection::vec(0..3000_u32, 0..400)) {
            let (mut bits, mut set) = (Bitmap::default(), BTreeSet::new());
            for number in numbers {
                prop_assert_eq!(bits.insert(number), set.insert(number));
            }
            prop_assert_eq!(bits.len(), set.len() as u64);
            let words = bits.words();
            let has = |number: &u32| {
                let word = words.get(*number as usize / 64);
                word.is_some_and(|word| word >> (number % 64) & 1 == 1)
            };
            let found = (0..3000).filter(has).collect::<BTreeSet<_>>();
            prop_assert!((0..9000).all(|number| bits.has(number) == set.contains(&number)));
            prop_assert_eq!(found, set);
            prop_assert!(words.last() != Some(&0));
        }
    }

    #[test]
    fn large_sequence_numbers_do_not_allocate() {
        let mut bits = Bitmap::default();
        assert!(bits.insert(u32::MAX) && bits.insert(7));
        assert_eq!((bits.len(), bits.more.len()), (2, 0));
    }
}
