//! Replay detection for datagrams.

const WORDS: usize = 16;

/// A sliding window over about a thousand sequence numbers, in 136 bytes.
///
/// A sender uses one sequence for all destinations, so each receiver sees gaps.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplayWindow {
    /// Word index of the highest number received.
    top: u64,
    seen: [u64; WORDS],
}

impl ReplayWindow {
    /// Records `number`; false if it is a duplicate or older than the window.
    pub(crate) fn accept(&mut self, number: u64) -> bool {
        let word = number / 64;
        if word + (WORDS as u64) <= self.top {
            return false;
        }
        if word > self.top {
            let passed = (word - self.top).min(WORDS as u64);
            for skipped in word - passed + 1..=word {
                self.seen[word_index(skipped)] = 0;
            }
            self.top = word;
        }
        let (seen, bit) = (&mut self.seen[word_index(word)], 1 << (number % 64));
        let fresh = *seen & bit == 0;
        *seen |= bit;
        fresh
    }
}

fn word_index(word: u64) -> usize {
    usize::try_from(word % WORDS as u64).expect("less than the number of words")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// No number is accepted twice, and every new one within the last 960 is accepted.
        #[test]
        fn each_number_is_taken_once(steps in prop::collection::vec((0..3_000_u64, 0..1_500_u64), 1..400)) {
            let (mut window, mut taken, mut highest) = (ReplayWindow::default(), BTreeSet::new(), 0);
            for (forward, back) in steps {
                let number = (highest + forward / 20).saturating_sub(back);
                let fresh = window.accept(number);
                if taken.contains(&number) {
                    prop_assert!(!fresh, "{} was taken twice", number);
                } else if number + 960 > highest {
                    prop_assert!(fresh, "{} was refused, {} is the highest", number, highest);
                }
                if fresh {
                    taken.insert(number);
                }
                highest = highest.max(number);
            }
        }
    }
}
