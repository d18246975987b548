//! A message for very many subscribers takes several turns.

use std::time::Duration;

use shard_engine::limits::{
    BROADCAST_SESSIONS_PER_TURN_MAX, BROADCASTS_MAX, RECEIVERS_AT_ONCE_MAX,
};
use shard_engine::{Engine, Input, Settings};
use store_memory::Disk;
use wire_message::Qos;
use wire_mqtt::Version;

use super::clients::persistent;
use super::harness::{Broker, Client};

/// Enough subscribers of `all` on shard 0 for a broadcast, and a publisher on the last shard.
fn crowd(broker: &mut Broker) -> (Vec<Client>, Client) {
    broker.set_room(1 << 20);
    let names = (0..usize::MAX).map(|it| format!("c{it}"));
    let names = names.filter(|it| broker.home(it) == 0);
    let names: Vec<_> = names.take(RECEIVERS_AT_ONCE_MAX + 1).collect();
    let subscribe = |name: &String| broker.subscriber(name, "all", Qos::AtLeastOnce);
    let clients = names.iter().map(subscribe).collect();
    let publisher = broker.id_on(broker.engines.len() - 1, "publisher");
    (clients, broker.client(Version::V5, &publisher))
}

fn sent(broker: &Broker) -> usize {
    usize::try_from(broker.count(|it| it.messages_sent)).expect("few")
}

#[test]
fn a_broadcast_takes_several_turns_and_no_message_overtakes_it() {
    for shards in [1, 2] {
        let mut broker = Broker::with(Settings::default(), shards);
        let (mut clients, publisher) = crowd(&mut broker);
        let [plain, member, leaver] = [(); 3].map(|()| clients.pop().expect("many"));
        broker.subscribe(plain, "one", Qos::AtMostOnce);
        broker.subscribe(member, "$share/g/group", Qos::AtMostOnce);
        // Later rounds have cached routes.
        for qos in [Qos::AtLeastOnce, Qos::AtMostOnce, Qos::AtLeastOnce] {
            let before = sent(&broker);
            broker.publish(publisher, "all", "1", qos);
            for turn in 0..3 {
                assert_eq!(
                    sent(&broker) - before,
                    turn * BROADCAST_SESSIONS_PER_TURN_MAX
                );
                broker.call(0, Engine::handle_timeout);
            }
            for (topic, payload) in [("one", "2"), ("group", "2"), ("all", "3")] {
                broker.publish(publisher, topic, payload, qos);
            }
            broker.advance(Duration::ZERO);
            for client in [plain, member] {
                assert_eq!(broker.payloads(client), ["1", "2", "3"]);
            }
            for client in clients.iter().chain([&leaver]) {
                assert_eq!(broker.payloads(*client), ["1", "3"]);
            }
        }
        broker.publish(publisher, "all", "4", Qos::AtMostOnce);
        broker.drop_connection(leaver);
        let late = broker.subscriber(&broker.id_on(0, "late"), "all", Qos::AtMostOnce);
        broker.input(0, Input::Stop);
        broker.advance(Duration::from_secs(1));
        assert!(broker.payloads(late).is_empty());
        assert_eq!(broker.payloads(plain), ["4"]);
    }
}

#[test]
fn a_session_that_is_taken_over_during_a_broadcast_gets_it_once() {
    let mut broker = Broker::new();
    let (_, publisher) = crowd(&mut broker);
    let (old, _) = broker.resume(&persistent(Version::V5, "device"));
    broker.subscribe(old, "all", Qos::AtLeastOnce);
    broker.publish(publisher, "all", "x", Qos::AtLeastOnce);
    let new = broker.connect(&persistent(Version::V5, "device"));
    broker.advance(Duration::ZERO);
    assert!(broker.payloads(old).is_empty());
    assert_eq!(broker.payloads(new), ["x"]);
}

#[test]
fn a_broadcast_is_acknowledged_when_its_stored_copies_are_durable() {
    let mut broker = Broker::stored(Settings::default(), 2, Disk::new());
    let (_, publisher) = crowd(&mut broker);
    let name = broker.id_on(0, "stored");
    let (stored, _) = broker.resume(&persistent(Version::V5, &name));
    broker.subscribe(stored, "all", Qos::AtLeastOnce);
    broker.is_store_stalled = true;
    broker.publish(publisher, "all", "x", Qos::AtLeastOnce);
    assert_eq!(broker.count(|it| it.messages_persisted), 1);
    broker.advance(Duration::ZERO);
    assert!(broker.take(publisher).is_empty());
    broker.resume_store();
    assert!(broker.take(publisher)[0].starts_with("Puback"));
}

#[test]
fn one_broadcast_too_many_finishes_the_oldest() {
    let mut broker = Broker::new();
    let (clients, publisher) = crowd(&mut broker);
    let payloads: Vec<_> = (0..=BROADCASTS_MAX).map(|it| it.to_string()).collect();
    for payload in &payloads {
        assert_eq!(sent(&broker), 0);
        broker.publish(publisher, "all", payload, Qos::AtMostOnce);
    }
    assert_eq!(sent(&broker), clients.len());
    broker.call(0, Engine::handle_timeout);
    assert_eq!(broker.payloads(clients[0]), payloads);
}
