//! The expiry of sessions whose interval the broker chooses.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ControlInput, Discard, Settings};
use store_memory::Disk;
use wire_message::Qos;
use wire_mqtt::Version;

use super::clients::{expiring, persistent};
use super::harness::Broker;

fn lasting(seconds: u32) -> Settings {
    let mut settings = Settings::default();
    settings.mqtt.connect.session_expiry_default_s = seconds;
    settings
}

fn set_expiry(broker: &mut Broker, seconds: u32) {
    let settings = Arc::new(lasting(seconds));
    for shard in 0..broker.engines.len() {
        broker.control_input(shard, ControlInput::Settings(Arc::clone(&settings)));
    }
}

fn sessions(broker: &Broker) -> u64 {
    broker.gauge(|it| it.sessions)
}

#[test]
fn a_raised_setting_extends_connected_and_offline_mqtt_3_sessions() {
    for restarts in [false, true] {
        let mut broker = Broker::stored(lasting(100), 2, Disk::new());
        let connected = broker.connect(&persistent(Version::V311, "connected"));
        for connect in [persistent(Version::V31, "offline"), expiring("v5", 100)] {
            let client = broker.connect(&connect);
            broker.drop_connection(client);
        }
        set_expiry(&mut broker, 1_000);
        broker.drop_connection(connected);
        if restarts {
            broker.advance(Duration::from_secs(5));
            broker = Broker::stored(lasting(1_000), 3, broker.crash());
        }
        broker.advance(Duration::from_secs(990));
        assert_eq!(sessions(&broker), 2, "only the MQTT 5 session has ended");
        broker.advance(Duration::from_secs(20));
        assert_eq!(sessions(&broker), 0);
    }
}

#[test]
fn a_lowered_setting_applies_from_the_next_connection() {
    let mut broker = Broker::stored(lasting(1_000), 1, Disk::new());
    for id in ["before", "after"] {
        let client = broker.connect(&persistent(Version::V311, id));
        broker.drop_connection(client);
        set_expiry(&mut broker, 100);
    }
    broker.advance(Duration::from_secs(990));
    assert_eq!(sessions(&broker), 1);
    assert!(broker.resume(&persistent(Version::V311, "before")).1);
}

#[test]
fn only_acknowledged_messages_of_mqtt_3_sessions_count_as_lost() {
    for restarts in [false, true] {
        let mut broker = Broker::stored(lasting(100), 1, Disk::new());
        for connect in [persistent(Version::V311, "v3"), expiring("v5", 100)] {
            let client = broker.connect(&connect);
            broker.subscribe(client, "t", Qos::AtLeastOnce);
            broker.drop_connection(client);
        }
        let publisher = broker.client(Version::V5, "p");
        for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::AtLeastOnce] {
            broker.publish(publisher, "t", "x", qos);
        }
        if restarts {
            broker = Broker::stored(lasting(100), 1, broker.crash());
        }
        broker.advance(Duration::from_secs(110));
        let counters = broker.engines[0].counters();
        let losses = counters.discards.iter().filter(|it| it.0.is_loss());
        assert_eq!(
            losses.collect::<Vec<_>>(),
            [(Discard::SessionTimeout, 2, "v3")]
        );
        let mut metrics = counters.iter();
        let all = metrics.find(|it| it.0 == "messages.discarded.session_expired");
        assert_eq!(all.map(|it| it.2), Some(6));
    }
}
