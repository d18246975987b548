//! Flapping detection.

use std::time::Duration;

use shard_engine::{
    FlappingSettings, ListenerSettings, MqttSettings, Settings, TransportInfo, Zone,
};
use wire_mqtt::{Connect, Packet, Version};

use super::harness::{Broker, Client};

fn broker_with_detection() -> Broker {
    let settings = Settings {
        mqtt: detecting(3),
        ..Settings::default()
    };
    Broker::with(settings, 2)
}

fn detecting(disconnects_max: u32) -> MqttSettings {
    MqttSettings {
        flapping: Some(FlappingSettings {
            disconnects_max,
            window: Duration::from_mins(1),
            ban: Duration::from_mins(5),
        }),
        ..MqttSettings::default()
    }
}

/// Connects, and returns the client and its CONNACK.
fn try_connect(broker: &mut Broker, name: &str) -> (Client, String) {
    let client = broker.connect(&Connect::new(Version::V5, name));
    let connack = broker.take(client).remove(0);
    (client, connack)
}

#[test]
fn a_flapping_client_is_banned_temporarily() {
    let mut broker = broker_with_detection();
    for round in 0..2 {
        for _ in 0..3 {
            let (client, connack) = try_connect(&mut broker, "c");
            assert!(connack.contains("Success"), "{round}: {connack}");
            broker.drop_connection(client);
        }
        let (client, connack) = try_connect(&mut broker, "c");
        assert!(
            connack.contains("Banned") && broker.is_closed(client),
            "{connack}"
        );
        assert!(
            try_connect(&mut broker, "d").1.contains("Success"),
            "another client is not banned"
        );
        // Refused attempts do not extend the ban.
        broker.advance(Duration::from_secs(299));
        assert!(try_connect(&mut broker, "c").1.contains("Banned"));
        broker.advance(Duration::from_secs(1));
    }
    assert_eq!(broker.count(|it| it.client_flapping), 2);
    assert_eq!(broker.count(|it| it.client_flapping_refused), 4);
}

#[test]
fn infrequent_disconnects_cause_no_ban() {
    let mut broker = broker_with_detection();
    for _ in 0..20 {
        let (client, connack) = try_connect(&mut broker, "c");
        assert!(connack.contains("Success"), "{connack}");
        broker.advance(Duration::from_secs(31));
        broker.drop_connection(client);
    }
}

#[test]
fn each_zone_has_its_own_threshold() {
    for (common, own, expected) in [
        (detecting(3), detecting(5), 5),
        (MqttSettings::default(), detecting(2), 2),
        (detecting(3), MqttSettings::default(), 9),
    ] {
        let listener = ListenerSettings {
            zone: Zone(1),
            zone_name: "z".into(),
            ..ListenerSettings::default()
        };
        let settings = Settings {
            listeners: vec![listener],
            mqtt: common,
            zones: vec![own],
            ..Settings::default()
        };
        let mut broker = Broker::with(settings, 2);
        let mut accepted = 0;
        for _ in 0..9 {
            let (client, connack) = try_connect(&mut broker, "c");
            if connack.contains("Success") {
                accepted += 1;
                broker.drop_connection(client);
            }
        }
        assert_eq!(accepted, expected);
    }
}

#[test]
fn a_takeover_loop_ends_with_one_client_connected() {
    let mut broker = broker_with_detection();
    let mut last = None;
    let mut refused = 0;
    for _ in 0..10 {
        let (client, connack) = try_connect(&mut broker, "c");
        if connack.contains("Success") {
            last = Some(client);
        } else {
            refused += 1;
        }
    }
    let last = last.expect("the first comes in");
    assert!(!broker.is_closed(last) && refused == 6, "{refused}");
}

/// Any user can connect with any client ID.
#[test]
fn one_user_cannot_get_another_banned() {
    let mut broker = broker_with_detection();
    let mut try_connect = |name: &str| {
        let client = broker.open(0);
        let transport_info = TransportInfo {
            username: Some(name.into()),
            ..TransportInfo::default()
        };
        broker.set_transport_info(client, transport_info);
        broker.send(client, &Packet::Connect(Connect::new(Version::V5, "c")));
        let connack = broker.take(client).remove(0);
        (client, connack.contains("Success"))
    };
    for round in 0..20 {
        assert!(try_connect("alice").1, "{round}");
        assert!(try_connect("mallory").1, "{round}");
    }
    // Only takeovers by the same user count.
    let refused = (0..10).filter(|_| !try_connect("mallory").1).count();
    assert_eq!(refused, 7);
    assert!(try_connect("alice").1);
}
