//! Tenant isolation: each tenant has its own client IDs and its own mount point.
//!
//! A tenant's client has two IDs. Its session, the store, other nodes and operators know it by [`ClientId::of_tenant`]. The client
//! itself, the ACL and placeholders see its own, which is kept in [`Grant::client_id`](crate::Grant::client_id).

use std::collections::BTreeSet;

use wire_message::{ClientId, Seed};
use wire_mqtt::ReasonCode;

use super::{Clients, Session, limit};
use crate::access::Granted;
use crate::admission::{Refused, TenantPermit, TenantTotal};
use crate::key::SessionKey;
use crate::limits::ADMIN_WORK_MAX;
use crate::settings::Settings;

/// The tenant of an authenticated client.
#[derive(Debug)]
pub(crate) enum Tenancy {
    /// Outside of all tenants: they are not isolated, or it is a superuser without one.
    Global,
    /// The client has no valid tenant.
    Refused,
    /// In a tenant, with this ID for its session.
    Tenant(ClientId),
}

impl Settings {
    /// The tenant of an authenticated client.
    pub(crate) fn tenancy(&self, client: &ClientId, granted: &Granted) -> Tenancy {
        let Some(attribute) = &self.tenant_attribute else {
            return Tenancy::Global;
        };
        let is_superuser = granted.full.as_ref().is_some_and(|grant| grant.superuser);
        match granted.attribute(attribute) {
            Some(tenant) if !tenant.contains(['/', '+', '#']) => {
                let id = ClientId::of_tenant(tenant, client.as_str());
                id.map_or(Tenancy::Refused, Tenancy::Tenant)
            }
            None if is_superuser && ClientId::within_tenant(client.as_str()).is_none() => {
                Tenancy::Global
            }
            Some(_) | None => Tenancy::Refused,
        }
    }

    /// The full mount point: the tenant's prefix, then the listener's.
    pub(crate) fn mount_in_tenant(&self, mount: String, granted: &Granted) -> String {
        let attribute = self.tenant_attribute.as_deref();
        match attribute.and_then(|attribute| granted.attribute(attribute)) {
            Some(tenant) => format!("tenants/{tenant}/{mount}"),
            None => mount,
        }
    }
}

/// The sessions of tenants' clients by the hash of the client's own ID, which is all that a gateway's datagram has.
#[derive(Debug, Default)]
pub(crate) struct TenantSessions(BTreeSet<(u64, u32)>);

impl TenantSessions {
    pub(super) fn insert(&mut self, client: &ClientId, key: SessionKey, seed: Seed) {
        if let Some(own) = ClientId::within_tenant(client.as_str()) {
            self.0.insert((seed.hash(own.as_bytes()), key.index()));
        }
    }

    pub(super) fn remove(&mut self, client: &ClientId, key: SessionKey, seed: Seed) {
        if let Some(own) = ClientId::within_tenant(client.as_str()) {
            self.0.remove(&(seed.hash(own.as_bytes()), key.index()));
        }
    }

    /// The indices of the sessions whose client may have this ID in its tenant.
    pub(crate) fn candidates(&self, own: &str, seed: Seed) -> impl Iterator<Item = u32> {
        let hash = seed.hash(own.as_bytes());
        let all = self.0.range((hash, 0)..=(hash, u32::MAX));
        all.map(|(_, index)| *index)
    }
}

impl Clients {
    /// Checks a client against its tenant's quotas of sessions and connections. A takeover needs neither.
    ///
    /// # Errors
    ///
    /// The CONNACK reason code, and the limit.
    pub(crate) fn admit_to_tenant(
        &self,
        client: &ClientId,
        granted: &Granted,
    ) -> Result<(), (ReasonCode, &'static str)> {
        let permit = granted.full.as_ref().and_then(|it| it.tenant.as_deref());
        let tenant = permit.map(TenantPermit::tenant);
        if tenant.is_some_and(|it| it.settings().is_removed()) {
            return Err((ReasonCode::Banned, limit::TENANT_REMOVED));
        }
        let admitted = self.take_place(client, permit);
        if let Some(tenant) = tenant {
            tenant.count(TenantTotal::ConnectionsRefused, admitted.is_err().into());
        }
        admitted
    }

    fn take_place(
        &self,
        client: &ClientId,
        permit: Option<&TenantPermit>,
    ) -> Result<(), (ReasonCode, &'static str)> {
        let existing = || self.sessions.get(self.find(client.as_str())?);
        if !self.store.quota().admits_session(client) && existing().is_none() {
            return Err((ReasonCode::QuotaExceeded, limit::TENANT_SESSIONS));
        }
        let Some(permit) = permit.filter(|it| !it.has_slot()) else {
            return Ok(());
        };
        let taken = permit.take_slot(existing().and_then(Session::permit), self.now);
        taken.map_err(|refused| match refused {
            Refused::Rate => (
                ReasonCode::ConnectionRateExceeded,
                limit::TENANT_CONNECT_RATE,
            ),
            Refused::Connections | Refused::Memory | Refused::Stopping => {
                (ReasonCode::QuotaExceeded, limit::TENANT_CONNECTIONS)
            }
        })
    }

    /// Counts a refusal for the tenant of a session's client.
    pub(crate) fn count_refusal(&self, key: SessionKey, refusal: TenantTotal) {
        if let Some(permit) = self.sessions.get(key).and_then(Session::permit) {
            permit.tenant().count(refusal, 1);
        }
    }

    /// Adds the traffic of open connections to their tenants' totals, and applies the rate limits that have changed.
    ///
    /// It visits a bounded number of sessions, beginning at index `from`, and returns the index at which to continue.
    pub(crate) fn meter_tenants(&mut self, from: u32) -> Option<u32> {
        let mut next = self.sessions.key_from(from);
        for _ in 0..ADMIN_WORK_MAX / 4 {
            let key = next?;
            if let Some(session) = self.sessions.get(key)
                && let Some(permit) = session.grant().and_then(|it| it.tenant.as_ref())
                && let Some(connection_key) = session.connection
                && let Some(connection) = self.connections.get_mut(connection_key)
            {
                permit.count_traffic(connection.received, connection.sent);
                if permit.take_change() {
                    let now = self.now;
                    connection.limit_shared(permit);
                    connection.plain &= !connection.is_delivery_limited();
                    if connection.end_rate_waits(now) {
                        self.arm_connection(connection_key, now);
                    }
                }
            }
            next = self.sessions.key_from(key.index() + 1);
        }
        next.map(SessionKey::index)
    }

    /// The sessions with this tenant-local client ID, across all tenants.
    pub(crate) fn find_in_tenants(&self, client: &str) -> impl Iterator<Item = &Session> {
        let candidates = self.of_tenants.candidates(client, self.seed);
        let sessions = candidates.filter_map(|index| Some(self.sessions.at(index)?.1));
        sessions.filter(move |session| session.own_id() == client)
    }
}
