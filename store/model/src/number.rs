//! Unique sequence numbers for stored objects.

use wire_message::{SHARDS_MAX, ShardId};

/// The unique ID of a session, message or delayed message.
///
/// A shard allocates increasing numbers, all above those stored at startup, so they also order a session's queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Number(pub u64);

/// The start of the range reserved for inbound cluster links.
const FIRST_OF_LINKS: u64 = 1 << 63;

/// The low bits of a replicated number, which hold the plain number. The partition is above them.
const PLAIN_BITS: u32 = 50;
const PLAIN_MASK: u64 = (1 << PLAIN_BITS) - 1;
const PARTITION_MASK: u64 = 0xfff;

impl Number {
    /// The start of the range of replicated sessions and their shared bodies.
    pub const FIRST_REPLICATED: Self = Self(1 << 62);

    /// The low 50 bits of this number in the key range of `partition`, which must be below 4,096.
    #[must_use]
    pub const fn in_partition(self, partition: u16) -> Self {
        debug_assert!(partition as u64 <= PARTITION_MASK);
        Self(Self::FIRST_REPLICATED.0 | ((partition as u64) << PLAIN_BITS) | (self.0 & PLAIN_MASK))
    }

    /// The partition; `None` for local and link numbers.
    #[must_use]
    pub const fn partition(self) -> Option<u16> {
        if self.0 < Self::FIRST_REPLICATED.0 || self.is_of_link() {
            return None;
        }
        Some(((self.0 >> PLAIN_BITS) & PARTITION_MASK) as u16)
    }

    /// The exclusive upper bound of a partition's numbers. The lowest number of a partition is never allocated.
    #[must_use]
    pub const fn partition_end(partition: u16) -> Self {
        Self(Self(PLAIN_MASK).in_partition(partition).0 + 1)
    }

    /// The key of this message's shared body for `session`. Message numbers are unique only within a partition.
    #[must_use]
    pub const fn body_for(self, session: Self) -> Self {
        match session.partition() {
            Some(partition) => self.in_partition(partition),
            None => self,
        }
    }

    /// The number as it was allocated, without a partition.
    pub(crate) const fn plain(self) -> Self {
        match self.partition() {
            Some(_) => Self(self.0 & PLAIN_MASK),
            None => self,
        }
    }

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

    /// The number that [`Self::take`] returns next.
    #[must_use]
    pub const fn peek(&self) -> Number {
        Number(self.0)
    }

    /// Continues at or above `first`.
    pub const fn raise(&mut self, first: Number) {
        if first.0 > self.0 {
            self.0 += (first.0 - self.0).div_ceil(STEP) * STEP;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_a_range_between_local_and_link_numbers() {
        for partition in [0, 1, 4095] {
            let (session, end) = (
                Number(263).in_partition(partition),
                Number::partition_end(partition),
            );
            assert!((Number::FIRST_REPLICATED..end).contains(&session));
            assert_eq!(
                (session.plain(), session.shard()),
                (Number(263), ShardId(7))
            );
            assert_eq!(Number(9).body_for(session).partition(), Some(partition));
            assert_eq!(Number(end.0 - 1).partition(), Some(partition));
            assert_ne!(end.partition(), Some(partition));
        }
        for other in [Number(1), Number::of_link(1 << 62)] {
            assert_eq!(Number(9).body_for(other), Number(9));
        }
    }

    #[test]
    fn raising_keeps_the_shard_and_never_lowers() {
        let mut numbers = Numbers::new(Number(1), ShardId(7));
        for (first, next) in [(0, 263), (263, 263), (264, 519), (775, 775), (1, 775)] {
            numbers.raise(Number(first));
            assert_eq!(numbers.peek(), Number(next));
        }
    }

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
