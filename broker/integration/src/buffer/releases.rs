//! The finished entries of a standalone broker that its store has yet to delete. The store's writer takes them with its next group.
//!
//! A crash repeats the entries that are stored and not deleted. If a later entry of the same client was never written, the target
//! would then be left with an outdated value. So that later entry becomes a *barrier*: its batch goes to the store all the same,
//! and is durable only with the deletions.

use std::collections::BTreeMap;
use std::sync::Arc;

use store_model::{Number, Release, SharedAppend};
use wire_message::ShardId;

/// Order keys share this many slots. A collision only costs a needless barrier.
const KEY_SLOTS: u64 = 4096;

/// It has the entries that are finished until the store's next group. While the store takes none, the size of the buffers bounds it.
#[derive(Debug, Default)]
pub(super) struct Releases {
    waiting: BTreeMap<Arc<str>, Vec<Number>>,
    /// The number of stored entries that have been finished.
    count: u64,
    /// That number after the last such entry of each slot.
    count_by_slot: BTreeMap<u64, u64>,
    /// The last barrier of each shard.
    barriers: BTreeMap<ShardId, Barrier>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Barrier {
    /// The finished entries that it covers.
    count: u64,
    /// It precedes the shard's entries at higher positions.
    position: Number,
}

/// An entry that its action has finished.
#[derive(Clone, Copy)]
pub(super) struct Finished<'a> {
    pub(super) position: Number,
    pub(super) order_key: u64,
    /// The entry, unless the store is known to have it.
    pub(super) unwritten: Option<&'a SharedAppend>,
}

impl Releases {
    /// Records a finished entry of `action`. Returns the shard that waits for it.
    pub(super) fn finish(&mut self, action: &Arc<str>, entry: Finished<'_>) -> Option<ShardId> {
        let (slot, position) = (entry.order_key % KEY_SLOTS, entry.position);
        let mut awaited_by = None;
        if let Some(unwritten) = entry.unwritten {
            let shard = unwritten.offered_by;
            let last = shard.and_then(|it| self.barriers.get(&it).copied());
            let last = last.unwrap_or_default();
            let is_behind = position > last.position;
            let covered = if is_behind { last.count } else { 0 };
            let is_barrier = self
                .count_by_slot
                .get(&slot)
                .is_some_and(|it| *it > covered);
            let confirmation = unwritten.confirm(is_barrier);
            awaited_by = confirmation.awaited_by;
            if !confirmation.needs_release {
                if let Some(shard) = shard.filter(|_| is_barrier && is_behind) {
                    let count = self.count;
                    self.barriers.insert(shard, Barrier { count, position });
                }
                return awaited_by;
            }
        }
        self.count += 1;
        self.count_by_slot.insert(slot, self.count);
        match self.waiting.get_mut(action) {
            Some(positions) => positions.push(position),
            None => _ = self.waiting.insert(Arc::clone(action), vec![position]),
        }
        awaited_by
    }

    /// A release without positions, which makes the store write a group. `None` if nothing waits for one.
    pub(super) fn trigger(&self) -> Option<Release> {
        let (action, positions) = (Arc::clone(self.waiting.first_key_value()?.0), Vec::new());
        Some(Release { action, positions })
    }

    pub(super) fn take(&mut self) -> impl Iterator<Item = Release> + use<> {
        let waiting = core::mem::take(&mut self.waiting).into_iter();
        waiting.map(|(action, positions)| Release { action, positions })
    }
}

#[cfg(test)]
mod tests {
    use store_model::{Append, UnixMillis};

    use super::*;

    /// Finishes an entry, and returns whether its shard may drop it from its batch.
    fn finish(
        releases: &mut Releases,
        (shard, position): (u8, u64),
        order_key: u64,
        is_stored: bool,
    ) -> bool {
        let append = Append {
            action: "a".into(),
            order_key,
            created: UnixMillis(0),
            rule: "r".into(),
            output: Box::default(),
        };
        let entry = SharedAppend::new(append, Some(ShardId(shard)));
        assert!(!is_stored || entry.claim());
        let finished = Finished {
            position: Number(position),
            order_key,
            unwritten: Some(&entry),
        };
        releases.finish(&entry.append.action, finished);
        entry.needs_no_store()
    }

    #[test]
    fn an_entry_skips_the_store_only_behind_the_deletion_of_its_clients_stored_ones() {
        let releases = &mut Releases::default();
        assert!(finish(releases, (0, 1), 7, false));
        finish(releases, (0, 2), 7, true);
        finish(releases, (0, 3), 8, true);
        assert!(finish(releases, (0, 4), 9, false), "another client");
        assert!(!finish(releases, (0, 6), 7, false), "the barrier");
        assert!(finish(releases, (0, 7), 7, false) && finish(releases, (0, 8), 8, false));
        assert!(!finish(releases, (0, 5), 8, false), "ahead of the barrier");
        assert!(!finish(releases, (1, 9), 7, false), "on another shard");
        let positions: Vec<_> = releases.take().flat_map(|it| it.positions).collect();
        assert_eq!(positions, [Number(2), Number(3)]);
        assert_eq!(releases.trigger(), None);
    }
}
