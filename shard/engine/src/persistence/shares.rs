//! What each isolated tenant has on a shard, for its quota and its fair share of the queue quota.

use core::num::NonZeroU64;
use core::sync::atomic::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire_message::{ClientId, Seed};

use crate::admission::{TenantQuota, TenantUsage};

/// The hash of a tenant's name. The default stands for all clients without a tenant, which have a share but no quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TenantId(Option<NonZeroU64>);

/// The usage of the tenants that have sessions on this shard.
#[derive(Debug)]
pub(super) struct Shares {
    seed: Seed,
    quota: Option<Arc<TenantQuota>>,
    tenants: BTreeMap<TenantId, Share>,
    /// The tenants that have queued bytes, the largest last.
    by_size: BTreeSet<(u64, TenantId)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Share {
    sessions: u64,
    bytes: u64,
    /// Whether the tenant's quota has turned the last message away.
    is_full: bool,
}

impl Shares {
    pub(super) const fn new(seed: Seed, quota: Option<Arc<TenantQuota>>) -> Self {
        Self {
            seed,
            quota,
            tenants: BTreeMap::new(),
            by_size: BTreeSet::new(),
        }
    }

    #[inline(never)]
    pub(super) fn tenant_of(&self, client: &ClientId) -> TenantId {
        let id = client.as_str();
        let prefix = ClientId::within_tenant(id).and_then(|own| id.strip_suffix(own));
        TenantId(prefix.and_then(|it| NonZeroU64::new(self.seed.hash(it.as_bytes()))))
    }

    /// Adds to a tenant's sessions and bytes.
    #[inline(never)]
    pub(super) fn add(&mut self, tenant: TenantId, sessions: i64, bytes: i64) {
        if let Some(usage) = self.usage(tenant) {
            // Atomic addition wraps, so this also handles a decrease.
            let order = Ordering::Relaxed;
            usage.sessions.fetch_add(sessions.cast_unsigned(), order);
            usage.waiting_bytes.fetch_add(bytes.cast_unsigned(), order);
        }
        let share = self.tenants.entry(tenant).or_default();
        self.by_size.remove(&(share.bytes, tenant));
        share.sessions = share.sessions.saturating_add_signed(sessions);
        share.bytes = share.bytes.saturating_add_signed(bytes);
        if share.bytes > 0 {
            self.by_size.insert((share.bytes, tenant));
        } else if share.sessions == 0 {
            self.tenants.remove(&tenant);
        }
    }

    /// Whether a tenant may have another session.
    pub(super) fn admits_session(&self, tenant: TenantId) -> bool {
        self.on_node(tenant)
            .is_none_or(|(quota, share)| share.sessions < quota.sessions_max)
    }

    /// Whether `more` bytes fit into a tenant's quota.
    pub(super) fn admits(&mut self, tenant: TenantId, more: u64) -> bool {
        let is_full = self.is_full(tenant) || self.excess(tenant, more) > 0;
        if let Some(share) = self.tenants.get_mut(&tenant) {
            share.is_full = is_full;
        }
        !is_full
    }

    /// Whether a tenant has reached its quota, and its usage has not yet fallen by a sixteenth of that.
    pub(super) fn is_full(&self, tenant: TenantId) -> bool {
        self.on_node(tenant).is_some_and(|(quota, share)| {
            let max = quota.waiting_bytes_max;
            share.is_full && share.bytes > max - max / 16
        })
    }

    /// The bytes above a tenant's quota, if it had `more`.
    pub(super) fn excess(&self, tenant: TenantId, more: u64) -> u64 {
        self.on_node(tenant).map_or(0, |(quota, share)| {
            (share.bytes + more).saturating_sub(quota.waiting_bytes_max)
        })
    }

    /// Whether a tenant with `more` bytes would be within a sixteenth of the largest on this shard.
    pub(super) fn is_largest(&self, tenant: TenantId, more: u64) -> bool {
        let largest = self.by_size.last().map_or(0, |(bytes, _)| *bytes);
        let own = self.tenants.get(&tenant).map_or(0, |it| it.bytes);
        own + more >= largest - largest / 16
    }

    /// A tenant's sessions and bytes on this shard.
    pub(super) fn on_shard(&self, tenant: TenantId) -> (u64, u64) {
        let share = self.tenants.get(&tenant);
        share.map_or((0, 0), |it| (it.sessions, it.bytes))
    }

    /// A tenant's quota, if it has one, and its usage on all shards.
    fn on_node(&self, tenant: TenantId) -> Option<(&TenantQuota, Share)> {
        let quota = tenant.0.and(self.quota.as_deref())?;
        let mut share = self.tenants.get(&tenant).copied().unwrap_or_default();
        if let Some(usage) = self.usage(tenant) {
            share.sessions = usage.sessions.load(Ordering::Relaxed);
            share.bytes = usage.waiting_bytes.load(Ordering::Relaxed);
        }
        Some((quota, share))
    }

    fn usage(&self, tenant: TenantId) -> Option<&TenantUsage> {
        self.quota.as_ref()?.usage(tenant.0?)
    }
}
