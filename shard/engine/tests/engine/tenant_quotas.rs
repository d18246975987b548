//! The quotas of isolated tenants, and their shares of the stored queues.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::{
    AdminQuery, AdminReply, Discard, Grant, Settings, Tenant, TenantLevel, TenantSettings,
    TenantTable, TenantTotal,
};
use shard_session::Rate;
use store_memory::Disk;
use wire_message::{Instant, Qos};
use wire_mqtt::{Connect, Version};

use super::acl::denying;
use super::clients::persistent;
use super::grants::{accept_authentication, attributes};
use super::harness::{Broker, Client};
use super::stored_queue::drain;

fn isolated(sessions_max: u64, waiting_bytes_max: u64) -> Settings {
    let table = TenantTable::new(TenantSettings {
        sessions_max,
        waiting_bytes_max,
        ..TenantSettings::default()
    });
    Settings {
        tenant_attribute: Some("tenant".into()),
        tenants: Some(Arc::new(table)),
        ..denying(&["x"])
    }
}

fn join(broker: &mut Broker, tenant: &'static str, id: &str) -> Client {
    join_with(broker, tenant, id, None)
}

/// Connects a client, with a permit of `limits` if there are any.
fn join_with(
    broker: &mut Broker,
    tenant: &'static str,
    id: &str,
    limits: Option<&Arc<Tenant>>,
) -> Client {
    let permit = |it: &Arc<Tenant>| {
        it.admit(Instant::ZERO)
            .unwrap_or_else(|_| it.admit_for_takeover())
    };
    let client = broker.connect(&Connect {
        username: Some("token"),
        password: Some(b"x"),
        ..persistent(Version::V5, id)
    });
    let grant = Grant {
        attributes: attributes(&[("tenant", tenant)]),
        tenant: limits.map(permit).map(Arc::new),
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

/// A broker in which only `acme` has these limits.
fn with_acme(limits: TenantSettings, disk: Disk) -> (Broker, Arc<Tenant>) {
    let settings = isolated(u64::MAX, u64::MAX);
    let table = settings.tenants.as_ref().expect("tenants are isolated");
    let acme = Arc::clone(table.find_or_add("acme").expect("there is room"));
    acme.set_settings(limits);
    (Broker::stored(settings, 1, disk), acme)
}

fn level(tenant: &Tenant, level: TenantLevel) -> u64 {
    tenant.levels()[level as usize]
}

fn total(tenant: &Tenant, total: TenantTotal) -> u64 {
    tenant.unstored()[total as usize]
}

fn meter(broker: &mut Broker) {
    let reply = broker.query(0, AdminQuery::MeterTenants(0));
    assert_eq!(reply, AdminReply::Metered(None));
}

#[test]
fn retained_messages_are_limited_and_recounted_after_a_crash() {
    let limits = TenantSettings {
        retained_messages_max: 2,
        retained_bytes_max: 1000,
        ..TenantSettings::default()
    };
    let (mut broker, acme) = with_acme(limits, Disk::new());
    let client = join_with(&mut broker, "acme", "c", Some(&acme));
    let (other, large) = (join(&mut broker, "globex", "c"), "x".repeat(1000));
    for (topic, payload, held, refused) in [
        ("a", "1", 1, 0),
        ("b", large.as_str(), 1, 1),
        ("b", "1", 2, 1),
        ("c", "1", 2, 2),
        ("a", "larger", 2, 2),
        ("a", large.as_str(), 2, 3),
        ("b", "", 1, 3),
        ("c", "1", 2, 3),
    ] {
        broker.retain(client, topic, payload);
        broker.retain(other, topic, payload);
        assert_eq!(level(&acme, TenantLevel::RetainedMessages), held);
        assert_eq!(total(&acme, TenantTotal::MessagesRefused), refused);
    }
    assert_eq!(broker.count(|it| it.messages_retained_dropped), 3);
    assert_eq!(broker.count(|it| it.messages_retained_dropped_full), 0);
    broker.advance(Duration::from_secs(5));
    let (_broker, recovered) = with_acme(limits, broker.crash());
    for kind in [TenantLevel::RetainedMessages, TenantLevel::RetainedBytes] {
        assert_eq!(level(&recovered, kind), level(&acme, kind));
    }
}

#[test]
fn delayed_messages_count_until_they_are_due_also_on_other_nodes() {
    let limits = TenantSettings {
        delayed_messages_max: 3,
        ..TenantSettings::default()
    };
    let (mut broker, acme) = with_acme(limits, Disk::new());
    let client = join_with(&mut broker, "acme", "c", Some(&acme));
    for (elsewhere, held, refused) in [(1, 2, 2), (0, 3, 3)] {
        for _ in 0..4 {
            acme.set_delayed_elsewhere(elsewhere);
            broker.publish(client, "$delayed/5/t", "x", Qos::AtMostOnce);
        }
        assert_eq!(level(&acme, TenantLevel::DelayedMessages), held);
        assert_eq!(total(&acme, TenantTotal::MessagesRefused), refused);
        broker.advance(Duration::from_secs(6));
        assert_eq!(level(&acme, TenantLevel::DelayedMessages), 0);
    }
}

#[test]
fn traffic_counts_once_while_and_after_a_client_is_connected() {
    let (mut broker, acme) = with_acme(TenantSettings::default(), Disk::new());
    let client = join_with(&mut broker, "acme", "c", Some(&acme));
    broker.subscribe(client, "t", Qos::AtMostOnce);
    let messages =
        || [TenantTotal::MessagesReceived, TenantTotal::MessagesSent].map(|it| total(&acme, it));
    broker.publish(client, "t", "x", Qos::AtMostOnce);
    broker.publish(client, "other", "x", Qos::AtMostOnce);
    meter(&mut broker);
    meter(&mut broker);
    assert_eq!(messages(), [2, 1]);
    broker.publish(client, "t", "x", Qos::AtMostOnce);
    broker.drop_connection(client);
    meter(&mut broker);
    assert_eq!(messages(), [3, 2]);
    let bytes = [TenantTotal::BytesReceived, TenantTotal::BytesSent].map(|it| total(&acme, it));
    let all = [
        broker.count(|it| it.bytes_received),
        broker.count(|it| it.bytes_sent),
    ];
    assert_eq!(bytes, all);
}

#[test]
fn new_limits_apply_to_connected_clients() {
    let (mut broker, acme) = with_acme(TenantSettings::default(), Disk::new());
    let client = join_with(&mut broker, "acme", "c", Some(&acme));
    let acknowledged = |broker: &mut Broker| {
        broker.take(client);
        for _ in 0..2 {
            broker.publish(client, "t", "x", Qos::AtLeastOnce);
        }
        broker.take(client).len()
    };
    assert_eq!(acknowledged(&mut broker), 2);
    acme.set_settings(TenantSettings {
        messages_rate: Some(Rate::per_second(1, 1)),
        ..TenantSettings::default()
    });
    meter(&mut broker);
    assert_eq!(acknowledged(&mut broker), 1);
    // The waiting message does not sit out the former rate.
    acme.set_settings(TenantSettings::default());
    meter(&mut broker);
    broker.advance(Duration::from_millis(200));
    assert_eq!(broker.take(client).len(), 1);
    assert_eq!(acknowledged(&mut broker), 2);
    // Not even a takeover gets into a removed tenant.
    acme.set_settings(TenantSettings::removed());
    let refused = join_with(&mut broker, "acme", "c", Some(&acme));
    assert!(broker.take(refused)[0].contains("Banned"));
    assert_eq!(total(&acme, TenantTotal::ConnectionsRefused), 0);
}
