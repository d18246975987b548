//! Delivery rate limits.

use std::time::Duration;

use shard_engine::{DeliveryRates, ListenerSettings, MqttSettings, Settings, TenantSettings};
use shard_session::Rate;
use wire_message::Qos;
use wire_mqtt::Version;

use super::clients::persistent;
use super::harness::{Broker, Client};
use super::rates::with_shared_limits;

const MESSAGES: DeliveryRates = DeliveryRates {
    messages: Some(Rate::per_second(10, 2)),
    bytes: None,
};

/// Two messages of five bytes, topic included.
const BYTES: DeliveryRates = DeliveryRates {
    messages: None,
    bytes: Some(Rate::per_second(50, 10)),
};

fn with(delivery_rates: DeliveryRates, mqtt: MqttSettings) -> Broker {
    let listener = ListenerSettings {
        delivery_rates,
        ..ListenerSettings::default()
    };
    let settings = Settings {
        listeners: vec![listener],
        mqtt,
        ..Settings::default()
    };
    Broker::with(settings, 2)
}

/// The number of deliveries now and after each 110 ms.
fn sample_deliveries(broker: &mut Broker, clients: &[Client], times: usize) -> Vec<usize> {
    let get = |broker: &mut Broker| -> usize {
        let clients = clients.iter();
        clients.map(|client| broker.messages(*client).len()).sum()
    };
    let mut counts = vec![get(broker)];
    for _ in 0..times {
        broker.advance(Duration::from_millis(110));
        counts.push(get(broker));
    }
    counts
}

#[test]
fn throttled_deliveries_keep_their_order_and_are_not_lost() {
    for rates in [MESSAGES, BYTES] {
        for qos in [Qos::AtMostOnce, Qos::AtLeastOnce] {
            let mut broker = with(rates, MqttSettings::default());
            let [one, other] = ["s", "o"].map(|id| broker.client(Version::V311, id));
            broker.subscribe(one, "t", qos);
            let publisher = broker.client(Version::V311, "p");
            broker.publish_numbers(publisher, "t", 1000..1005, qos);
            let mut got = broker.messages(one);
            assert_eq!(got.len(), 2, "{rates:?} {qos:?}");
            for more in [1, 1, 1, 0] {
                broker.advance(Duration::from_millis(110));
                let received = broker.messages(one);
                assert_eq!(received.len(), more, "{rates:?} {qos:?}");
                got.extend(received);
            }
            let payloads: Vec<_> = got.iter().map(|(_, payload)| &**payload).collect();
            assert_eq!(payloads, ["1000", "1001", "1002", "1003", "1004"]);
            assert_eq!(broker.count(|it| it.delivery_throttled), 3);
            // Each client has its own bucket, which refills.
            broker.subscribe(other, "t", qos);
            broker.advance(Duration::from_secs(1));
            for _ in 0..2 {
                broker.publish(publisher, "t", "1006", qos);
            }
            assert_eq!([one, other].map(|it| broker.messages(it).len()), [2, 2]);
        }
    }
}

#[test]
fn the_queue_limit_applies_to_throttled_deliveries() {
    let mut mqtt = MqttSettings::default();
    mqtt.queue.messages_max = 3;
    let mut broker = with(MESSAGES, mqtt);
    let subscriber = broker.subscriber("s", "t", Qos::AtMostOnce);
    let publisher = broker.client(Version::V5, "p");
    for _ in 0..9 {
        broker.publish(publisher, "t", "", Qos::AtMostOnce);
    }
    assert_eq!(
        sample_deliveries(&mut broker, &[subscriber], 4),
        [2, 1, 1, 1, 0]
    );
    assert_eq!(broker.count(|it| it.delivery_dropped_queue_full), 4);
}

#[test]
fn clients_share_a_total_delivery_rate() {
    let of_listener = ListenerSettings {
        total_delivery_rates: MESSAGES,
        ..ListenerSettings::default()
    };
    let tenant = TenantSettings {
        delivery_rates: MESSAGES,
        ..TenantSettings::default()
    };
    for mut broker in with_shared_limits(of_listener, tenant) {
        let clients = ["a", "b", "c", "d", "e"].map(|id| broker.client(Version::V5, id));
        for client in clients {
            broker.subscribe(client, "t", Qos::AtMostOnce);
        }
        broker.publish(clients[0], "t", "", Qos::AtMostOnce);
        assert_eq!(sample_deliveries(&mut broker, &clients, 4), [2, 1, 1, 1, 0]);
    }
}

#[test]
fn retained_messages_are_throttled() {
    let mut broker = with(MESSAGES, MqttSettings::default());
    let client = broker.client(Version::V5, "c");
    for number in 0..5 {
        broker.retain(client, &format!("r/{number}"), "x");
    }
    broker.subscribe(client, "r/+", Qos::AtMostOnce);
    // Two of them came with SUBACK.
    assert_eq!(
        sample_deliveries(&mut broker, &[client], 4),
        [0, 1, 1, 1, 0]
    );
}

#[test]
fn retransmissions_are_throttled() {
    let mut broker = with(MESSAGES, MqttSettings::default());
    let client = broker.connect(&persistent(Version::V5, "s"));
    broker.subscribe(client, "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    for _ in 0..5 {
        broker.publish(publisher, "t", "", Qos::AtLeastOnce);
    }
    assert_eq!(
        sample_deliveries(&mut broker, &[client], 4),
        [2, 1, 1, 1, 0]
    );
    broker.drop_connection(client);
    let client = broker.connect(&persistent(Version::V5, "s"));
    assert_eq!(
        sample_deliveries(&mut broker, &[client], 4),
        [2, 1, 1, 1, 0]
    );
}
