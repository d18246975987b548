//! An incremental scan of the filters that a shard announces to other nodes.

use cluster_link::interest::InterestEntry;

use super::Interest;
use super::nodes::pattern;
use crate::bits::high_32;
use crate::{FilterId, FilterKey};

/// A scan position. A filter's position is stable, so comparing the two shows whether the scan has
/// passed a change or will still see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScanPosition {
    region: Region,
    at: u32,
}

/// The phases of a scan, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Region {
    /// Filters without wildcards, by the upper half of their hashes.
    Exact,
    /// Those with wildcards, by their numbers.
    Wildcards,
    Shared,
    /// Those that every shard holds.
    WildcardsEverywhere,
    SharedEverywhere,
}

impl ScanPosition {
    /// The start of a scan.
    pub const FIRST: Self = Self::start(Region::Exact);

    const fn start(region: Region) -> Self {
        Self { region, at: 0 }
    }

    pub(super) const fn of_exact(hash: u64) -> Self {
        Self {
            region: Region::Exact,
            at: high_32(hash),
        }
    }

    pub(super) fn of_pattern(key: FilterKey, is_shared: bool, id: FilterId) -> Self {
        let region = match (key == FilterKey::Everywhere, is_shared) {
            (false, false) => Region::Wildcards,
            (false, true) => Region::Shared,
            (true, false) => Region::WildcardsEverywhere,
            (true, true) => Region::SharedEverywhere,
        };
        Self { region, at: id.0 }
    }
}

impl Interest {
    /// Visits a few hundred announced filters starting at `from`. Returns the next cursor, or
    /// `None` at the end. Only shard 0 announces the filters that all shards hold.
    pub fn walk(
        &self,
        from: ScanPosition,
        mut take: impl FnMut(FilterKey, InterestEntry),
    ) -> Option<ScanPosition> {
        let mut emit = |interest_entry: InterestEntry| {
            if let Some(key) = self.key_of(&interest_entry) {
                take(key, interest_entry);
            }
        };
        let slice = match from.region {
            Region::Exact | Region::Wildcards | Region::Shared => &self.owned,
            Region::WildcardsEverywhere | Region::SharedEverywhere => &self.everywhere,
        };
        let has_marks = self.announces_marks();
        let next = match from.region {
            Region::Exact => slice.exact.walk(from.at, |hash| {
                emit(InterestEntry::Exact(hash));
                if has_marks && slice.exact.persistent_count(hash) > 0 {
                    emit(InterestEntry::Exact(hash).persistence_mark());
                }
            }),
            Region::Wildcards | Region::WildcardsEverywhere => {
                let next = slice.wildcards.each_from(FilterId(from.at), |text, set| {
                    emit(pattern(text, ""));
                    if has_marks && set.persistent_count() > 0 {
                        emit(pattern(text, "").persistence_mark());
                    }
                });
                next.map(|id| id.0)
            }
            Region::Shared | Region::SharedEverywhere => {
                let next = slice.shared.each_from(FilterId(from.at), |text, groups| {
                    for (name, members) in groups.groups() {
                        emit(pattern(text, name));
                        members
                            .interest_entry(text, name)
                            .into_iter()
                            .for_each(&mut emit);
                    }
                });
                next.map(|id| id.0)
            }
        };
        let region = from.region;
        next.map(|at| ScanPosition { region, at }).or_else(|| {
            let next = match region {
                Region::Exact => Region::Wildcards,
                Region::Wildcards => Region::Shared,
                Region::Shared if self.announces_everywhere() => Region::WildcardsEverywhere,
                Region::WildcardsEverywhere => Region::SharedEverywhere,
                Region::Shared | Region::SharedEverywhere => return None,
            };
            Some(ScanPosition::start(next))
        })
    }
}
