//! The quotas of isolated tenants that count offline sessions too.

use core::fmt;
use core::num::NonZeroU64;
use core::sync::atomic::{AtomicU64, Ordering};

use crate::limits::COUNTED_TENANTS_MAX;

/// The slots that are tried for a tenant.
const PROBES: usize = 256;

/// The limits of each tenant, and their usage on all shards.
///
/// Recovered sessions pass no authentication, so shards find a tenant's counters by the hash of its name, without a lock.
pub struct TenantQuota {
    pub(crate) sessions_max: u64,
    pub(crate) waiting_bytes_max: u64,
    /// An insert-only hash table with linear probing.
    slots: Box<[TenantUsage]>,
}

/// One tenant's usage on this node.
#[derive(Debug, Default)]
pub(crate) struct TenantUsage {
    /// Zero while the slot is free.
    hash: AtomicU64,
    pub(crate) sessions: AtomicU64,
    pub(crate) waiting_bytes: AtomicU64,
}

impl TenantQuota {
    /// Limits each tenant's sessions, and the bytes of their queues on disk.
    #[must_use]
    pub fn new(sessions_max: u64, waiting_bytes_max: u64) -> Self {
        let slots = core::iter::repeat_with(TenantUsage::default);
        Self {
            sessions_max,
            waiting_bytes_max,
            slots: slots.take(COUNTED_TENANTS_MAX / 3 * 4).collect(),
        }
    }

    /// Finds or claims a tenant's counters; always `None` if the table had no place for it.
    pub(crate) fn usage(&self, hash: NonZeroU64) -> Option<&TenantUsage> {
        let (hash, order) = (hash.get(), Ordering::Relaxed);
        let first = usize::try_from(hash % self.slots.len() as u64).ok()?;
        let slots = self.slots[first..].iter().chain(&self.slots[..first]);
        slots.take(PROBES).find(|slot| {
            let claim = |held| (held == 0).then_some(hash);
            let claimed = slot.hash.fetch_update(order, order, claim);
            claimed.is_ok() || claimed == Err(hash)
        })
    }
}

impl fmt::Debug for TenantQuota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TenantQuota")
            .field("sessions_max", &self.sessions_max)
            .field("waiting_bytes_max", &self.waiting_bytes_max)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colliding_tenants_never_share_counters() {
        let quota = TenantQuota::new(1, 1);
        let count = |number: usize| {
            let hash = NonZeroU64::new((number * quota.slots.len() - 1) as u64)?;
            Some(quota.usage(hash)?.sessions.fetch_add(1, Ordering::Relaxed))
        };
        for round in 0..2 {
            assert!((1..=PROBES).all(|number| count(number) == Some(round)));
            assert_eq!(count(PROBES + 1), None);
        }
    }
}
