//! Limits that the clients of one tenant share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use shard_engine::{ClientAttributes, Refused, Tenant, TenantPermit, TenantSettings, TenantTable};
use wire_message::Instant;
use wire_mqtt::ReasonCode;

use crate::sync::locked;

/// The table size below which idle tenants are not evicted.
const EVICTION_THRESHOLD: usize = 1024;

/// Bound on the tenants kept only for their connection rate limit. Full: all tenants without connections are evicted.
const RECENT_MAX: usize = 65_536;

/// The tenants with current or recent connections. By default no client has a tenant.
#[derive(Debug)]
pub struct Tenants {
    /// The client attribute that names the tenant.
    attribute: Option<Box<str>>,
    /// The isolated tenants. `table` has the others, and those for which this has no place.
    isolated: Option<Arc<TenantTable>>,
    table: Mutex<Table>,
    /// The origin of the rate limiters' clock. It starts at the wall time, like the shards' clocks.
    started: std::time::Instant,
    started_at: Instant,
}

#[derive(Debug, Default)]
struct Table {
    settings: TenantSettings,
    tenants: BTreeMap<Box<str>, Arc<Tenant>>,
    /// The table size after the last eviction.
    retained: usize,
}

impl Default for Tenants {
    fn default() -> Self {
        Self {
            attribute: None,
            isolated: None,
            table: Mutex::default(),
            started: std::time::Instant::now(),
            started_at: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(Instant::ZERO, |unix| Instant::ZERO + unix),
        }
    }
}

impl Tenants {
    /// Treats each value of `attribute` as a tenant with these limits, unless `isolated` has it.
    #[must_use]
    pub fn new(
        attribute: &str,
        settings: TenantSettings,
        isolated: Option<Arc<TenantTable>>,
    ) -> Self {
        let tenants = Self {
            attribute: Some(attribute.into()),
            isolated,
            ..Self::default()
        };
        tenants.set_settings(settings);
        tenants
    }

    /// Changes the limits of the tenants that are not isolated.
    pub(super) fn set_settings(&self, settings: TenantSettings) {
        let mut table = locked(&self.table);
        if core::mem::replace(&mut table.settings, settings) != settings {
            for tenant in table.tenants.values() {
                tenant.set_settings(settings);
            }
        }
    }

    /// The name of the client's tenant, if it has one.
    pub(super) fn name_of<'a>(&self, client: &'a ClientAttributes) -> Option<&'a str> {
        client.find(self.attribute.as_deref()?)
    }

    /// Acquires a connection permit from the client's tenant; `None` if it has no tenant. At the connection limit the
    /// permit has no slot, since only the shard knows whether the client replaces a connection.
    ///
    /// # Errors
    ///
    /// The reason code for the client, if the tenant's connection rate limit is reached.
    pub(crate) fn admit(
        &self,
        client: &ClientAttributes,
    ) -> Result<Option<Arc<TenantPermit>>, ReasonCode> {
        self.admit_at(client, self.started_at + self.started.elapsed())
    }

    /// Counts messages that the API publishes for an isolated tenant. Returns false while they exceed its rates.
    pub fn admit_messages(&self, name: &str, messages: usize, bytes: usize) -> bool {
        let tenant = self.isolated.as_ref().and_then(|it| it.find_or_add(name));
        let now = self.started_at + self.started.elapsed();
        tenant.is_none_or(|it| it.admit_messages(messages as u64, bytes as u64, now))
    }

    fn admit_at(
        &self,
        client: &ClientAttributes,
        now: Instant,
    ) -> Result<Option<Arc<TenantPermit>>, ReasonCode> {
        let Some(name) = self.name_of(client) else {
            return Ok(None);
        };
        let isolated = self.isolated.as_ref().and_then(|it| it.find_or_add(name));
        let tenant =
            isolated.map_or_else(|| locked(&self.table).find_or_add(name, now), Arc::clone);
        let permit = match tenant.admit(now) {
            Ok(permit) => permit,
            Err(Refused::Rate) => return Err(ReasonCode::ConnectionRateExceeded),
            Err(Refused::Connections | Refused::Memory | Refused::Stopping) => {
                tenant.admit_for_takeover()
            }
        };
        Ok(Some(Arc::new(permit)))
    }
}

