//! Clients that come and go.

use std::time::Duration;

use shard_engine::{
    FlappingSettings, ListenerSettings, MqttSettings, Settings, TransportInfo, Zone,
};
use wire_mqtt::{Connect, Packet, Version};

use super::harness::{Broker, Client};

fn watchful() -> Broker {
    let settings = Settings {
        mqtt: watching(3),
        ..Settings::default()
    };
    Broker::with(settings, 2)
}

fn watching(disconnects_max: u32) -> MqttSettings {
    MqttSettings {
        flapping: Some(FlappingSettings {
            disconnects_max,
            window: Duration::from_mins(1),
            ban: Duration::from_mins(5),
        }),
        ..MqttSettings::default()
    }
}

/// What a client is told that wants to connect.
fn come(broker: &mut Broker, name: &str) -> (Client, String) {
    let client = broker.connect(&Connect::new(Version::V5, name));
    let connack = broker.take(client).remove(0);
    (client, connack)
}

#[test]
fn who_comes_and_goes_too_often_stays_outside_for_a_while() {
    let mut broker = watchful();
    for round in 0..2 {
        for _ in 0..3 {
            let (client, connack) = come(&mut broker, "c");
            assert!(connack.contains("Success"), "{round}: {connack}");
            broker.lose(client);
        }
        let (client, connack) = come(&mut broker, "c");
        assert!(
            connack.contains("Banned") && broker.is_closed(client),
            "{connack}"
        );
        assert!(come(&mut broker, "d").1.contains("Success"), "she has not");
        // To have tried does not make it longer.
        broker.pass(Duration::from_secs(299));
        assert!(come(&mut broker, "c").1.contains("Banned"));
        broker.pass(Duration::from_secs(1));
    }
    assert_eq!(broker.count(|it| it.client_flapping), 2);
    assert_eq!(broker.count(|it| it.client_flapping_refused), 4);
}

#[test]
fn who_comes_and_goes_now_and_then_may() {
    let mut broker = watchful();
    for _ in 0..20 {
        let (client, connack) = come(&mut broker, "c");
        assert!(connack.contains("Success"), "{connack}");
        broker.pass(Duration::from_secs(31));
        broker.lose(client);
    }
}

#[test]
fn a_zone_has_a_patience_of_its_own() {
    for (common, own, expected) in [
        (watching(3), watching(5), 5),
        (MqttSettings::default(), watching(2), 2),
        (watching(3), MqttSettings::default(), 9),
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
        let mut came = 0;
        for _ in 0..9 {
            let (client, connack) = come(&mut broker, "c");
            if connack.contains("Success") {
                came += 1;
                broker.lose(client);
            }
        }
        assert_eq!(came, expected);
    }
}

#[test]
fn of_two_that_have_one_client_id_one_stays() {
    let mut broker = watchful();
    let mut last = None;
    let mut refused = 0;
    for _ in 0..10 {
        let (client, connack) = come(&mut broker, "c");
        if connack.contains("Success") {
            last = Some(client);
        } else {
            refused += 1;
        }
    }
    let last = last.expect("the first comes in");
    assert!(!broker.is_closed(last) && refused == 6, "{refused}");
}

/// Any user may come with any client id.
#[test]
fn nobody_keeps_the_client_of_another_user_outside() {
    let mut broker = watchful();
    let mut come = |name: &str| {
        let client = broker.open(0);
        let introduction = TransportInfo {
            username: Some(name.into()),
            ..TransportInfo::default()
        };
        broker.introduce(client, introduction);
        broker.send(client, &Packet::Connect(Connect::new(Version::V5, "c")));
        let connack = broker.take(client).remove(0);
        (client, connack.contains("Success"))
    };
    for round in 0..20 {
        assert!(come("alice").1, "{round}");
        assert!(come("mallory").1, "{round}");
    }
    // Both are here for the last time, and he takes the connection from himself.
    let refused = (0..10).filter(|_| !come("mallory").1).count();
    assert_eq!(refused, 7);
    assert!(come("alice").1);
}
