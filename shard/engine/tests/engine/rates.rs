//! Rate limits on publishes, subscriptions and connections.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{DenyReason, ListenerSettings, MqttSettings, Settings, Tenant, TenantSettings};
use shard_session::Rate;
use wire_message::Qos;
use wire_mqtt::{
    Connect, FilterRequest, FilterRequests, Packet, ReasonCode, Subscribe, SubscribeProperties,
    Version,
};

use super::clients::{id, settings_with_listener};
use super::harness::{Broker, Client};

fn with(listener: ListenerSettings) -> Broker {
    let settings = settings_with_listener(listener);
    Broker::with(settings, 3)
}

/// Two brokers that apply shared limits: one by listener, and one by zone.
pub(crate) fn with_shared_limits(
    listener: ListenerSettings,
    tenant: TenantSettings,
) -> [Broker; 2] {
    let settings = Settings {
        mqtt: MqttSettings {
            shared_limits: Some(Arc::new(Tenant::new(tenant))),
            ..MqttSettings::default()
        },
        ..Settings::default()
    };
    [with(listener), Broker::with(settings, 3)]
}

#[test]
fn clients_of_a_listener_share_its_total_rates() {
    let rate = Some(Rate::per_second(10, 2));
    for (total_messages_rate, total_bytes_rate) in [
        (rate, None),
        // The burst is two packets.
        (None, Some(Rate::per_second(50, 10))),
    ] {
        let mut broker = with(ListenerSettings {
            total_messages_rate,
            total_bytes_rate,
            ..ListenerSettings::default()
        });
        let subscriber = broker.client(Version::V311, "s");
        broker.subscribe(subscriber, "t", Qos::AtMostOnce);
        broker.advance(Duration::from_secs(5));
        let publishers: Vec<_> = (0..5)
            .map(|number| broker.client(Version::V311, &format!("p{number}")))
            .collect();
        for publisher in &publishers {
            broker.publish(*publisher, "t", "", Qos::AtMostOnce);
        }
        let mut counts = vec![broker.messages(subscriber).len()];
        for _ in 0..4 {
            broker.advance(Duration::from_millis(110));
            counts.push(broker.messages(subscriber).len());
        }
        assert_eq!(counts, [2, 1, 1, 1, 0], "{total_messages_rate:?}");
    }
}

/// Sends a SUBSCRIBE with this many new filters.
fn subscribe_many(broker: &mut Broker, client: Client, number: u16, filters: usize) {
    let filters: Vec<_> = (0..filters).map(|it| format!("{number}/{it}")).collect();
    let wanted: Vec<_> = filters
        .iter()
        .map(|filter| FilterRequest::new(filter, Qos::AtMostOnce))
        .collect();
    let subscribe = Subscribe {
        packet_id: id(number),
        properties: SubscribeProperties::default(),
        requests: FilterRequests::new(&wanted),
    };
    broker.send(client, &Packet::Subscribe(subscribe));
}

#[test]
fn subscriptions_above_the_rate_are_delayed() {
    let mut broker = with(ListenerSettings {
        subscribes_rate: Some(Rate::per_second(10, 4)),
        ..ListenerSettings::default()
    });
    let client = broker.client(Version::V5, "c");
    for number in 1..=6 {
        subscribe_many(&mut broker, client, number, 2);
    }
    let mut counts = vec![broker.take(client).len()];
    assert!(broker.is_paused(client));
    for _ in 0..5 {
        broker.advance(Duration::from_millis(210));
        counts.push(broker.take(client).len());
    }
    assert_eq!(counts, [2, 1, 1, 1, 1, 0]);
    assert_eq!(broker.count(|it| it.client_throttled), 4);
    // A packet above the burst size passes once the bucket is full.
    subscribe_many(&mut broker, client, 7, 40);
    assert_eq!(broker.take(client).len(), 0);
    broker.advance(Duration::from_secs(1));
    assert_eq!(broker.take(client).len(), 1);
    broker.publish(client, "t", "", Qos::AtLeastOnce);
    assert_eq!(broker.take(client).len(), 1, "a publish costs none");
}

