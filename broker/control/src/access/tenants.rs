//! Limits that the clients of one tenant share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use shard_engine::{ClientAttributes, Refused, Tenant, TenantPermit, TenantSettings};
use wire_message::Instant;
use wire_mqtt::ReasonCode;

use crate::sync::locked;

/// Tenants that are known before those are forgotten that have no clients.
const KNOWN_MIN: usize = 1024;

/// Tenants without clients that are remembered because some have come lately, and others might too soon. More: they are
/// forgotten, too.
const LATELY_MAX: usize = 65_536;

/// All tenants that have clients, or had some lately. By default nobody has a tenant.
#[derive(Debug)]
pub struct Tenants {
    /// The attribute that says whose client one is.
    attribute: Option<Box<str>>,
    settings: TenantSettings,
    known: Mutex<Table>,
    /// The start of the clock by which clients come, and what it showed: wall time, as that of the shards does.
    opened: std::time::Instant,
    opened_at: Instant,
}

#[derive(Debug, Default)]
struct Table {
    tenants: BTreeMap<Box<str>, Arc<Tenant>>,
    /// How many had clients when that was looked at last.
    busy: usize,
}

impl Default for Tenants {
    fn default() -> Self {
        Self {
            attribute: None,
            settings: TenantSettings::default(),
            known: Mutex::default(),
            opened: std::time::Instant::now(),
            opened_at: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(Instant::ZERO, |unix| Instant::ZERO + unix),
        }
    }
}

impl Tenants {
    /// Each text of that attribute is a tenant, and each has these limits.
    #[must_use]
    pub fn new(attribute: &str, settings: TenantSettings) -> Self {
        Self {
            attribute: Some(attribute.into()),
            settings,
            ..Self::default()
        }
    }

    /// A place for a client among those of its tenant, `None` if it has no tenant.
    ///
    /// # Errors
    ///
    /// What it is told if all are taken, or too many come at once.
    pub(crate) fn admit(
        &self,
        client: &ClientAttributes,
    ) -> Result<Option<Arc<TenantPermit>>, ReasonCode> {
        self.admit_at(client, self.opened_at + self.opened.elapsed())
    }

    fn admit_at(
        &self,
        client: &ClientAttributes,
        now: Instant,
    ) -> Result<Option<Arc<TenantPermit>>, ReasonCode> {
        let attribute = self.attribute.as_deref();
        let Some(name) = attribute.and_then(|attribute| client.find(attribute)) else {
            return Ok(None);
        };
        let mut known = locked(&self.known);
        if !known.tenants.contains_key(name) {
            known.tidy(now);
            let tenant = Arc::new(Tenant::new(self.settings));
            known.tenants.insert(name.into(), tenant);
        }
        // Under the lock, so that nobody forgets it meanwhile.
        let seat = known.tenants.get(name).map(|tenant| tenant.admit(now));
        let seat = seat.transpose().map_err(|refused| match refused {
            Refused::Rate => ReasonCode::ConnectionRateExceeded,
            Refused::Connections | Refused::Stopping => ReasonCode::QuotaExceeded,
        });
        seat.map(|seat| seat.map(Arc::new))
    }
}

impl Table {
    /// Forgets tenants without clients, if there may be as many as others.
    fn tidy(&mut self, now: Instant) {
        if self.tenants.len() >= KNOWN_MIN.max(2 * self.busy) {
            self.tenants.retain(|_, tenant| !tenant.is_idle(now));
            if self.tenants.len() > LATELY_MAX {
                self.tenants.retain(|_, tenant| tenant.connections() > 0);
            }
            self.busy = self.tenants.len();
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
        Tenants::new("tenant", settings)
    }

    #[test]
    fn each_tenant_has_places_of_its_own() {
        let tenants = two_each();
        let mut seats = Vec::new();
        for _ in 0..2 {
            seats.extend(tenants.admit(&of("acme")).expect("there is room"));
        }
        let full = Some(ReasonCode::QuotaExceeded);
        assert_eq!(tenants.admit(&of("acme")).err(), full);
        assert!(
            tenants
                .admit(&of("globex"))
                .is_ok_and(|seat| seat.is_some())
        );
        seats.pop();
        assert!(tenants.admit(&of("acme")).is_ok_and(|seat| seat.is_some()));
        let nobody = ClientAttributes::default();
        assert!(tenants.admit(&nobody).is_ok_and(|seat| seat.is_none()));
        assert!(
            Tenants::default()
                .admit(&of("acme"))
                .is_ok_and(|seat| seat.is_none())
        );
    }

    #[test]
    fn clients_of_a_tenant_that_come_too_fast_are_told_so() {
        let settings = TenantSettings {
            connect_rate: Some(Rate::per_second(1, 1)),
            ..TenantSettings::default()
        };
        let tenants = Tenants::new("tenant", settings);
        let arrive = |name, ms| {
            let came = tenants.admit_at(&of(name), Instant::from_millis(ms));
            came.map(|seat| seat.is_some())
        };
        let refused = Err(ReasonCode::ConnectionRateExceeded);
        let came = [
            ("acme", 1000),
            ("acme", 1900),
            ("globex", 1900),
            ("acme", 2000),
        ];
        let came = came.map(|(name, ms)| arrive(name, ms));
        assert_eq!(came, [Ok(true), refused, Ok(true), Ok(true)]);
    }

    #[test]
    fn who_has_come_too_fast_is_not_forgotten_because_others_come() {
        let settings = TenantSettings {
            connect_rate: Some(Rate::per_second(1, 1)),
            ..TenantSettings::default()
        };
        let tenants = Tenants::new("tenant", settings);
        let arrive = |name: &str| tenants.admit_at(&of(name), Instant::from_secs(9));
        assert!(arrive("acme").is_ok());
        for number in 0..3 * KNOWN_MIN {
            assert!(arrive(&number.to_string()).is_ok());
        }
        let early = ReasonCode::ConnectionRateExceeded;
        assert_eq!(arrive("acme").err(), Some(early));
        for number in 0..2 * LATELY_MAX {
            assert!(arrive(&format!("x{number}")).is_ok());
        }
        assert!(locked(&tenants.known).tenants.len() <= 2 * LATELY_MAX);
    }

    #[test]
    fn tenants_without_clients_are_forgotten() {
        let tenants = two_each();
        let kept = tenants.admit(&of("kept")).expect("there is room");
        for number in 0..3 * KNOWN_MIN {
            drop(tenants.admit(&of(&number.to_string())));
        }
        let known = locked(&tenants.known);
        assert!(known.tenants.len() <= KNOWN_MIN && known.tenants.contains_key("kept"));
        drop(kept);
    }
}
