//! The partitions that a timeout visits, so that idle ones cost nothing.

use wire_message::Instant;

use super::{ReplicatedStore, Slot};
use crate::channel::Channels;
use crate::map::PartitionId;

/// The partitions that have changed since the last timeout, or had unfinished work then.
#[derive(Debug, Default)]
pub(super) struct ActivePartitions {
    /// Each at most once.
    ids: Vec<PartitionId>,
    /// Whether one of them has work that must not wait for a late timeout.
    is_urgent: bool,
    /// The sum of [`Activity::log_bytes`] over all partitions.
    log_bytes: u64,
}

/// A partition's part of [`ActivePartitions`].
#[derive(Debug, Default)]
pub(super) struct Activity {
    is_listed: bool,
    /// The size of its applied entries at the last timeout.
    log_bytes: u64,
}

impl ActivePartitions {
    /// Has the next timeout visit a partition. Call it after any change of its slot.
    pub(super) fn insert(&mut self, id: PartitionId, slot: &mut Slot) {
        self.is_urgent = true;
        if !core::mem::replace(&mut slot.activity.is_listed, true) {
            self.ids.push(id);
        }
    }

    pub(super) fn ids(&self) -> &[PartitionId] {
        &self.ids
    }
}

impl Slot {
    fn has_urgent_work(&self) -> bool {
        self.replica.has_urgent_timeout() || self.stalled_at().is_some() || self.tail.is_trim_due()
    }
}

impl ReplicatedStore {
    /// The size of the applied entries that the logs keep for followers, as of the last timeout.
    #[must_use]
    pub const fn log_bytes(&self) -> u64 {
        self.active.log_bytes
    }

    /// Whether [`Self::handle_timeout`] has a partition to visit soon.
    #[must_use]
    pub fn has_active_partitions(&self) -> bool {
        self.active.is_urgent || self.disk.has_due_entries()
    }

    /// Runs the timers of the active partitions, and trims or deletes their logs.
    pub(super) fn visit_active(&mut self, now: Instant, channels: &mut Channels) {
        let mut is_urgent = false;
        for index in (0..self.active.ids.len()).rev() {
            let id = self.active.ids[index];
            self.clear_dropped(id);
            let slot = self.slots.get_mut(&id).expect("slots are never removed");
            if slot.replica.next_timeout().is_some_and(|at| at <= now) {
                slot.replica.handle_timeout(now, &mut self.outputs);
            }
            // It also trims.
            self.perform(id, channels);
            let slot = self.slots.get_mut(&id).expect("slots are never removed");
            self.active.log_bytes -= slot.activity.log_bytes;
            slot.activity.log_bytes = slot.tail.applied_bytes();
            self.active.log_bytes += slot.activity.log_bytes;
            if slot.has_urgent_work() {
                is_urgent = true;
            } else if slot.replica.next_timeout().is_none() {
                slot.activity.is_listed = false;
                self.active.ids.swap_remove(index);
            }
        }
        self.active.is_urgent = is_urgent;
    }
}
