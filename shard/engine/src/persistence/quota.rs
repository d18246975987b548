//! The quota for the stored queues of all offline sessions of a shard.

use shard_session::limits::OVERSHOOT_BYTES_MAX;
use store_model::limits::SHARED_ENTRY_BYTES_MAX;
use wire_message::{ClientId, Message};

use super::shares::{Shares, TenantId};
use crate::metrics::Discard;

/// The size of a queue entry without its message.
pub(crate) const ENTRY_BYTES: u64 = SHARED_ENTRY_BYTES_MAX as u64;

/// The disk usage of offline sessions' queues, and its limit.
///
/// Usage is the sum of per-session estimates. Each is zero for an empty queue, so errors do not
/// accumulate. A full quota stays full until a sixteenth is free, so that each queue has one gap
/// instead of many.
///
/// With isolated tenants, a full quota stops only the largest. The others take their room from it.
#[derive(Debug)]
pub(crate) struct Quota {
    bytes: u64,
    /// The limit including follower copies.
    configured_max: u64,
    max: u64,
    is_full: bool,
    /// Present if tenants are isolated.
    shares: Option<Box<Shares>>,
    /// The bytes admitted beyond the limit, which the largest tenants have yet to give up.
    overshoot: u64,
    /// The session index at which the search for their queues resumes.
    pub(crate) eviction_cursor: u32,
}

/// The quota as one tenant's sessions are charged to it.
#[derive(Debug)]
pub(crate) struct Account<'a> {
    pub(super) quota: &'a mut Quota,
    pub(super) tenant: TenantId,
}

impl Quota {
    pub(super) const fn new(max: u64, shares: Option<Box<Shares>>) -> Self {
        Self {
            bytes: 0,
            configured_max: max,
            max,
            is_full: false,
            shares,
            overshoot: 0,
            eviction_cursor: 0,
        }
    }

    /// Limits this shard's sessions to a fraction of the quota, which leaves the rest for follower copies.
    pub(crate) const fn set_leader_share(&mut self, (numerator, denominator): (u64, u64)) {
        self.max = self.configured_max / denominator * numerator;
    }

    /// The bytes in use.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The tenant that a session is charged to.
    #[inline]
    pub(crate) fn tenant_of(&self, client: &ClientId) -> TenantId {
        let shares = self.shares.as_ref();
        shares.map_or_else(TenantId::default, |it| it.tenant_of(client))
    }

    /// Counts a session that begins or, with -1, ends.
    #[inline]
    pub(crate) fn count_session(&mut self, client: &ClientId, change: i64) {
        if let Some(shares) = &mut self.shares {
            let tenant = shares.tenant_of(client);
            shares.add(tenant, change, 0);
        }
    }

    /// Whether the client's tenant may have another session.
    pub(crate) fn admits_session(&self, client: &ClientId) -> bool {
        let shares = self.shares.as_ref();
        shares.is_none_or(|it| it.admits_session(it.tenant_of(client)))
    }

    /// The bytes above the shard's limit or the tenant's.
    pub(crate) fn excess(&self, tenant: TenantId) -> u64 {
        let own = self.shares.as_ref().map_or(0, |it| it.excess(tenant, 0));
        own.max(self.bytes.saturating_sub(self.max))
    }

    /// Whether a limit stops the tenant's messages.
    pub(crate) fn is_full_for(&self, tenant: TenantId) -> bool {
        self.is_full() && !self.may_borrow(tenant, 0)
            || self.shares.as_ref().is_some_and(|it| it.is_full(tenant))
    }

    /// Admits `more` bytes of a tenant, or names the limit that stops them.
    pub(crate) fn admit(&mut self, tenant: TenantId, more: u64) -> Result<(), Discard> {
        if self
            .shares
            .as_mut()
            .is_some_and(|it| !it.admits(tenant, more))
        {
            return Err(Discard::TenantQuota);
        }
        if self.admits(more) {
            return Ok(());
        }
        if !self.may_borrow(tenant, more) {
            return Err(Discard::DiskBudget);
        }
        self.overshoot += more.min((self.bytes + more).saturating_sub(self.max));
        Ok(())
    }

    /// Whether messages must be evicted for those of smaller tenants.
    pub(crate) const fn has_overshoot(&self) -> bool {
        self.overshoot > 0 && self.bytes > self.max
    }

    /// Whether this tenant's messages must be evicted.
    pub(crate) fn must_evict(&self, tenant: TenantId) -> bool {
        self.has_overshoot()
            && self
                .shares
                .as_ref()
                .is_some_and(|it| it.is_largest(tenant, 0))
    }

    /// Whether a tenant may exceed the shard's limit until the largest one has made room.
    fn may_borrow(&self, tenant: TenantId, more: u64) -> bool {
        self.overshoot < OVERSHOOT_BYTES_MAX
            && self
                .shares
                .as_ref()
                .is_some_and(|it| !it.is_largest(tenant, more))
    }

    /// Whether the limit was reached, and usage has not yet fallen by a sixteenth of it.
    const fn is_full(&self) -> bool {
        self.is_full && self.bytes > self.max - self.max / 16
    }

    /// Whether `more` bytes fit.
    const fn admits(&mut self, more: u64) -> bool {
        self.is_full = self.is_full() || self.bytes.saturating_add(more) > self.max;
        !self.is_full
    }

    const fn change(&mut self, before: u64, after: u64) {
        self.bytes = self.bytes + after - before;
    }
}

impl Account<'_> {
    /// Updates one session's usage.
    #[inline]
    pub(crate) fn change(self, before: u64, after: u64) {
        let Self { quota, tenant } = self;
        quota.change(before, after);
        if let Some(shares) = &mut quota.shares {
            shares.add(tenant, 0, after.cast_signed() - before.cast_signed());
            if after < before {
                let excess = quota.bytes.saturating_sub(quota.max);
                quota.overshoot = quota.overshoot.saturating_sub(before - after).min(excess);
            }
        }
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
        let mut quota = Quota::new(1_600, None);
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
        let mut quota = Quota::new(u64::MAX, None);
        quota.change(0, u64::MAX / 2);
        assert!(quota.admits(u64::MAX));
    }
}
