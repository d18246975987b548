//! Keys of slabs: an index and a generation.

use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::marker::PhantomData;
use core::num::NonZeroU32;

/// Bits of a key's index: a slab holds at most 2^28 entries.
const INDEX_BITS: u32 = 28;

/// Maximum entries per slab. Full: [`crate::Slab::insert`] panics.
pub(crate) const ENTRIES_MAX: u32 = 1 << INDEX_BITS;

/// Set in every key, so that none is zero and `Option<Key>` is as small as a key.
const MARK: NonZeroU32 = NonZeroU32::new(1 << 31).expect("not zero");

/// A generational key of a slab entry. The marker `K` distinguishes keys of different slabs.
///
/// It takes eight bytes. A stale key finds nothing, even after its slot is reused, until the generation wraps at 2^32.
pub struct Key<K> {
    /// The slot index, with [`MARK`] set.
    index: NonZeroU32,
    generation: u32,
    kind: PhantomData<fn() -> K>,
}

impl<K> Key<K> {
    pub(crate) fn new(index: u32, generation: u32) -> Self {
        Self {
            index: MARK | index,
            generation,
            kind: PhantomData,
        }
    }

    /// The slot; slots are used from the lowest up.
    #[must_use]
    pub const fn index(self) -> u32 {
        self.index.get() & !MARK.get()
    }

    /// The slot's generation when this key was created, which advances with each removal.
    #[must_use]
    pub const fn generation(self) -> u32 {
        self.generation
    }

    /// The key as a number below 2^60: the top four bits are free for the owner's tag.
    #[must_use]
    pub const fn to_bits(self) -> u64 {
        ((self.generation as u64) << INDEX_BITS) | self.index() as u64
    }

    /// The inverse of [`Key::to_bits`]. The top four bits are ignored.
    #[must_use]
    pub fn from_bits(bits: u64) -> Self {
        Self::new(
            low_u32(bits & (u64::from(ENTRIES_MAX) - 1)),
            low_u32(bits >> INDEX_BITS),
        )
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the low half is what is asked for"
)]
const fn low_u32(bits: u64) -> u32 {
    bits as u32
}

// Deriving these traits would add bounds on the marker `K`.
impl<K> Clone for Key<K> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K> Copy for Key<K> {}

impl<K> PartialEq for Key<K> {
    fn eq(&self, other: &Self) -> bool {
        self.to_bits() == other.to_bits()
    }
}

impl<K> Eq for Key<K> {}

impl<K> PartialOrd for Key<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K> Ord for Key<K> {
    /// Orders by slot, then by generation.
    fn cmp(&self, other: &Self) -> Ordering {
        (self.index, self.generation).cmp(&(other.index, other.generation))
    }
}

impl<K> Hash for Key<K> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.to_bits());
    }
}

impl<K> fmt::Debug for Key<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({}.{})", self.index(), self.generation)
    }
}

/// Marks keys of connections.
#[derive(Debug)]
pub enum OfConnection {}

/// Marks keys of sessions.
#[derive(Debug)]
pub enum OfSession {}

/// A connection of this shard.
pub type ConnectionKey = Key<OfConnection>;

/// A session of this shard, live or dormant.
pub type SessionKey = Key<OfSession>;

const _: () = assert!(
    size_of::<Option<SessionKey>>() == 8,
    "keys travel by value everywhere"
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_give_the_key_back_and_leave_four_free() {
        for (index, generation) in [(0, 0), (1, 0), (0, 1), (ENTRIES_MAX - 1, u32::MAX)] {
            let key = SessionKey::new(index, generation);
            assert!(key.to_bits() < 1 << 60);
            assert_eq!(SessionKey::from_bits(key.to_bits()), key);
            assert_eq!(SessionKey::from_bits(key.to_bits() | 0xf << 60), key);
        }
    }
}
