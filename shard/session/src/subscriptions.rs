//! A session's subscription list.

/// Number of IDs stored inline.
const INLINE: usize = 3;

/// A session's subscription IDs in 16 bytes, with up to three stored inline.
///
/// The shard's topic index assigns the IDs and holds the options and subscription identifiers. This list maps a session
/// to its filters on connect, disconnect and session end, and counts them.
#[derive(Debug)]
pub struct Subscriptions(List);

/// Sorted.
#[derive(Debug)]
enum List {
    Few {
        len: u8,
        wildcards: u8,
        ids: [u32; INLINE],
    },
    /// The box keeps the common case small.
    Many(Box<Many>),
}

/// The list, and [`Subscriptions::wildcards`].
#[derive(Debug)]
struct Many(Vec<u32>, u32);

impl Subscriptions {
    /// Creates an empty list.
    #[must_use]
    pub const fn new() -> Self {
        Self(List::Few {
            len: 0,
            wildcards: 0,
            ids: [0; INLINE],
        })
    }

    /// The IDs in ascending order.
    #[must_use]
    pub fn as_slice(&self) -> &[u32] {
        match &self.0 {
            List::Few { len, ids, .. } => &ids[..usize::from(*len)],
            List::Many(many) => &many.0,
        }
    }

    /// Number of subscriptions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    /// Whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the list contains `id`.
    #[must_use]
    pub fn contains(&self, id: u32) -> bool {
        self.as_slice().binary_search(&id).is_ok()
    }

    /// The count maintained by [`Self::count_wildcard`].
    #[must_use]
    pub fn wildcards(&self) -> u32 {
        match &self.0 {
            List::Few { wildcards, .. } => u32::from(*wildcards),
            List::Many(many) => many.1,
        }
    }

    /// Counts a wildcard subscription that was added (1) or is about to be removed (-1). An ID alone does not show its
    /// kind.
    pub fn count_wildcard(&mut self, change: i8) {
        match &mut self.0 {
            List::Few { wildcards, .. } => *wildcards = wildcards.saturating_add_signed(change),
            List::Many(many) => many.1 = many.1.saturating_add_signed(change.into()),
        }
    }

    /// Adds a subscription; false if it was there already.
    pub fn add(&mut self, id: u32) -> bool {
        let Err(position) = self.as_slice().binary_search(&id) else {
            return false;
        };
        match &mut self.0 {
            List::Few { len, ids, .. } if usize::from(*len) < INLINE => {
                ids.copy_within(position..usize::from(*len), position + 1);
                ids[position] = id;
                *len += 1;
            }
            List::Few { ids, wildcards, .. } => {
                let mut many = Vec::with_capacity(2 * INLINE);
                many.extend_from_slice(ids);
                many.insert(position, id);
                self.0 = List::Many(Box::new(Many(many, u32::from(*wildcards))));
            }
            List::Many(many) => many.0.insert(position, id),
        }
        true
    }

    /// Takes a subscription out; false if it was not there.
    pub fn remove(&mut self, id: u32) -> bool {
        let Ok(position) = self.as_slice().binary_search(&id) else {
            return false;
        };
        match &mut self.0 {
            List::Few { len, ids, .. } => {
                ids.copy_within(position + 1..usize::from(*len), position);
                *len -= 1;
            }
            List::Many(many) => {
                many.0.remove(position);
                if many.0.len() * 4 < many.0.capacity() {
                    many.0.shrink_to(many.0.len() * 2);
                }
                if let [a, b, c] = many.0[..] {
                    self.0 = List::Few {
                        len: 3,
                        wildcards: u8::try_from(many.1).unwrap_or(u8::MAX),
                        ids: [a, b, c],
                    };
                }
            }
        }
        true
    }
}

impl Default for Subscriptions {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sixteen_bytes() {
        assert_eq!(size_of::<Subscriptions>(), 16);
    }

    proptest! {
        /// The list is a sorted set, both inline and on the heap.
        #[test]
        fn behaves_like_a_sorted_set(
            steps in prop::collection::vec((any::<bool>(), 0..12_u32), 0..80),
        ) {
            let mut list = Subscriptions::new();
            let mut model = BTreeSet::new();
            for (add, id) in steps {
                let id = id * 0x1400_0000;
                let is_wildcard = |id: &u32| id.is_multiple_of(3);
                if add {
                    let is_new = list.add(id);
                    list.count_wildcard(i8::from(is_new && is_wildcard(&id)));
                    prop_assert_eq!(is_new, model.insert(id));
                } else {
                    list.count_wildcard(-i8::from(list.contains(id) && is_wildcard(&id)));
                    prop_assert_eq!(list.remove(id), model.remove(&id));
                }
                prop_assert!(list.as_slice().iter().eq(&model));
                prop_assert_eq!(list.len(), model.len());
                prop_assert_eq!(list.wildcards() as usize, model.iter().copied().filter(is_wildcard).count());
                prop_assert_eq!(list.contains(id), model.contains(&id));
                prop_assert_eq!(matches!(list.0, List::Few { .. }), model.len() <= INLINE);
            }
        }
    }
}
