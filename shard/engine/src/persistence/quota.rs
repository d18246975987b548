//! The quota for the stored queues of all offline sessions of a shard.

use shard_session::limits::OVERSHOOT_BYTES_MAX;
use store_model::limits::SHARED_ENTRY_BYTES_MAX;
use wire_message::{ClientId, Message};

use super::shares::{Shares, TenantId};
use crate::admission::PoolMember;
use crate::limits::{BORROWED_FRACTION_MAX, RESERVE_FRACTION_MAX};
use crate::metrics::Discard;

/// The size of a queue entry without its message.
pub(crate) const ENTRY_BYTES: u64 = SHARED_ENTRY_BYTES_MAX as u64;

/// The disk usage of offline sessions' queues, and its limit.
///
/// Usage is the sum of per-session estimates. Each is zero for an empty queue, so errors do not
/// accumulate. A full quota stays full until a sixteenth is free, so that each queue has one gap
/// instead of many.
///
/// A full quota stops only the longest queues of the largest tenants; without isolation, all clients are one tenant.
/// Every other queue borrows the room that it needs, and the longest ones give up their oldest messages for it.
#[derive(Debug)]
pub(crate) struct Quota {
    bytes: u64,
    sessions: u64,
    /// This shard's part of the node's limit, including follower copies.
    part_with_copies: u64,
    /// The fraction of that which is for the sessions that this node leads.
    leader_share: (u64, u64),
    /// The limit in force, with what other shards leave unused.
    max: u64,
    pool: Option<PoolMember>,
    /// The bytes admitted within `max` since the last exchange with the pool.
    admitted: u64,
    is_full: bool,
    /// Present if tenants are isolated.
    shares: Option<Box<Shares>>,
    /// The bytes admitted beyond the limit, which the longest queues have yet to give up.
    borrowed: u64,
    /// The length from which a queue is among the longest. `None` until they are ranked, each time that the quota fills.
    long_bytes: Option<u64>,
}

/// A session's queue as the quota ranks it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueLength {
    pub(crate) tenant: TenantId,
    /// With the whole size of shared messages, so that a queue is no shorter for being one of many that subscribe to everything.
    pub(crate) bytes: u64,
}

/// The quota as one tenant's sessions are charged to it.
#[derive(Debug)]
pub(crate) struct Account<'a> {
    pub(super) quota: &'a mut Quota,
    pub(super) tenant: TenantId,
}

impl Quota {
    pub(super) const fn new(
        max: u64,
        shares: Option<Box<Shares>>,
        pool: Option<PoolMember>,
    ) -> Self {
        Self {
            bytes: 0,
            sessions: 0,
            part_with_copies: max,
            leader_share: (1, 1),
            max,
            pool,
            admitted: 0,
            is_full: false,
            shares,
            borrowed: 0,
            long_bytes: None,
        }
    }

    /// Limits this shard's sessions to a fraction of the quota, which leaves the rest for follower copies.
    pub(crate) fn set_leader_share(&mut self, share: (u64, u64)) {
        self.leader_share = share;
        self.update_limit();
    }

    /// Derives the limit from the disk budget, unless it is configured. A lower limit evicts nothing by itself.
    pub(crate) fn set_budget(&mut self, budget_bytes: u64) {
        let pool = self.pool.as_ref().filter(|_| budget_bytes < u64::MAX);
        if let Some(part) = pool.and_then(|it| it.part_of(budget_bytes)) {
            self.part_with_copies = part;
            self.update_limit();
        }
    }

    /// Exchanges the usage with the other shards, and takes over their debt if this one is above its limit.
    /// Returns whether it uses more than its part, and so has to repeat this even while it is idle.
    pub(crate) fn exchange(&mut self) -> bool {
        let (admitted, part) = (core::mem::take(&mut self.admitted), self.part());
        let Some(pool) = &mut self.pool else {
            return false;
        };
        pool.exchange(self.bytes, admitted, part);
        self.max = pool.limit(self.bytes, part);
        let above = self.bytes.saturating_sub(self.max);
        self.borrowed = self.borrowed.min(above);
        self.borrowed += pool.take_debt(above - self.borrowed);
        self.bytes > part
    }

    const fn part(&self) -> u64 {
        self.part_with_copies / self.leader_share.1 * self.leader_share.0
    }

    fn update_limit(&mut self) {
        let (pool, part) = (self.pool.as_ref(), self.part());
        self.max = pool.map_or(part, |it| it.limit(self.bytes, part));
    }

    /// The bytes in use.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// This shard's part of the limit on them, if there is one.
    pub(crate) fn limit(&self) -> Option<u64> {
        (self.part_with_copies < u64::MAX).then(|| self.part())
    }

    /// The tenant that a session is charged to.
    pub(crate) fn tenant_of(&self, client: &ClientId) -> TenantId {
        let shares = self.shares.as_ref();
        shares.map_or_else(TenantId::default, |it| it.tenant_of(client))
    }

    /// Counts a session that begins or, with -1, ends.
    pub(crate) fn count_session(&mut self, client: &ClientId, change: i64) {
        self.sessions = self.sessions.wrapping_add_signed(change);
        if let Some(shares) = &mut self.shares {
            shares.count_session(client, change);
        }
    }

    /// Whether the client's tenant may have another session.
    pub(crate) fn admits_session(&self, client: &ClientId) -> bool {
        let shares = self.shares.as_ref();
        shares.is_none_or(|it| it.admits_session(client))
    }

