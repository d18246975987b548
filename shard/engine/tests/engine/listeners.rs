//! Listener limits across shards, and reconfiguring or stopping a listener.

use std::time::Duration;

use shard_engine::{
    DeliveryRates, ListenerId, ListenerSettings, MqttSettings, Refused, Settings, Zone,
};
use shard_session::Rate;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, Publish, ReasonCode, Version};

use super::clients::{expiring, id, settings_with_listener, topic};
use super::harness::Broker;

const FIRST: ListenerId = ListenerId(0);

fn with(listener: ListenerSettings, shards: usize) -> Broker {
    let settings = settings_with_listener(listener);
    Broker::with(settings, shards)
}

/// Changes a listener on every shard.
fn change(broker: &mut Broker, listener: ListenerId, settings: &ListenerSettings) {
    for engine in &mut broker.engines {
        engine.listen(listener, settings.clone());
    }
}

fn stop(broker: &mut Broker, listener: ListenerId) {
    let now = broker.now;
    for engine in &mut broker.engines {
        engine.stop_listening(listener, now);
    }
    broker.advance(Duration::from_secs(1));
}

fn connack(broker: &mut Broker, version: Version) -> ReasonCode {
    let client = broker.connect(&Connect::new(version, "c"));
    let mut reason = None;
    broker.take_with(client, |packet| {
        if let Packet::Connack(connack) = packet {
            reason = Some(connack.reason);
        }
    });
    reason.expect("the broker answers")
}

#[test]
fn a_first_rate_limit_applies_to_connected_clients() {
    let rate = Some(Rate::per_second(10, 2));
    let publishing = ListenerSettings {
        messages_rate: rate,
        ..ListenerSettings::default()
    };
    let delivering = ListenerSettings {
        delivery_rates: DeliveryRates {
            messages: rate,
            bytes: None,
        },
        ..ListenerSettings::default()
    };
    for (limited, shards) in [
        (&publishing, 1),
        (&publishing, 3),
        (&delivering, 1),
        (&delivering, 3),
    ] {
        let mut broker = with(ListenerSettings::default(), shards);
        let subscriber = broker.client(Version::V311, "s");
        broker.subscribe(subscriber, "t", Qos::AtMostOnce);
        let publisher = broker.client(Version::V311, "p");
        let burst = |broker: &mut Broker| {
            for _ in 0..5 {
                broker.publish(publisher, "t", "", Qos::AtMostOnce);
            }
            broker.messages(subscriber).len()
        };
        assert_eq!(burst(&mut broker), 5);
        change(&mut broker, FIRST, limited);
        let mut counts = vec![burst(&mut broker)];
        for _ in 0..4 {
            broker.advance(Duration::from_millis(110));
            counts.push(broker.messages(subscriber).len());
        }
        assert_eq!(counts, [2, 1, 1, 1, 0]);
        change(&mut broker, FIRST, &ListenerSettings::default());
        assert_eq!(burst(&mut broker), 5);
    }
}

#[test]
fn the_limit_on_connections_holds_for_all_shards_together() {
    let listener = ListenerSettings {
        connections_max: 3,
        ..ListenerSettings::default()
    };
    let limiter = listener.limiter.clone();
    let mut broker = with(listener, 3);
    let clients: Vec<_> = (0..3).map(|shard| broker.open(shard)).collect();
    assert_eq!(broker.try_open(), Err(Refused::Connections));
    broker.drop_connection(clients[2]);
    assert_eq!(broker.try_open(), Ok(()));
    assert_eq!(broker.try_open(), Err(Refused::Connections));
    assert_eq!(limiter.connections(), 3);
}

#[test]
fn a_connection_that_moves_to_its_home_is_counted_once() {
    let listener = ListenerSettings::default();
    let limiter = listener.limiter.clone();
    let mut broker = with(listener, 3);
    let ids: Vec<_> = (0..20).map(|number| format!("client-{number}")).collect();
    let clients: Vec<_> = ids
        .iter()
        .map(|id| broker.client(Version::V5, id))
        .collect();
    assert!(ids.iter().any(|id| broker.home(id) != 0));
    assert_eq!(limiter.connections(), 20);
    for client in clients {
        broker.drop_connection(client);
    }
    assert_eq!(limiter.connections(), 0);
}

#[test]
fn the_rate_of_connections_holds_for_all_shards_together() {
    let rate = Rate::per_second(2, 4);
    let listener = ListenerSettings {
        connect_rate: Some(rate),
        ..ListenerSettings::default()
    };
    let mut broker = with(listener, 2);
    for shard in [0, 1, 0, 1] {
        broker.open(shard);
    }
    assert_eq!(broker.try_open(), Err(Refused::Rate));
    broker.advance(Duration::from_millis(500));
    assert_eq!(broker.try_open(), Ok(()));
    assert_eq!(broker.try_open(), Err(Refused::Rate));
}

