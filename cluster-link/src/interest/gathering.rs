//! Incremental scan for the filters in selected parts of an interest stream.

use std::collections::{BTreeMap, BTreeSet};

use super::limits::{PARTS, REPAIR_FILTERS_MAX};
use super::message::{Wish, part};

/// Collects the filters that answer an [`Inquiry`](super::Inquiry) while subscriptions keep changing.
///
/// The caller scans the stream's filters, passes in each one, and reports changes in the range already scanned. The
/// scan itself picks up changes ahead of its cursor.
#[derive(Clone, Debug)]
pub struct Gathering {
    parts: BTreeMap<u8, Vec<Wish>>,
    /// Changes in the range already scanned.
    added: BTreeSet<Wish>,
    removed: BTreeSet<Wish>,
}

impl Gathering {
    /// Starts a scan for the parts in this bit mask.
    #[must_use]
    pub fn new(parts: u64) -> Self {
        let chosen = (0..).take(PARTS).filter(|part| parts >> part & 1 == 1);
        Self {
            parts: chosen.map(|part| (part, Vec::new())).collect(),
            added: BTreeSet::new(),
            removed: BTreeSet::new(),
        }
    }

    /// Adds a scanned filter, if its part is selected.
    pub fn take(&mut self, wish: Wish) {
        if let Some(filters) = self.parts.get_mut(&part_of(&wish))
            // A filter that was collected, removed and added again ahead of the cursor is already listed.
            && (self.removed.is_empty() || !self.removed.remove(&wish))
        {
            filters.push(wish);
        }
    }

    /// Records that a filter was added or removed in the range already scanned.
    pub fn change(&mut self, is_wanted: bool, wish: &Wish) {
        if !self.parts.contains_key(&part_of(wish)) {
            return;
        }
        let (to, from) = if is_wanted {
            (&mut self.added, &mut self.removed)
        } else {
            (&mut self.removed, &mut self.added)
        };
        if !from.remove(wish) {
            to.insert(wish.clone());
        }
    }

    /// Bit mask of the parts not yet taken.
    #[must_use]
    pub fn left(&self) -> u64 {
        self.parts.keys().fold(0, |left, part| left | 1 << part)
    }

    /// Takes as many of `parts` as fit in one repair. Call it once the scan is complete and all changes are reported.
    pub fn parts(&mut self, parts: u64) -> Vec<(u8, Vec<Wish>)> {
        let (mut taken, mut count) = (Vec::new(), 0);
        let chosen: Vec<u8> = self.parts.keys().copied().collect();
        for part in chosen.into_iter().filter(|part| parts >> part & 1 == 1) {
            count += self.parts.get(&part).map_or(0, Vec::len);
            if !taken.is_empty() && count > REPAIR_FILTERS_MAX {
                break;
            }
            let mut filters = self.parts.remove(&part).unwrap_or_default();
            if !self.removed.is_empty() {
                filters.retain(|wish| !self.removed.remove(wish));
            }
            filters.extend(self.added.extract_if(.., |wish| part_of(wish) == part));
            taken.push((part, filters));
        }
        taken
    }
}

fn part_of(wish: &Wish) -> u8 {
    u8::try_from(part(wish.digest())).expect("there are few parts")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Wish = Wish::Exact(1 << 32);
    const TWO: Wish = Wish::Exact(2 << 32);

    fn all(mut gathering: Gathering) -> Vec<Wish> {
        let parts = gathering.parts(u64::MAX).into_iter();
        parts.flat_map(|(_, filters)| filters).collect()
    }

    #[test]
    fn changes_in_the_scanned_range_are_applied() {
        let mut gathering = Gathering::new(u64::MAX);
        gathering.take(ONE);
        gathering.change(false, &ONE);
        gathering.change(true, &TWO);
        assert_eq!(all(gathering.clone()), [TWO]);
        gathering.change(true, &ONE);
        gathering.change(false, &TWO);
        assert_eq!(all(gathering), [ONE]);
    }

    #[test]
    fn a_filter_added_again_ahead_of_the_cursor_is_listed_once() {
        let mut gathering = Gathering::new(u64::MAX);
        gathering.take(ONE);
        gathering.change(false, &ONE);
        gathering.take(ONE);
        assert_eq!(all(gathering), [ONE]);
    }

    #[test]
    fn a_repair_has_a_bounded_number_of_filters_or_one_part() {
        let mut gathering = Gathering::new(0b111);
        let few = REPAIR_FILTERS_MAX as u64 / 2 + 1;
        for number in 0..4 * few {
            gathering.take(Wish::Exact(number << 38 | (number % 4) << 32));
        }
        assert_eq!(gathering.left(), 0b111, "another part was not asked for");
        assert_eq!(gathering.parts(0b110).len(), 1);
        assert_eq!((gathering.left(), gathering.parts(0b10).len()), (0b101, 0));
        assert_eq!(gathering.parts(0b101).len(), 1);
    }
}
