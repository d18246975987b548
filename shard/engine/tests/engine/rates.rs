//! Rates that hold for a whole listener, and those at which single clients may connect.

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

/// Two brokers: one whose clients have this listener in common, and one where they have this tenant.
pub(crate) fn sharing(listener: ListenerSettings, tenant: TenantSettings) -> [Broker; 2] {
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
        // Two such packets.
        (None, Some(Rate::per_second(50, 10))),
    ] {
        let mut broker = with(ListenerSettings {
            total_messages_rate,
            total_bytes_rate,
            ..ListenerSettings::default()
        });
        let subscriber = broker.client(Version::V311, "s");
        broker.subscribe(subscriber, "t", Qos::AtMostOnce);
        broker.pass(Duration::from_secs(5));
        let publishers: Vec<_> = (0..5)
            .map(|number| broker.client(Version::V311, &format!("p{number}")))
            .collect();
        for publisher in &publishers {
            broker.publish(*publisher, "t", "", Qos::AtMostOnce);
        }
        let mut came = vec![broker.messages(subscriber).len()];
        for _ in 0..4 {
            broker.pass(Duration::from_millis(110));
            came.push(broker.messages(subscriber).len());
        }
        assert_eq!(came, [2, 1, 1, 1, 0], "{total_messages_rate:?}");
    }
}

/// Sends SUBSCRIBE for so many filters that nobody else has.
fn ask(broker: &mut Broker, client: Client, number: u16, filters: usize) {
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
fn a_client_that_subscribes_too_fast_is_read_later_and_gets_all_it_wants() {
    let mut broker = with(ListenerSettings {
        subscribes_rate: Some(Rate::per_second(10, 4)),
        ..ListenerSettings::default()
    });
    let client = broker.client(Version::V5, "c");
    for number in 1..=6 {
        ask(&mut broker, client, number, 2);
    }
    let mut came = vec![broker.take(client).len()];
    assert!(broker.is_paused(client));
    for _ in 0..5 {
        broker.pass(Duration::from_millis(210));
        came.push(broker.take(client).len());
    }
    assert_eq!(came, [2, 1, 1, 1, 1, 0]);
    assert_eq!(broker.count(|it| it.client_throttled), 4);
    // More than may ever come at once do when all is left, and are paid off.
    ask(&mut broker, client, 7, 40);
    assert_eq!(broker.take(client).len(), 0);
    broker.pass(Duration::from_secs(1));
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
    for mut broker in sharing(of_listener, tenant) {
        let clients: Vec<_> = (0..5)
            .map(|number| broker.client(Version::V311, &format!("c{number}")))
            .collect();
        for client in &clients {
            ask(&mut broker, *client, 1, 1);
        }
        let answers = |broker: &mut Broker| -> usize {
            clients
                .iter()
                .map(|client| broker.take(*client).len())
                .sum()
        };
        let mut came = vec![answers(&mut broker)];
        for _ in 0..4 {
            broker.pass(Duration::from_millis(110));
            came.push(answers(&mut broker));
        }
        assert_eq!(came, [2, 1, 1, 1, 0]);
    }
}

/// What a client of this id and address is told that wants to connect.
fn come(broker: &mut Broker, version: Version, name: &str, address: &str) -> (Client, ReasonCode) {
    let client = broker.connect_from(address, &Connect::new(version, name));
    let mut told = None;
    broker.take_with(client, |packet| {
        if let Packet::Connack(connack) = packet {
            told = Some(connack.reason);
        }
    });
    (client, told.expect("the broker answers"))
}

const HERE: &str = "192.0.2.1:4000";
const THERE: &str = "192.0.2.2:4000";

#[test]
fn a_client_that_connects_again_and_again_has_to_wait_and_is_not_banned() {
    let mut broker = with(ListenerSettings {
        client_connect_rate: Some(Rate::per_second(1, 3)),
        ..ListenerSettings::default()
    });
    let come_in = |broker: &mut Broker, name, address| {
        let come = |_: &u32| come(broker, Version::V5, name, address).1 == ReasonCode::Success;
        (0..10).filter(come).count()
    };
    assert_eq!(come_in(&mut broker, "c", HERE), 3);
    assert_eq!(come_in(&mut broker, "d", HERE), 3, "another client");
    assert_eq!(
        come_in(&mut broker, "c", THERE),
        3,
        "nobody keeps it out elsewhere"
    );
    // To have tried costs nothing.
    broker.pass(Duration::from_secs(2));
    assert_eq!(come_in(&mut broker, "c", HERE), 2);
    assert_eq!(broker.count(|it| it.client_rate_refused), 29);
    let is_pace = |denial: &shard_engine::Denial| denial.deny_reason == DenyReason::ConnectRate;
    assert!(broker.denials.len() == 29 && broker.denials.iter().all(is_pace));
    let (client, reason) = come(&mut broker, Version::V5, "c", HERE);
    assert_eq!(reason, ReasonCode::ConnectionRateExceeded);
    assert!(broker.is_closed(client));
    let (_, reason) = come(&mut broker, Version::V311, "c", HERE);
    assert_eq!(reason.v3_return_code(), 3);
}

#[test]
fn clients_of_one_address_share_a_rate_on_all_shards() {
    let mut broker = with(ListenerSettings {
        client_connect_rate: Some(Rate::per_second(1, 3)),
        address_connect_rate: Some(Rate::per_second(1, 8)),
        ..ListenerSettings::default()
    });
    // One that has to wait takes nothing from the others.
    for _ in 0..20 {
        come(&mut broker, Version::V5, "c", HERE);
    }
    let mut come_in = |address: &str| {
        let names = (0..20).map(|number| format!("{address} {number}"));
        let told = names.map(|name| come(&mut broker, Version::V5, &name, address).1);
        told.filter(|reason| *reason == ReasonCode::Success).count()
    };
    assert_eq!((come_in(HERE), come_in(THERE)), (5, 8));
    // Whoever has one address of IPv6 has its whole network.
    let network = ["[2001:db8::1]:4000", "[2001:db8::2]:4000"];
    assert_eq!(network.map(&mut come_in), [8, 0]);
}
