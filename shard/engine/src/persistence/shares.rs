//! What each isolated tenant has on a shard, for its quota and its fair share of the queue quota.

use core::num::NonZeroU64;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire_message::{ClientId, Seed};

use crate::admission::{Tenant, TenantLevel, TenantTable, TenantTotal};

/// The hash of a tenant's name. The default stands for all clients without a tenant, which have a share but no quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TenantId(Option<NonZeroU64>);

/// The usage of the tenants that have sessions on this shard.
#[derive(Debug)]
pub(super) struct Shares {
    seed: Seed,
    table: Option<Arc<TenantTable>>,
    tenants: BTreeMap<TenantId, Share>,
    /// The tenants that have queued bytes, the largest last.
    by_size: BTreeSet<(u64, TenantId)>,
}

#[derive(Debug, Default)]
struct Share {
    /// Its limits, and its usage on all shards.
    tenant: Option<Arc<Tenant>>,
    sessions: u64,
    bytes: u64,
    /// Whether the tenant's quota has turned the last message away.
    is_full: bool,
}

impl Shares {
    pub(super) const fn new(seed: Seed, table: Option<Arc<TenantTable>>) -> Self {
        Self {
            seed,
            table,
            tenants: BTreeMap::new(),
            by_size: BTreeSet::new(),
        }
    }

    pub(super) fn tenant_of(&self, client: &ClientId) -> TenantId {
        let id = client.as_str();
        let prefix = ClientId::within_tenant(id).and_then(|own| id.strip_suffix(own));
        TenantId(prefix.and_then(|it| NonZeroU64::new(self.seed.hash(it.as_bytes()))))
    }

    /// Counts a session that begins or, with -1, ends.
    pub(super) fn count_session(&mut self, client: &ClientId, change: i64) {
        let id = self.tenant_of(client);
        let share = self.tenants.entry(id).or_default();
        if share.tenant.is_none()
            && let Some((table, name)) = self.table.as_ref().zip(name_of(client))
        {
            let listed = table.find_or_add(name).cloned();
            share.tenant = Some(listed.unwrap_or_else(|| table.unlisted()));
        }
        share.sessions = share.sessions.saturating_add_signed(change);
        if let Some(tenant) = &share.tenant {
            tenant.add(TenantLevel::Sessions, change);
        }
        if share.sessions == 0 && share.bytes == 0 {
            self.tenants.remove(&id);
        }
    }

    /// Adds to the bytes of a tenant that has sessions or bytes.
    pub(super) fn add_bytes(&mut self, id: TenantId, change: i64) {
        let Some(share) = self.tenants.get_mut(&id) else {
            return;
        };
        let before = share.bytes;
        self.by_size.remove(&(before, id));
        share.bytes = before.saturating_add_signed(change);
        if let Some(tenant) = &share.tenant {
            let change = share.bytes.wrapping_sub(before).cast_signed();
            tenant.add(TenantLevel::QueuedBytes, change);
        }
        if share.bytes > 0 {
            self.by_size.insert((share.bytes, id));
        } else if share.sessions == 0 {
            self.tenants.remove(&id);
        }
    }

    /// Whether a client's tenant may have another session.
    pub(super) fn admits_session(&self, client: &ClientId) -> bool {
        let here = self.tenant(self.tenant_of(client));
        let tenant = here.or_else(|| self.table.as_ref()?.find(name_of(client)?));
        tenant.is_none_or(|it| it.level(TenantLevel::Sessions) < it.settings().sessions_max)
    }

    /// Whether `more` bytes fit into a tenant's quota.
    pub(super) fn admits(&mut self, tenant: TenantId, more: u64) -> bool {
        self.tenants.get_mut(&tenant).is_none_or(|share| {
            share.is_full = share.is_still_full() || share.excess(more) > 0;
            !share.is_full
        })
    }

    /// Counts a message that a tenant's quota has dropped.
    pub(super) fn count_dropped(&self, tenant: TenantId) {
        if let Some(tenant) = self.tenant(tenant) {
            tenant.count(TenantTotal::MessagesRefused, 1);
        }
    }

    /// See [`Share::is_still_full`].
    pub(super) fn is_full(&self, tenant: TenantId) -> bool {
        self.tenants.get(&tenant).is_some_and(Share::is_still_full)
    }

    /// The bytes above a tenant's quota, if it had `more`.
    pub(super) fn excess(&self, tenant: TenantId, more: u64) -> u64 {
        self.tenants.get(&tenant).map_or(0, |it| it.excess(more))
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

    fn tenant(&self, tenant: TenantId) -> Option<&Arc<Tenant>> {
        self.tenants.get(&tenant)?.tenant.as_ref()
    }
}

impl Share {
    /// Whether the tenant has reached its quota, and its usage has not yet fallen by a sixteenth of that.
    fn is_still_full(&self) -> bool {
        self.is_full
            && self.tenant.as_ref().is_some_and(|tenant| {
                let max = tenant.settings().waiting_bytes_max;
                tenant.level(TenantLevel::QueuedBytes) > max - max / 16
            })
    }

    fn excess(&self, more: u64) -> u64 {
        self.tenant.as_ref().map_or(0, |tenant| {
            let bytes = tenant.level(TenantLevel::QueuedBytes) + more;
            bytes.saturating_sub(tenant.settings().waiting_bytes_max)
        })
    }
}

fn name_of(client: &ClientId) -> Option<&str> {
    let id = client.as_str();
    ClientId::within_tenant(id).and(id.split(':').nth(1))
}
