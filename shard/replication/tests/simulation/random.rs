//! Seeded random numbers.

use wire_message::Seed;

pub(super) struct Random {
    seed: Seed,
    drawn: u64,
}

impl Random {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            seed: Seed(seed),
            drawn: 0,
        }
    }

    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.drawn += 1;
        // One round of the table hash leaves successive counters correlated.
        let once = self.seed.hash(&self.drawn.to_le_bytes());
        self.seed.hash(&once.to_be_bytes()) % bound
    }

    pub(super) fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).expect("below a length")
    }

    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }
}
