//! Numbers that name what is stored, each given once.

use wire_message::{SHARDS_MAX, ShardId};

/// Names a session, a message or a delayed message; no two things ever stored share one.
///
/// Also orders: of two numbers that one shard gave, the later is larger, and every number is larger
/// than all that were stored when the process started. So the numbers of a session's entries are
/// their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Number(pub u64);

/// Numbers from here on stand for links from other nodes.
const FIRST_OF_LINKS: u64 = 1 << 63;

impl Number {
    /// What receipts stand under whose messages have come over a link from another node, by the hash of its name. No shard gives
    /// such a number.
    #[must_use]
    pub const fn of_link(hash: u64) -> Self {
        Self(hash | FIRST_OF_LINKS)
    }

    /// Whether it is one [of a link](Self::of_link).
    #[must_use]
    pub const fn is_of_link(self) -> bool {
        self.0 >= FIRST_OF_LINKS
    }

    /// The shard that gave it.
    #[must_use]
    pub const fn shard(self) -> ShardId {
        ShardId(self.0.to_le_bytes()[0])
    }
}

/// Gives numbers to what one shard stores.
///
/// Shards take turns: a shard's numbers are those that leave its own number when divided by
/// [`SHARDS_MAX`]. They last for 2^55 things.
#[derive(Clone, Copy, Debug)]
pub struct Numbers(u64);

const STEP: u64 = SHARDS_MAX as u64;

impl Numbers {
    /// The numbers of `shard`, none of them below `first`, which the store gave when it opened.
    #[must_use]
    pub const fn new(first: Number, shard: ShardId) -> Self {
        Self(first.0.div_ceil(STEP) * STEP + shard.0 as u64)
    }

    /// The next number.
    pub const fn take(&mut self) -> Number {
        let number = Number(self.0);
        self.0 += STEP;
        number
    }

    /// Sets the next `count` numbers aside, to be taken from what is returned. All that are taken here from now on
    /// are larger.
    #[must_use]
    pub const fn reserve(&mut self, count: u64) -> Self {
        let reserved = *self;
        self.0 += count * STEP;
        reserved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_all_shards_differ_and_none_is_below_the_first() {
        for first in [0, 1, 255, 256, 257, 1 << 40] {
            let mut seen = std::collections::BTreeSet::new();
            for shard in [0, 1, 7, 255] {
                let mut numbers = Numbers::new(Number(first), ShardId(shard));
                let mut last = None;
                for _ in 0..100 {
                    let number = numbers.take();
                    assert!(number.0 >= first && Some(number) > last);
                    assert!(seen.insert(number), "{number:?} was given twice");
                    assert_eq!(number.shard(), ShardId(shard));
                    last = Some(number);
                }
            }
        }
    }
}
