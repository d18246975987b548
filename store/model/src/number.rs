//! Unique sequence numbers for stored objects.

use wire_message::{SHARDS_MAX, ShardId};

/// The unique ID of a session, message or delayed message.
///
/// A shard allocates increasing numbers, all above those stored at startup, so they also order a session's queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Number(pub u64);

/// The start of the range reserved for inbound cluster links.
const FIRST_OF_LINKS: u64 = 1 << 63;

impl Number {
    /// The origin in dedup records of messages from a cluster link, given the hash of its name. Never allocated by a
    /// shard.
    #[must_use]
    pub const fn of_link(hash: u64) -> Self {
        Self(hash | FIRST_OF_LINKS)
    }

    /// Whether this number [identifies a link](Self::of_link).
    #[must_use]
    pub const fn is_of_link(self) -> bool {
        self.0 >= FIRST_OF_LINKS
    }

    /// The shard that allocated it.
    #[must_use]
    pub const fn shard(self) -> ShardId {
        ShardId(self.0.to_le_bytes()[0])
    }
}

/// A shard's number allocator.
///
/// Its 2^55 numbers are congruent to the shard ID modulo [`SHARDS_MAX`].
#[derive(Clone, Copy, Debug)]
pub struct Numbers(u64);

const STEP: u64 = SHARDS_MAX as u64;

impl Numbers {
    /// An allocator for `shard` that starts at or above `first`, which opening the store returns.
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

    /// Reserves the next `count` numbers and returns an allocator for them. This allocator continues above them.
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
