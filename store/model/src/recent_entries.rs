//! The recent queue entries that were put exactly once.

use std::collections::BTreeMap;

use wire_message::ShardId;

use crate::limits::RECENT_ENTRIES_MAX;
use crate::{EntryKey, Number};

/// Proves which entries may be removed by a [single delete](crate::Sink::single_delete).
///
/// An entry qualifies if this writer has put it once, with a number above all that its origin had stored before. So no
/// earlier process, import or snapshot can have written its key, and a repeated operation falls back to a plain delete.
#[derive(Debug)]
pub(crate) struct RecentEntries {
    /// The entries that have not been removed, by number, session and priority, and whether each qualifies.
    entries: BTreeMap<(Number, Number, u8), bool>,
    /// Above the numbers of the unreplicated entries that the store had at the start.
    first: Number,
    /// Above the numbers of the unreplicated entries that each shard has stored since.
    shards: BTreeMap<ShardId, Number>,
    /// Above the numbers of each partition's entries; unknown until a log entry is applied.
    partitions: BTreeMap<u16, Number>,
    /// The lowest number that is new in the current operation, if any is.
    floor: Option<Number>,
}

impl RecentEntries {
    pub(crate) const fn new(first: Number) -> Self {
        Self {
            entries: BTreeMap::new(),
            first,
            shards: BTreeMap::new(),
            partitions: BTreeMap::new(),
            floor: None,
        }
    }

    /// Begins the puts of the unreplicated message `number`.
    pub(crate) fn begin_message(&mut self, number: Number) {
        let next = self.shards.entry(number.shard()).or_insert(self.first);
        let floor = *next;
        *next = floor.max(Number(number.0.saturating_add(1)));
        self.begin(Some(floor));
    }

    /// Begins the puts of a log entry, whose leader had allocated only numbers below `next`.
    pub(crate) fn begin_log_entry(&mut self, partition: u16, next: Number) {
        let floor = self.partitions.get(&partition).copied();
        // An empty entry has no number.
        if next > floor.unwrap_or_default() {
            self.partitions.insert(partition, next);
        }
        self.begin(floor);
    }

    fn begin(&mut self, floor: Option<Number>) {
        self.floor = floor;
        if self.entries.len() >= RECENT_ENTRIES_MAX {
            self.entries.clear();
        }
    }

    pub(crate) fn put(&mut self, key: EntryKey) {
        let is_new = self.floor.is_some_and(|floor| key.number >= floor);
        self.entries
            .entry((key.number, key.session, key.priority))
            .and_modify(|qualifies| *qualifies = false)
            .or_insert(is_new);
    }

    /// Forgets an entry, and returns whether it qualifies.
    pub(crate) fn take(&mut self, key: EntryKey) -> bool {
        self.entries
            .remove(&(key.number, key.session, key.priority))
            == Some(true)
    }

    /// Forgets a partition whose records are deleted or replaced.
    pub(crate) fn clear_partition(&mut self, partition: u16) {
        self.partitions.remove(&partition);
        self.entries
            .retain(|(_, session, _), _| session.partition() != Some(partition));
    }
}
