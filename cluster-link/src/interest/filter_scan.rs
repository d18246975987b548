//! Incremental scan for the filters in selected parts (hash buckets) of an interest stream.

use std::collections::{BTreeMap, BTreeSet};

use super::limits::{PARTS, REPAIR_FILTERS_MAX};
use super::message::{InterestEntry, part};

/// Collects the filters that answer a [`RepairRequest`](super::RepairRequest) while subscriptions keep changing.
///
/// The caller scans the stream's filters, passes in each one, and reports changes in the range already scanned. The
/// scan itself picks up changes ahead of its cursor.
#[derive(Clone, Debug)]
pub struct FilterScan {
    parts: BTreeMap<u8, Vec<InterestEntry>>,
    /// Changes in the range already scanned.
    added: BTreeSet<InterestEntry>,
    removed: BTreeSet<InterestEntry>,
}

impl FilterScan {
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
    pub fn take(&mut self, interest_entry: InterestEntry) {
        if let Some(filters) = self.parts.get_mut(&part_of(&interest_entry))
            // A filter that was collected, removed and added again ahead of the cursor is already listed.
            && (self.removed.is_empty() || !self.removed.remove(&interest_entry))
        {
            filters.push(interest_entry);
        }
    }

    /// Records that a filter was added or removed in the range already scanned.
    pub fn change(&mut self, is_wanted: bool, interest_entry: &InterestEntry) {
        if !self.parts.contains_key(&part_of(interest_entry)) {
            return;
        }
        let (to, from) = if is_wanted {
            (&mut self.added, &mut self.removed)
        } else {
            (&mut self.removed, &mut self.added)
        };
        if !from.remove(interest_entry) {
            to.insert(interest_entry.clone());
        }
    }

    /// Bit mask of the parts not yet taken.
    #[must_use]
    pub fn left(&self) -> u64 {
        self.parts.keys().fold(0, |left, part| left | 1 << part)
    }

    /// Takes as many of `parts` as fit in one repair. Call it once the scan is complete and all changes are reported.
    pub fn parts(&mut self, parts: u64) -> Vec<(u8, Vec<InterestEntry>)> {
        let (mut taken, mut count) = (Vec::new(), 0);
        let chosen: Vec<u8> = self.parts.keys().copied().collect();
        for part in chosen.into_iter().filter(|part| parts >> part & 1 == 1) {
            count += self.parts.get(&part).map_or(0, Vec::len);
            if !taken.is_empty() && count > REPAIR_FILTERS_MAX {
                break;
            }
            let mut filters = self.parts.remove(&part).unwrap_or_default();
            if !self.removed.is_empty() {
                filters.retain(|interest_entry| !self.removed.remove(interest_entry));
            }
            filters.extend(
                self.added
                    .extract_if(.., |interest_entry| part_of(interest_entry) == part),
            );
            taken.push((part, filters));
        }
        taken
    }
}

fn part_of(interest_entry: &InterestEntry) -> u8 {
    u8::try_from(part(interest_entry.digest())).expect("there are few parts")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: InterestEntry = InterestEntry::Exact(1 << 32);
    const TWO: InterestEntry = InterestEntry::Exact(2 << 32);

    fn all(mut filter_scan: FilterScan) -> Vec<InterestEntry> {
        let parts = filter_scan.parts(u64::MAX).into_iter();
        parts.flat_map(|(_, filters)| filters).collect()
    }

    #[test]
    fn changes_in_the_scanned_range_are_applied() {
        let mut filter_scan = FilterScan::new(u64::MAX);
        filter_scan.take(ONE);
        filter_scan.change(false, &ONE);
        filter_scan.change(true, &TWO);
        assert_eq!(all(filter_scan.clone()), [TWO]);
        filter_scan.change(true, &ONE);
        filter_scan.change(false, &TWO);
        assert_eq!(all(filter_scan), [ONE]);
    }

    #[test]
    fn a_filter_added_again_ahead_of_the_cursor_is_listed_once() {
        let mut filter_scan = FilterScan::new(u64::MAX);
        filter_scan.take(ONE);
        filter_scan.change(false, &ONE);
        filter_scan.take(ONE);
        assert_eq!(all(filter_scan), [ONE]);
    }

    #[test]
    fn a_repair_has_a_bounded_number_of_filters_or_one_part() {
        let mut filter_scan = FilterScan::new(0b111);
        let few = REPAIR_FILTERS_MAX as u64 / 2 + 1;
        for number in 0..4 * few {
            filter_scan.take(InterestEntry::Exact(number << 38 | (number % 4) << 32));
        }
        assert_eq!(filter_scan.left(), 0b111, "another part was not asked for");
        assert_eq!(filter_scan.parts(0b110).len(), 1);
        assert_eq!(
            (filter_scan.left(), filter_scan.parts(0b10).len()),
            (0b101, 0)
        );
        assert_eq!(filter_scan.parts(0b101).len(), 1);
    }
}