    /// Counts a message that was dropped for `reason`.
    pub(crate) fn count_dropped(&self, tenant: TenantId, reason: Discard) {
        if let Some(shares) = &self.shares
            && reason == Discard::TenantQuota
        {
            shares.count_dropped(tenant);
        }
    }

    /// The bytes above the shard's limit or the tenant's that the longest queues will not repay.
    pub(crate) fn excess(&self, tenant: TenantId) -> u64 {
        let own = self.shares.as_ref().map_or(0, |it| it.excess(tenant, 0));
        own.max(self.above().saturating_sub(self.borrowed))
    }

    const fn above(&self) -> u64 {
        self.bytes.saturating_sub(self.max)
    }

    /// Whether a limit stops a queue's messages.
    pub(crate) fn is_full_for(&self, queue: QueueLength) -> bool {
        self.is_full() && !self.may_borrow(queue, 0)
            || self
                .shares
                .as_ref()
                .is_some_and(|it| it.is_full(queue.tenant))
    }

    /// Whether [`Self::admit`] needs [`Self::set_longest`] to decide about `more` bytes.
    pub(crate) const fn needs_ranking(&self, more: u64) -> bool {
        !self.has_room(more) && self.long_bytes.is_none()
    }

    /// Admits a message that takes `more` bytes and gives its queue this length, or names the limit that stops it.
    pub(crate) fn admit(&mut self, queue: QueueLength, more: u64) -> Result<(), Discard> {
        if self
            .shares
            .as_mut()
            .is_some_and(|it| !it.admits(queue.tenant, more))
        {
            return Err(Discard::TenantQuota);
        }
        if self.admits(more) {
            self.long_bytes = None;
            self.admitted = self.admitted.wrapping_add(more);
            return Ok(());
        }
        if !self.may_borrow(queue, more) {
            return Err(Discard::DiskBudget);
        }
        self.borrowed += more.min((self.bytes + more).saturating_sub(self.max));
        Ok(())
    }

    /// Whether the longest queues must give up messages.
    pub(crate) const fn has_debt(&self) -> bool {
        self.borrowed > 0 && self.bytes > self.max
    }

    /// Whether a queue is of a largest tenant with `more` bytes, and not shorter than that tenant's average.
    pub(crate) fn is_ranked(&self, queue: QueueLength, more: u64) -> bool {
        let shares = self.shares.as_ref();
        let (sessions, bytes) =
            shares.map_or((self.sessions, self.bytes), |it| it.on_shard(queue.tenant));
        shares.is_none_or(|it| it.is_largest(queue.tenant, more))
            && queue.bytes >= bytes / sessions.max(1)
    }

    /// Sets the length of the longest queue that can give up messages, or 0. Those within a sixteenth of it count as equally long.
    pub(crate) const fn set_longest(&mut self, bytes: u64) {
        self.long_bytes = Some(bytes - bytes / 16);
    }

    /// Whether a queue is among the longest of a largest tenant with `more` bytes.
    pub(crate) fn is_longest(&self, queue: QueueLength, more: u64) -> bool {
        self.long_bytes.is_some_and(|it| queue.bytes >= it) && self.is_ranked(queue, more)
    }

    /// Whether a queue may exceed the shard's limit until the longest ones have made room.
    fn may_borrow(&self, queue: QueueLength, more: u64) -> bool {
        let has_credit = if self.long_bytes == Some(0) {
            // No queue can repay it, so half of the overshoot stays for those that refuse publishers.
            self.above() < (OVERSHOOT_BYTES_MAX / 2).max(self.max / RESERVE_FRACTION_MAX)
        } else {
            // A message that its own queue has dropped after all has borrowed nothing.
            self.borrowed.min(self.above())
                < OVERSHOOT_BYTES_MAX.max(self.max / BORROWED_FRACTION_MAX)
        };
        has_credit && !self.is_longest(queue, more)
    }

    /// Whether the limit was reached, and usage has not yet fallen by a sixteenth of it.
    const fn is_full(&self) -> bool {
        self.is_full && self.bytes > self.max - self.max / 16
    }

    /// Whether `more` bytes fit without borrowing.
    pub(crate) const fn has_room(&self, more: u64) -> bool {
        !self.is_full() && self.bytes.saturating_add(more) <= self.max
    }

    /// The same, which also records when the quota is full.
    const fn admits(&mut self, more: u64) -> bool {
        self.is_full = !self.has_room(more);
        !self.is_full
    }

    const fn change(&mut self, before: u64, after: u64) {
        self.bytes = self.bytes + after - before;
    }
}

impl Account<'_> {
    /// Updates one session's usage.
    pub(crate) fn change(self, before: u64, after: u64) {
        let Self { quota, tenant } = self;
        quota.change(before, after);
        if let Some(shares) = &mut quota.shares {
            shares.add_bytes(tenant, after.cast_signed() - before.cast_signed());
        }
        if quota.borrowed > 0 && after < before {
            let above = quota.above();
            quota.borrowed = quota.borrowed.saturating_sub(before - after).min(above);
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
        let mut quota = Quota::new(1_600, None, None);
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
        let mut quota = Quota::new(u64::MAX, None, None);
        quota.change(0, u64::MAX / 2);
        assert!(quota.admits(u64::MAX));
    }
}
