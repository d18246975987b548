//! CONNECT and what precedes it.

use std::time::Duration;

use wire_mqtt::{Connect, Packet, Version};

use super::harness::Broker;

#[test]
fn clients_of_every_version_connect() {
    for version in [Version::V31, Version::V311, Version::V5] {
        let mut broker = Broker::new();
        let client = broker.connect(&Connect::new(version, "c"));
        let packets = broker.take(client);
        assert!(packets[0].contains("reason: Success"), "{packets:?}");
        broker.send(client, &Packet::Pingreq);
        assert_eq!(broker.take(client), ["Pingresp"]);
    }
}

#[test]
fn v5_3_1_0_1_the_first_packet_is_connect() {
    let mut broker = Broker::new();
    let client = broker.open(0);
    broker.send(client, &Packet::Pingreq);
    assert!(broker.is_closed(client));
}

/// "GE" looks like the header of an incomplete PUBACK.
#[test]
fn v5_3_1_0_1_another_protocol_is_not_waited_for() {
    let mut broker = Broker::new();
    let client = broker.open(0);
    broker.send_bytes(client, b"GET / HTTP/1.1\r\n\r\n");
    assert!(broker.is_closed(client));
}

#[test]
fn v5_3_1_0_2_a_second_connect_is_a_protocol_error() {
    let mut broker = Broker::new();
    let client = broker.client(Version::V5, "c");
    broker.send(client, &Packet::Connect(Connect::new(Version::V5, "c")));
    assert!(broker.take(client)[0].contains("ProtocolError"));
    assert!(broker.is_closed(client));
}

#[test]
fn a_second_connect_is_a_protocol_error_whatever_else_is_wrong_with_it() {
    let mut broker = Broker::new();
    let client = broker.client(Version::V5, "c");
    let unknown_level = b"\x10\x0e\0\x04MQTT\x09\x02\0\0\0\0\x01c";
    broker.send_bytes(client, unknown_level);
    let response = broker.take(client);
    assert!(response[0].contains("ProtocolError"), "{response:?}");
}

#[test]
fn the_diagnosis_names_the_rule_that_a_client_broke() {
    let (v3, v5) = (Version::V311, Version::V5);
    let mistakes: [(_, &[u8], _); 8] = [
        (v3, b"\x30\x03\0\x01#", "wildcard [MQTT-3.3.2-2]"),
        (v3, b"\x30\x03\0\x01\xb0", "UTF-8 [MQTT-1.5.3-1]"),
        (v5, b"\x30\x04\0\x01\xb0\0", "UTF-8 [MQTT-1.5.4-1]"),
        (
            v3,
            b"\x30\x03\0\x01\n",
            "non-character [MQTT section 1.5.3]",
        ),
        (v3, b"\x30\x02\0\0", "name is empty [MQTT-4.7.3-1]"),
        (
            v3,
            b"\x82\x05\0\x01\0\0\0",
            "filter is empty [MQTT-4.7.3-1]",
        ),
        (
            v5,
            b"\x30\x06\0\0\x03\x23\0\x01",
            "this connection [MQTT section 3.3.4]",
        ),
        (
            v5,
            b"\xe0\x07\0\x05\x11\0\0\0\x09",
            "was zero [MQTT section 3.14.2.2.2]",
        ),
    ];
    for (version, packet, expected) in mistakes {
        let mut broker = Broker::new();
        let client = broker.client(version, "c");
        broker.send_bytes(client, packet);
        assert!(broker.is_closed(client), "{expected}");
        let found = super::real_clients::diagnostics(&mut broker, "c");
        let named = found[0].violation.as_deref().unwrap_or_default();
        assert!(found.len() == 1 && named.ends_with(expected), "{found:?}");
    }
}

#[test]
fn a_connection_without_connect_is_closed_in_time() {
    let mut broker = Broker::new();
    let client = broker.open(0);
    broker.advance(Duration::from_secs(14));
    assert!(!broker.is_closed(client));
    broker.advance(Duration::from_secs(2));
    assert!(broker.is_closed(client));
}

#[test]
fn v5_3_1_2_22_silence_for_one_and_a_half_keep_alives_disconnects() {
    let mut broker = Broker::new();
    let client = broker.connect(&Connect {
        keep_alive_s: 10,
        ..Connect::new(Version::V5, "c")
    });
    broker.take(client);
    for _ in 0..3 {
        broker.advance(Duration::from_secs(14));
        broker.send(client, &Packet::Pingreq);
        assert_eq!(broker.take(client), ["Pingresp"]);
    }
    broker.advance(Duration::from_secs(16));
    assert!(broker.take(client)[0].contains("KeepAliveTimeout"));
    assert!(broker.is_closed(client));
}

#[test]
fn v5_3_1_4_3_the_older_connection_of_a_client_is_told_and_closed() {
    for shards in [1, 3] {
        let mut broker = Broker::with(shard_engine::Settings::default(), shards);
        let old = broker.client(Version::V5, "same");
        let new = broker.client(Version::V5, "same");
        assert!(broker.take(old)[0].contains("SessionTakenOver"));
        assert!(broker.is_closed(old) && !broker.is_closed(new));
    }
}

#[test]
fn v5_3_1_3_6_a_client_without_an_id_is_given_one_that_lives_where_it_connected() {
    let mut broker = Broker::with(shard_engine::Settings::default(), 4);
    for _ in 0..8 {
        let client = broker.connect(&Connect::new(Version::V5, ""));
        let mut assigned = None;
        broker.take_with(client, |packet| {
            if let Packet::Connack(connack) = packet {
                assigned = connack.properties.assigned_client_id.map(str::to_owned);
            }
        });
        assert_eq!(broker.home(&assigned.expect("an id is assigned")), 0);
    }
}