#[test]
fn clients_share_a_rate_of_subscriptions() {
    let rate = Some(Rate::per_second(10, 2));
    let tenant = TenantSettings {
        subscribes_rate: rate,
        ..TenantSettings::default()
    };
    let of_listener = ListenerSettings {
        total_subscribes_rate: rate,
        ..ListenerSettings::default()
    };
    for mut broker in with_shared_limits(of_listener, tenant) {
        let clients: Vec<_> = (0..5)
            .map(|number| broker.client(Version::V311, &format!("c{number}")))
            .collect();
        for client in &clients {
            subscribe_many(&mut broker, *client, 1, 1);
        }
        let answers = |broker: &mut Broker| -> usize {
            clients
                .iter()
                .map(|client| broker.take(*client).len())
                .sum()
        };
        let mut counts = vec![answers(&mut broker)];
        for _ in 0..4 {
            broker.advance(Duration::from_millis(110));
            counts.push(answers(&mut broker));
        }
        assert_eq!(counts, [2, 1, 1, 1, 0]);
    }
}

/// Connects, and returns the client and the CONNACK reason code.
fn try_connect(
    broker: &mut Broker,
    version: Version,
    name: &str,
    address: &str,
) -> (Client, ReasonCode) {
    let client = broker.connect_from(address, &Connect::new(version, name));
    let mut response = None;
    broker.take_with(client, |packet| {
        if let Packet::Connack(connack) = packet {
            response = Some(connack.reason);
        }
    });
    (client, response.expect("the broker answers"))
}

const ADDRESS: &str = "192.0.2.1:4000";
const OTHER_ADDRESS: &str = "192.0.2.2:4000";

#[test]
fn connects_above_the_rate_are_refused_without_a_ban() {
    let mut broker = with(ListenerSettings {
        client_connect_rate: Some(Rate::per_second(1, 3)),
        ..ListenerSettings::default()
    });
    let count_accepted = |broker: &mut Broker, name, address| {
        let try_connect =
            |_: &u32| try_connect(broker, Version::V5, name, address).1 == ReasonCode::Success;
        (0..10).filter(try_connect).count()
    };
    assert_eq!(count_accepted(&mut broker, "c", ADDRESS), 3);
    assert_eq!(
        count_accepted(&mut broker, "d", ADDRESS),
        3,
        "another client"
    );
    assert_eq!(
        count_accepted(&mut broker, "c", OTHER_ADDRESS),
        3,
        "another address"
    );
    // Refused attempts take no tokens.
    broker.advance(Duration::from_secs(2));
    assert_eq!(count_accepted(&mut broker, "c", ADDRESS), 2);
    assert_eq!(broker.count(|it| it.client_rate_refused), 29);
    let is_rate_limit =
        |denial: &shard_engine::Denial| denial.deny_reason == DenyReason::ConnectRate;
    assert!(broker.denials.len() == 29 && broker.denials.iter().all(is_rate_limit));
    let (client, reason) = try_connect(&mut broker, Version::V5, "c", ADDRESS);
    assert_eq!(reason, ReasonCode::ConnectionRateExceeded);
    assert!(broker.is_closed(client));
    let (_, reason) = try_connect(&mut broker, Version::V311, "c", ADDRESS);
    assert_eq!(reason.v3_return_code(), 3);
}

#[test]
fn clients_of_one_address_share_a_rate_on_all_shards() {
    let mut broker = with(ListenerSettings {
        client_connect_rate: Some(Rate::per_second(1, 3)),
        address_connect_rate: Some(Rate::per_second(1, 8)),
        ..ListenerSettings::default()
    });
    // A client above its own rate takes none of the address's tokens.
    for _ in 0..20 {
        try_connect(&mut broker, Version::V5, "c", ADDRESS);
    }
    let mut count_accepted = |address: &str| {
        let names = (0..20).map(|number| format!("{address} {number}"));
        let response = names.map(|name| try_connect(&mut broker, Version::V5, &name, address).1);
        response
            .filter(|reason| *reason == ReasonCode::Success)
            .count()
    };
    assert_eq!(
        (count_accepted(ADDRESS), count_accepted(OTHER_ADDRESS)),
        (5, 8)
    );
    // IPv6 addresses are limited by network.
    let network = ["[2001:db8::1]:4000", "[2001:db8::2]:4000"];
    assert_eq!(network.map(&mut count_accepted), [8, 0]);
}
