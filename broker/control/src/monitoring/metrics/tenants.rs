//! The usage of the busiest tenants on this node.

use super::family::{Families, Family, Kind};
use crate::access::TenantStore;

/// Tenants that have series. Full: those with fewer messages on this node have none.
const TENANTS_MAX: usize = 100;

/// The name and help text of each [`shard_engine::TenantLevel`].
const LEVELS: [(&str, &str); 7] = [
    ("connections", "Connected clients of the tenant"),
    ("sessions", "Sessions of the tenant, connected or offline"),
    ("subscriptions", "Subscriptions of its connected clients"),
    ("queued_bytes", "Bytes of its session queues on disk"),
    ("retained_messages", "Its retained messages"),
    ("retained_bytes", "Bytes of its retained messages"),
    ("delayed_messages", "Its delayed messages"),
];

/// The name and help text of each [`shard_engine::TenantTotal`].
const TOTALS: [(&str, &str); 7] = [
    ("messages_received", "Messages from the tenant's clients"),
    ("messages_sent", "Messages to the tenant's clients"),
    ("received_bytes", "Bytes of all packets from its clients"),
    ("sent_bytes", "Bytes of all packets to its clients"),
    ("connections_refused", "Connections refused at a limit"),
    ("subscriptions_refused", "Subscriptions refused at a limit"),
    ("messages_refused", "Messages refused or dropped at a limit"),
];

/// The metrics `skein_tenant_*`.
pub(crate) fn of_tenants(store: &TenantStore) -> Vec<Family> {
    let (mut all, busiest) = (Families::default(), store.busiest(TENANTS_MAX));
    let help = "Tenants that are created or have used something";
    all.single("skein_tenants", Kind::Gauge, help, store.count() as u64);
    for (index, (name, help)) in LEVELS.into_iter().enumerate() {
        all.family(format!("skein_tenant_{name}"), Kind::Gauge, help);
        for (tenant, levels, _) in &busiest {
            all.sample(&[("tenant", &**tenant)], levels[index]);
        }
    }
    for (index, (name, help)) in TOTALS.into_iter().enumerate() {
        all.family(format!("skein_tenant_{name}_total"), Kind::Counter, help);
        for (tenant, _, totals) in &busiest {
            all.sample(&[("tenant", &**tenant)], totals[index]);
        }
    }
    all.0
}
