//! Counters that shards share with the control plane: those of a rule, and the level of an action's buffer.

use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicI64, AtomicU64};

/// What an entry costs in a buffer besides its output, in bytes.
const ENTRY_BYTES: u64 = 64;

/// A counter of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleCount {
    /// Inputs that gave at least one output.
    Passed,
    /// Inputs that gave none.
    NoResult,
    /// Inputs for which the statement failed.
    Exception,
    /// Outputs times actions.
    Actions,
    /// Actions that succeeded.
    ActionSuccess,
    /// Actions that failed.
    ActionFailed,
    /// Actions that were not tried because their target is disabled or does not exist.
    ActionOutOfService,
    /// Actions that were dropped at a limit.
    ActionDiscarded,
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct Slot([AtomicU64; 8]);

/// The counters of one rule. Each thread adds to a cache line of its own.
#[derive(Debug)]
pub struct RuleCounters(Box<[Slot]>);

impl RuleCounters {
    /// Creates counters for `slots` threads, at least one.
    #[must_use]
    pub fn new(slots: usize) -> Self {
        Self((0..slots.max(1)).map(|_| Slot::default()).collect())
    }

    /// Adds one in the thread's `slot`, or in the last if there is none of this number.
    pub fn add(&self, slot: usize, count: RuleCount) {
        self.0[slot.min(self.0.len() - 1)].0[count as usize].fetch_add(1, Relaxed);
    }

    /// The sum over all threads.
    #[must_use]
    pub fn total(&self, count: RuleCount) -> u64 {
        self.0
            .iter()
            .map(|slot| slot.0[count as usize].load(Relaxed))
            .sum()
    }
}

/// How full an action's buffer is. Shards add entries, and the action's consumer removes them.
///
/// The amounts are signed because entries from before a restart can be removed before they have been counted.
///
/// In a cluster, the bytes are those of the fullest node, and the consumer counts the entries itself.
#[derive(Debug, Default)]
pub struct BufferLevel {
    entries: AtomicI64,
    bytes: AtomicI64,
    appended: AtomicU64,
    dropped: AtomicU64,
    /// In a cluster, the bytes that this node drains.
    own: AtomicU64,
    /// The most that another node drains.
    remote: AtomicU64,
}

impl BufferLevel {
    /// What an entry with an output of this length costs.
    #[must_use]
    pub const fn cost(output_bytes: usize) -> u64 {
        ENTRY_BYTES + output_bytes as u64
    }

    /// Counts a new entry.
    pub fn append(&self, output_bytes: usize) {
        self.appended.fetch_add(1, Relaxed);
        self.add(1, Self::cost(output_bytes));
    }

    /// Counts recovered entries.
    pub fn add(&self, entries: u64, bytes: u64) {
        self.entries.fetch_add(entries.cast_signed(), Relaxed);
        self.bytes.fetch_add(bytes.cast_signed(), Relaxed);
    }

    /// Counts removed entries.
    pub fn remove(&self, entries: u64, bytes: u64) {
        self.entries.fetch_sub(entries.cast_signed(), Relaxed);
        self.bytes.fetch_sub(bytes.cast_signed(), Relaxed);
    }

    /// Sets the bytes that this node of a cluster drains.
    pub fn set_own(&self, bytes: u64) {
        self.own.store(bytes, Relaxed);
        self.refresh();
    }

    pub(crate) fn own(&self) -> u64 {
        self.own.load(Relaxed)
    }

    pub(crate) fn set_remote(&self, bytes: u64) {
        self.remote.store(bytes, Relaxed);
        self.refresh();
    }

    /// Resets the bytes to those of the fullest node. Entries appended here are counted by their partitions' leaders.
    pub(crate) fn refresh(&self) {
        let fullest = self.own().max(self.remote.load(Relaxed));
        self.bytes.store(fullest.cast_signed(), Relaxed);
    }

    /// Counts an entry that found no room.
    pub fn count_dropped(&self) {
        self.dropped.fetch_add(1, Relaxed);
    }

    /// Entries now.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.entries.load(Relaxed).max(0).cast_unsigned()
    }

    /// Their cost in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed).max(0).cast_unsigned()
    }

    /// Entries appended since the start.
    #[must_use]
    pub fn appended(&self) -> u64 {
        self.appended.load(Relaxed)
    }

    /// Entries that found no room since the start.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }
}
