//! Packets that are parked for a full ring, a rate limit or the control plane.

use std::time::Duration;

use shard_engine::limits::RING_RESERVE;
use shard_engine::{
    AclRequest, ControlInput, ControlOutput, Grant, Input, ListenerSettings, Permission, Settings,
};
use shard_session::Rate;
use wire_message::{Qos, ShardId};
use wire_mqtt::{Connect, FilterRequest, Packet, Publish, ReasonCode, Version};

use super::clients::{
    EXTERNAL_ACL, EXTERNAL_AUTHENTICATION, acl_answer, settings_with_access,
    settings_with_listener, subscribe_packet, topic,
};
use super::harness::Broker;

/// The ring to shard 0 has no free slot.
const FULL_RING: Input = Input::Room {
    to: ShardId(0),
    slots: 0,
};

/// A subscriber on shard 0 and a publisher on shard 1.
fn cross_shard_pair(broker: &mut Broker) -> (super::harness::Client, super::harness::Client) {
    let (subscriber, publisher) = (broker.id_on(0, "c"), broker.id_on(1, "c"));
    let subscriber = broker.subscriber(&subscriber, "t", Qos::AtLeastOnce);
    (subscriber, broker.client(Version::V5, &publisher))
}

#[test]
fn a_full_ring_stops_the_publisher_and_loses_nothing() {
    let mut broker = Broker::with(Settings::default(), 2);
    let (subscriber, publisher) = cross_shard_pair(&mut broker);
    broker.publish(publisher, "t", "0", Qos::AtMostOnce);
    assert_eq!(broker.messages(subscriber).len(), 1);
    broker.input(1, FULL_RING);
    broker.publish_numbers(publisher, "t", 1..10, Qos::AtMostOnce);
    assert!(broker.is_paused(publisher));
    assert!(broker.messages(subscriber).is_empty());
    broker.set_room(4096);
    assert!(!broker.is_paused(publisher));
    let payloads = broker.payloads(subscriber);
    assert_eq!(payloads, ["1", "2", "3", "4", "5", "6", "7", "8", "9"]);
}

#[test]
fn a_publisher_blocked_by_pending_requests_resumes_after_their_replies() {
    let mut broker = Broker::with(Settings::default(), 2);
    let (subscriber, publisher) = cross_shard_pair(&mut broker);
    broker.publish(publisher, "t", "0", Qos::AtMostOnce);
    let greedy = broker.id_on(1, "greedy");
    let greedy = broker.client(Version::V5, &greedy);
    // The other shard owns half of them: more than the request limit, less than half a ring.
    let filters: Vec<_> = (0..2_500).map(|number| format!("f{number}")).collect();
    let wanted = filters.iter();
    let wanted: Vec<_> = wanted
        .map(|filter| FilterRequest::new(filter, Qos::AtMostOnce))
        .collect();
    let subscribe = Packet::Subscribe(subscribe_packet(1, &wanted));
    let publish = Packet::Publish(Publish::new(topic("t"), b"1"));
    let before = broker.engines[1].counters().ring_full;
    broker.send_at_once(&[(greedy, &subscribe), (publisher, &publish)]);
    assert_eq!(broker.engines[1].counters().ring_full, before + 1);
    assert!(!broker.is_paused(publisher));
    assert_eq!(broker.messages(subscriber).len(), 2);
}

#[test]
fn publishes_that_fill_a_ring_do_not_keep_clients_from_connecting() {
    let mut broker = Broker::with(Settings::default(), 2);
    let (_, publisher) = cross_shard_pair(&mut broker);
    // The handover from shard 0 to shard 1 uses the reserved slots.
    let late_id = broker.id_on(1, "late");
    broker.set_room(RING_RESERVE);
    broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    assert!(broker.is_paused(publisher));
    let late = broker.connect(&Connect::new(Version::V5, &late_id));
    assert_eq!(broker.take(late).len(), 1, "CONNACK came");
}

