//! Announces this shard's filters to one shard of another node.

use super::limits::PARTS;
use super::message::{Delta, InterestEntry, Repair, RepairRequest, part};

/// The sending end of a stream of interest: from the owner of a slice of this node's filters to the
/// owner of the same keys on another node.
///
/// Filters are hashed into [`PARTS`] parts. It stores only a checksum per part; the owner stores the filters.
/// Notify it whenever a filter gains its first subscriber on this node or loses its last.
#[derive(Clone, Debug)]
pub struct Announcer {
    version: u64,
    digests: [u64; PARTS],
    counts: [u32; PARTS],
    changes: Vec<(bool, InterestEntry)>,
}

impl Default for Announcer {
    fn default() -> Self {
        Self {
            version: 0,
            digests: [0; PARTS],
            counts: [0; PARTS],
            changes: Vec::new(),
        }
    }
}

impl Announcer {
    /// Records that a filter was added or removed.
    ///
    /// # Panics
    ///
    /// If more filters are removed than were added: corrupt routing must not continue.
    pub fn change(&mut self, is_wanted: bool, interest_entry: InterestEntry) {
        let digest = interest_entry.digest();
        let (sum, count) = (
            &mut self.digests[part(digest)],
            &mut self.counts[part(digest)],
        );
        if is_wanted {
            (*sum, *count) = (sum.wrapping_add(digest), *count + 1);
        } else {
            assert!(*count > 0, "removed a filter that was not announced");
            (*sum, *count) = (sum.wrapping_sub(digest), *count - 1);
        }
        self.changes.push((is_wanted, interest_entry));
    }

    /// Adds a filter that predates this stream to the checksums, without a delta.
    pub fn learn(&mut self, interest_entry: &InterestEntry) {
        let digest = interest_entry.digest();
        let part = part(digest);
        self.digests[part] = self.digests[part].wrapping_add(digest);
        self.counts[part] += 1;
    }

    /// Takes the delta to send at the end of a turn; `None` if nothing changed.
    pub fn flush(&mut self) -> Option<Delta> {
        if self.changes.is_empty() {
            return None;
        }
        self.version += 1;
        Some(Delta {
            version: self.version,
            changes: core::mem::take(&mut self.changes),
        })
    }

    /// Advances to the receiver's version. The receiver may remember a previous announcer, and would discard lower
    /// versions as stale.
    pub fn catch_up(&mut self, repair_request: &RepairRequest) {
        self.version = self.version.max(repair_request.version);
    }

    /// Skips all versions up to `used`, so that a receiver of a previous announcer detects a gap.
    pub fn skip_past(&mut self, used: u64) {
        self.version = self.version.max(used + 1);
    }

    /// The stream version that includes all flushed changes.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Builds a repair with all checksums and no filters, so the receiver can request the parts that differ. The caller
    /// may add complete parts from a [`FilterScan`](super::FilterScan). Send the result of [`Self::flush`] first.
    #[must_use]
    pub fn summary(&self) -> Repair {
        Repair {
            version: self.version,
            digests: Box::new(self.digests),
            parts: Vec::new(),
        }
    }

    /// Returns a bit mask of the parts to repair, or `None` if the receiver is in sync. Flush before calling this.
    ///
    /// If the mask is empty, send only [`Self::summary`].
    #[must_use]
    pub fn due(&self, repair_request: &RepairRequest) -> Option<u64> {
        let is_same_version = repair_request.version == self.version;
        if is_same_version && repair_request.unknown == 0 && *repair_request.digests == self.digests
        {
            return None;
        }
        // Deltas in flight will update the parts that the receiver knows at an earlier version.
        let due = if is_same_version {
            u64::MAX
        } else {
            repair_request.unknown
        };
        let differs = |part: &usize| repair_request.digests[*part] != self.digests[*part];
        let parts = (0..PARTS).filter(differs);
        Some(parts.fold(0, |parts, part| parts | due & 1 << part))
    }

    /// Selects from `parts` up to a total of `filters_max` filters, but always the first part.
    #[must_use]
    pub fn choose(&self, parts: u64, filters_max: usize) -> u64 {
        let (mut chosen, mut count) = (0, 0);
        for part in (0..PARTS).filter(|part| parts >> part & 1 == 1) {
            count += self.counts[part] as usize;
            if chosen == 0 || count <= filters_max {
                chosen |= 1 << part;
            }
        }
        chosen
    }
}
