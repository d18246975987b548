//! The quotas of isolated tenants, and their shares of the stored queues.

use std::sync::Arc;

use shard_engine::{Discard, Grant, Settings, TenantQuota};
use store_memory::Disk;
use wire_message::Qos;
use wire_mqtt::{Connect, Version};

use super::acl::denying;
use super::clients::persistent;
use super::grants::{accept_authentication, attributes};
use super::harness::{Broker, Client};
use super::stored_queue::drain;

fn isolated(sessions_max: u64, waiting_bytes_max: u64) -> Settings {
    Settings {
        tenant_attribute: Some("tenant".into()),
        tenant_quota: Some(Arc::new(TenantQuota::new(sessions_max, waiting_bytes_max))),
        ..denying(&["x"])
    }
}

fn join(broker: &mut Broker, tenant: &'static str, id: &str) -> Client {
    let client = broker.connect(&Connect {
        username: Some("token"),
        password: Some(b"x"),
        ..persistent(Version::V5, id)
    });
    let grant = Grant {
        attributes: attributes(&[("tenant", tenant)]),
        ..Grant::default()
    };
    accept_authentication(broker, grant);
    client
}

/// Publishes messages of 10,000 bytes to an offline session.
fn fill(broker: &mut Broker, tenant: &'static str, count: usize) {
    let subscriber = join(broker, tenant, "s");
    broker.subscribe(subscriber, "t", Qos::AtLeastOnce);
    broker.drop_connection(subscriber);
    let publisher = join(broker, tenant, "p");
    for _ in 0..count {
        broker.publish(publisher, "t", &"m".repeat(10_000), Qos::AtLeastOnce);
    }
}

fn kept(broker: &mut Broker) -> [usize; 2] {
    ["acme", "globex"].map(|tenant| {
        let subscriber = join(broker, tenant, "s");
        drain(broker, subscriber).len()
    })
}

#[test]
fn offline_and_recovered_sessions_count_and_can_resume() {
    let mut disk = Disk::new();
    for ids in [["a", "b", "refused", "a"], ["refused", "a", "b", "refused"]] {
        let mut broker = Broker::stored(isolated(2, u64::MAX), 1, disk);
        for id in ids {
            let client = join(&mut broker, "acme", id);
            assert_eq!(
                broker.take(client)[0].contains("QuotaExceeded"),
                id == "refused"
            );
        }
        let other = join(&mut broker, "globex", "c");
        assert!(!broker.is_closed(other));
        disk = broker.crash();
    }
}

#[test]
fn a_tenant_at_its_quota_loses_only_its_own_messages() {
    let mut broker = Broker::stored(isolated(9, 59_000), 1, Disk::new());
    fill(&mut broker, "acme", 8);
    fill(&mut broker, "globex", 3);
    assert_eq!(kept(&mut broker), [5, 3]);
    assert_eq!(
        broker.engines[0]
            .counters()
            .discards
            .count(Discard::TenantQuota),
        3
    );
    fill(&mut broker, "acme", 5);
    assert_eq!(kept(&mut broker), [5, 0]);
}

#[test]
fn the_largest_tenant_makes_room_until_the_shares_are_equal() {
    for (count, expected, lost) in [(3, [7, 3], 5), (12, [5, 5], 14)] {
        let settings = Settings {
            waiting_bytes_max: 109_000,
            ..isolated(9, u64::MAX)
        };
        let mut broker = Broker::stored(settings, 1, Disk::new());
        fill(&mut broker, "acme", 12);
        fill(&mut broker, "globex", count);
        assert_eq!(kept(&mut broker), expected);
        assert_eq!(
            broker.engines[0]
                .counters()
                .discards
                .count(Discard::DiskBudget),
            lost
        );
    }
}