#[test]
fn a_publish_takes_one_ring_entry_for_each_shard_however_many_subscribe_there() {
    let mut broker = Broker::with(Settings::default(), 3);
    for number in 0..60 {
        broker.subscriber(&format!("s{number}"), "t", Qos::AtMostOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    let forwarded = broker.count(|it| it.messages_forward);
    let delivered = broker.count(|it| it.messages_delivered);
    assert_eq!((forwarded, delivered), (2, 60));
}

#[test]
fn a_client_above_its_rate_is_read_later_and_loses_nothing() {
    let rate = Rate::per_second(10, 5);
    let listener = ListenerSettings {
        messages_rate: Some(rate),
        ..ListenerSettings::default()
    };
    let mut broker = Broker::with(settings_with_listener(listener), 1);
    let subscriber = broker.subscriber("s", "t", Qos::AtMostOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..25, Qos::AtMostOnce);
    assert_eq!(broker.messages(subscriber).len(), 5);
    assert!(broker.is_paused(publisher));
    broker.advance(Duration::from_millis(1_050));
    assert_eq!(broker.messages(subscriber).len(), 10);
    broker.advance(Duration::from_millis(1_050));
    assert_eq!(broker.messages(subscriber).len(), 10);
    assert!(!broker.is_paused(publisher) && !broker.is_closed(publisher));
}

#[test]
fn a_parked_subscribe_does_not_exempt_publishes_from_the_rate_limit() {
    let rate = Rate::per_second(1, 5);
    let listener = ListenerSettings {
        messages_rate: Some(rate),
        ..ListenerSettings::default()
    };
    let settings = settings_with_listener(listener);
    // Half of the filters are another shard's, so that SUBSCRIBE waits after it is consumed.
    let mut broker = Broker::with(settings, 2);
    let subscriber = broker.subscriber("s", "t", Qos::AtMostOnce);
    let publisher = broker.client(Version::V5, "p");
    for number in 0..20 {
        let filter = format!("f{number}");
        let wanted = [FilterRequest::new(&filter, Qos::AtMostOnce)];
        let subscribe = subscribe_packet(1, &wanted);
        broker.send(publisher, &Packet::Subscribe(subscribe));
        broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    }
    assert_eq!(broker.messages(subscriber).len(), 5);
    assert!(broker.is_paused(publisher));
}

#[test]
fn keep_alive_is_suspended_while_parked() {
    let mut broker = Broker::with(Settings::default(), 2);
    let (subscriber, _) = cross_shard_pair(&mut broker);
    let name = broker.id_on(1, "k");
    let connect = Connect::new(Version::V5, &name);
    let publisher = broker.connect(&Connect {
        keep_alive_s: 2,
        ..connect
    });
    broker.publish(publisher, "t", "0", Qos::AtMostOnce);
    broker.input(1, FULL_RING);
    broker.publish(publisher, "t", "1", Qos::AtMostOnce);
    broker.advance(Duration::from_secs(20));
    assert!(!broker.is_closed(publisher));
    broker.set_room(4096);
    assert_eq!(broker.messages(subscriber).len(), 2);
    broker.advance(Duration::from_secs(20));
    assert!(broker.is_closed(publisher), "now it is silent");
}

#[test]
fn keep_alive_is_suspended_while_throttled() {
    let rate = Rate::per_second(10, 100);
    let mut settings = Settings::default();
    settings.listeners[0].bytes_rate = Some(rate);
    let mut broker = Broker::with(settings, 1);
    let subscriber = broker.subscriber("s", "t", Qos::AtMostOnce);
    let publisher = broker.connect(&Connect {
        keep_alive_s: 2,
        ..Connect::new(Version::V5, "p")
    });
    // This uses the tokens of half a minute.
    broker.publish(publisher, "t", &"x".repeat(300), Qos::AtMostOnce);
    broker.publish(publisher, "t", "late", Qos::AtMostOnce);
    assert_eq!(broker.messages(subscriber).len(), 1);
    assert!(broker.is_paused(publisher));
    broker.advance(Duration::from_mins(1));
    let late = [("t".to_owned(), "late".to_owned())];
    assert_eq!(broker.messages(subscriber), late);
    assert!(broker.is_closed(publisher), "after that it is silent");
}

#[test]
fn the_control_plane_authenticates() {
    let settings = settings_with_access(EXTERNAL_AUTHENTICATION);
    for refused in [false, true] {
        let mut broker = Broker::with(settings.clone(), 1);
        let mut connect = Connect::new(Version::V5, "c");
        connect.username = Some("u");
        connect.password = Some(b"secret");
        let client = broker.connect(&connect);
        assert!(broker.take(client).is_empty() && broker.is_paused(client));
        let Some(ControlOutput::Authenticate {
            connection,
            credentials,
        }) = broker.control.pop()
        else {
            panic!("expected a request to the control plane");
        };
        assert_eq!(credentials.username.as_deref(), Some("u"));
        assert_eq!(credentials.password.as_deref(), Some(&b"secret"[..]));
        let answer = ControlInput::Authenticated {
            connection,
            verdict: if refused {
                Err(ReasonCode::BadUserNameOrPassword)
            } else {
                Ok(Grant::default())
            },
            detail: None,
        };
        broker.control_input(0, answer);
        let connack = broker.take(client).remove(0);
        assert_eq!(broker.is_closed(client), refused, "{connack}");
        assert_eq!(connack.contains("BadUserNameOrPassword"), refused);
    }
}

#[test]
fn the_control_plane_authorizes() {
    let mut broker = Broker::with(settings_with_access(EXTERNAL_ACL), 1);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "t", "x", Qos::AtLeastOnce);
    let Some(ControlOutput::Authorize {
        connection,
        requests,
        ..
    }) = broker.control.pop()
    else {
        panic!("expected a request to the control plane");
    };
    let request = AclRequest::Publish {
        topic: "t".into(),
        qos: Qos::AtLeastOnce,
        retain: false,
    };
    assert_eq!(requests, [request]);
    let verdicts = vec![Permission::Deny];
    let answer = acl_answer(connection, verdicts, Duration::ZERO);
    broker.control_input(0, answer);
    assert!(broker.take(client)[0].contains("NotAuthorized"));
    assert_eq!(broker.engines[0].counters().client_authorize, 1);
    broker.send(client, &Packet::Pingreq);
    assert_eq!(broker.take(client), ["Pingresp"]);
}