#[test]
fn v5_3_1_2_2_a_version_that_the_listener_does_not_speak_is_refused() {
    let listener = |versions: &[Version]| ListenerSettings {
        versions: versions.to_vec(),
        ..ListenerSettings::default()
    };
    let mut modern = with(listener(&[Version::V5]), 1);
    for version in [Version::V31, Version::V311] {
        let client = modern.connect(&Connect::new(version, "c"));
        modern.take_with(client, |packet| {
            let mut bytes = Vec::new();
            packet
                .encode(version, &mut bytes)
                .expect("it came as bytes");
            assert_eq!(bytes, [0x20, 2, 0, 1]);
        });
        assert!(modern.is_closed(client));
    }
    assert_eq!(connack(&mut modern, Version::V5), ReasonCode::Success);
    let mut old = with(listener(&[Version::V31, Version::V311]), 1);
    let refused = connack(&mut old, Version::V5);
    assert_eq!(refused, ReasonCode::UnsupportedProtocolVersion);
    assert_eq!(connack(&mut old, Version::V311), ReasonCode::Success);
}

#[test]
fn a_changed_listener_keeps_its_clients_and_counts_them() {
    let mut listener = ListenerSettings::default();
    let mut broker = with(listener.clone(), 2);
    let client = broker.client(Version::V5, "stays");
    listener.connections_max = 1;
    change(&mut broker, FIRST, &listener);
    assert!(!broker.is_closed(client));
    assert_eq!(broker.try_open(), Err(Refused::Connections));
    listener.connections_max = 2;
    change(&mut broker, FIRST, &listener);
    assert_eq!(broker.try_open(), Ok(()));
}

#[test]
fn stopping_a_listener_disconnects_only_its_clients_if_configured() {
    let mut listener = ListenerSettings::default();
    let mut broker = with(listener.clone(), 2);
    let before: Vec<_> = (0..600)
        .map(|number| broker.client(Version::V5, &format!("old-{number}")))
        .collect();
    let silent = broker.open(0);
    let second = ListenerSettings::default();
    change(&mut broker, ListenerId(1), &second);
    let now = broker.now;
    let address = "127.0.0.1:5000".parse().expect("valid");
    let other = broker.engines[0].accepted(ListenerId(1), address, now);
    stop(&mut broker, FIRST);
    assert!(before.iter().all(|client| !broker.is_closed(*client)));
    listener.keeps_clients = false;
    change(&mut broker, FIRST, &listener);
    stop(&mut broker, FIRST);
    for client in before {
        assert!(broker.is_closed(client));
        let response = broker.take(client).concat();
        assert!(response.contains("AdministrativeAction"), "{response}");
    }
    assert!(other.is_ok());
    assert_eq!(second.limiter.connections(), 1);
    // A connection without CONNECT is refused when it sends one.
    assert!(!broker.is_closed(silent));
    let refused = connack(&mut broker, Version::V5);
    assert_eq!(refused, ReasonCode::ServerUnavailable);
    change(&mut broker, FIRST, &listener);
    assert_eq!(connack(&mut broker, Version::V5), ReasonCode::Success);
}

#[test]
fn clients_have_the_limits_of_their_listener_s_zone() {
    let mut strict = MqttSettings::default();
    strict.connect.qos_max = Qos::AtMostOnce;
    strict.connect.packet_bytes_max = 100;
    strict.queue.messages_max = 2;
    let listener = |zone| ListenerSettings {
        zone,
        ..ListenerSettings::default()
    };
    let settings = Settings {
        listeners: vec![listener(Zone(1))],
        zones: vec![strict],
        ..Settings::default()
    };
    let mut broker = Broker::with(settings, 1);
    let connect = expiring("away", 60);
    let offline = broker.connect(&connect);
    assert!(broker.take(offline).concat().contains("AtMostOnce"));
    assert_eq!(
        broker.subscribe(offline, "t", Qos::AtLeastOnce),
        [ReasonCode::Success]
    );
    broker.drop_connection(offline);
    let sender = broker.client(Version::V5, "sender");
    for _ in 0..5 {
        broker.send(sender, &Packet::Publish(Publish::new(topic("t"), b"x")));
    }
    let offline = broker.connect(&connect);
    assert_eq!(broker.messages(offline).len(), 2);
    let large = [0; 200];
    broker.send(sender, &Packet::Publish(Publish::new(topic("t"), &large)));
    assert!(broker.take(sender).concat().contains("PacketTooLarge"));
    // The same client on a listener without a zone.
    change(&mut broker, FIRST, &listener(Zone::default()));
    let sender = broker.client(Version::V5, "sender");
    let publish = Publish::new(topic("t"), &large);
    let publish = Publish {
        qos: Qos::AtLeastOnce,
        packet_id: Some(id(1)),
        ..publish
    };
    broker.send(sender, &Packet::Publish(publish));
    assert!(broker.take(sender).concat().starts_with("Puback"));
}
