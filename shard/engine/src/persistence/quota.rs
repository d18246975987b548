//! The quota for the stored queues of all offline sessions of a shard.

use store_model::limits::SHARED_ENTRY_BYTES_MAX;
use wire_message::Message;

/// The size of a queue entry without its message.
pub(crate) const ENTRY_BYTES: u64 = SHARED_ENTRY_BYTES_MAX as u64;

/// The disk usage of offline sessions' queues, and its limit.
///
/// Usage is the sum of per-session estimates. Each is zero for an empty queue, so errors do not
/// accumulate. A full quota stays full until a sixteenth is free, so that each queue has one gap
/// instead of many.
#[derive(Debug)]
pub(crate) struct Quota {
    bytes: u64,
    max: u64,
    is_full: bool,
}

impl Quota {
    pub(super) const fn new(max: u64) -> Self {
        Self {
            bytes: 0,
            max,
            is_full: false,
        }
    }

    /// The bytes in use.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes above the limit.
    pub(crate) const fn excess(&self) -> u64 {
        self.bytes.saturating_sub(self.max)
    }

    /// Whether the limit was reached, and usage has not yet fallen by a sixteenth of it.
    pub(crate) const fn is_full(&self) -> bool {
        self.is_full && self.bytes > self.max - self.max / 16
    }

    /// Whether `more` bytes fit.
    pub(crate) const fn admits(&mut self, more: u64) -> bool {
        self.is_full = self.is_full() || self.bytes.saturating_add(more) > self.max;
        !self.is_full
    }

    /// Updates one session's usage.
    pub(crate) const fn change(&mut self, before: u64, after: u64) {
        self.bytes = self.bytes + after - before;
    }
}

/// One entry's share of the size of a message that `sharing` entries refer to.
pub(crate) fn part_bytes(message: &Message, sharing: usize) -> u64 {
    message.cost_bytes().div_ceil(sharing.max(1)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_quota_stays_full_until_a_sixteenth_is_free() {
        let mut quota = Quota::new(1_600);
        assert!(quota.admits(1_600) && !quota.admits(1_601));
        assert!(quota.admits(1), "what is too large for it fills nothing");
        quota.change(0, 1_550);
        assert!(quota.admits(50));
        assert!(!quota.admits(51) && !quota.admits(1));
        quota.change(1_550, 1_501);
        assert!(!quota.admits(1));
        quota.change(1_501, 1_500);
        assert!(quota.admits(100) && quota.bytes() == 1_500);
    }

    #[test]
    fn without_a_bound_all_is_admitted() {
        let mut quota = Quota::new(u64::MAX);
        quota.change(0, u64::MAX / 2);
        assert!(quota.admits(u64::MAX));
    }
}