impl Table {
    /// A tenant, which is not evicted while the result lives.
    fn find_or_add(&mut self, name: &str, now: Instant) -> Arc<Tenant> {
        if !self.tenants.contains_key(name) {
            self.evict_idle(now);
            let tenant = Arc::new(Tenant::new(self.settings));
            self.tenants.insert(name.into(), tenant);
        }
        Arc::clone(&self.tenants[name])
    }

    /// Evicts idle tenants once the table has doubled since the last eviction.
    fn evict_idle(&mut self, now: Instant) {
        if self.tenants.len() >= EVICTION_THRESHOLD.max(2 * self.retained) {
            self.tenants
                .retain(|_, tenant| Arc::strong_count(tenant) > 1 || !tenant.is_idle(now));
            if self.tenants.len() > RECENT_MAX {
                self.tenants
                    .retain(|_, tenant| Arc::strong_count(tenant) > 1);
            }
            self.retained = self.tenants.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use shard_session::Rate;

    use super::*;

    fn of(tenant: &str) -> ClientAttributes {
        let mut attributes = ClientAttributes::default();
        assert!(attributes.set("tenant", tenant) && attributes.set("other", "x"));
        attributes
    }

    fn two_each() -> Tenants {
        let settings = TenantSettings {
            connections_max: 2,
            ..TenantSettings::default()
        };
        Tenants::new("tenant", settings, None)
    }

    #[test]
    fn each_tenant_has_its_own_connection_limit() {
        let tenants = two_each();
        let mut permits = Vec::new();
        for _ in 0..2 {
            permits.extend(tenants.admit(&of("acme")).expect("within the limit"));
        }
        let third = tenants.admit(&of("acme")).expect("its shard decides");
        assert!(third.is_some_and(|permit| !permit.has_slot()));
        assert!(
            tenants
                .admit(&of("globex"))
                .is_ok_and(|permit| permit.is_some_and(|it| it.has_slot()))
        );
        permits.pop();
        assert!(
            tenants
                .admit(&of("acme"))
                .is_ok_and(|permit| permit.is_some_and(|it| it.has_slot()))
        );
        let no_tenant = ClientAttributes::default();
        assert!(
            tenants
                .admit(&no_tenant)
                .is_ok_and(|permit| permit.is_none())
        );
        assert!(
            Tenants::default()
                .admit(&of("acme"))
                .is_ok_and(|permit| permit.is_none())
        );
    }

    #[test]
    fn each_tenant_has_its_own_rate_limit() {
        let settings = TenantSettings {
            connect_rate: Some(Rate::per_second(1, 1)),
            ..TenantSettings::default()
        };
        let tenants = Tenants::new("tenant", settings, None);
        let connect = |name, ms| {
            let attempted = tenants.admit_at(&of(name), Instant::from_millis(ms));
            attempted.map(|permit| permit.is_some())
        };
        let refused = Err(ReasonCode::ConnectionRateExceeded);
        let attempted = [
            ("acme", 1000),
            ("acme", 1900),
            ("globex", 1900),
            ("acme", 2000),
        ];
        let attempted = attempted.map(|(name, ms)| connect(name, ms));
        assert_eq!(attempted, [Ok(true), refused, Ok(true), Ok(true)]);
    }

    #[test]
    fn a_rate_limited_tenant_survives_eviction() {
        let settings = TenantSettings {
            connect_rate: Some(Rate::per_second(1, 1)),
            ..TenantSettings::default()
        };
        let tenants = Tenants::new("tenant", settings, None);
        let connect = |name: &str| tenants.admit_at(&of(name), Instant::from_secs(9));
        assert!(connect("acme").is_ok());
        for number in 0..3 * EVICTION_THRESHOLD {
            assert!(connect(&number.to_string()).is_ok());
        }
        let early = ReasonCode::ConnectionRateExceeded;
        assert_eq!(connect("acme").err(), Some(early));
        for number in 0..2 * RECENT_MAX {
            assert!(connect(&format!("x{number}")).is_ok());
        }
        assert!(locked(&tenants.table).tenants.len() <= 2 * RECENT_MAX);
    }

    #[test]
    fn idle_tenants_are_evicted() {
        let tenants = two_each();
        let kept = tenants.admit(&of("kept")).expect("within the limit");
        for number in 0..3 * EVICTION_THRESHOLD {
            drop(tenants.admit(&of(&number.to_string())));
        }
        let table = locked(&tenants.table);
        assert!(table.tenants.len() <= EVICTION_THRESHOLD && table.tenants.contains_key("kept"));
        drop(kept);
    }
}
