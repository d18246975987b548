//! A message for very many subscribers takes several turns.

use std::time::Duration;

use shard_engine::limits::{
    BROADCAST_SESSIONS_PER_TURN_MAX, BROADCAST_STORED_PER_TURN_MAX, BROADCASTS_MAX,
    RECEIVERS_AT_ONCE_MAX,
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

/// Enough offline sessions that subscribe to `all` on shard 0 for a broadcast. The last has `one` too.
fn stored_fleet(shards: usize) -> (Broker, Vec<String>, Client) {
    let mut broker = Broker::stored(Settings::default(), shards, Disk::new());
    let names = (0..usize::MAX).map(|it| format!("s{it}"));
    let names = names.filter(|it| broker.home(it) == 0);
    let names: Vec<_> = names.take(RECEIVERS_AT_ONCE_MAX + 2).collect();
    for name in &names {
        let (client, _) = broker.resume(&persistent(Version::V5, name));
        broker.subscribe(client, "all", Qos::ExactlyOnce);
        if names.last() == Some(name) {
            broker.subscribe(client, "one", Qos::AtLeastOnce);
        }
        broker.drop_connection(client);
    }
    let publisher = broker.client(Version::V5, &broker.id_on(shards - 1, "publisher"));
    (broker, names, publisher)
}

fn queued(broker: &Broker) -> usize {
    usize::try_from(broker.gauge(|it| it.queued_messages)).expect("few")
}

fn after_crash(mut broker: Broker) -> Broker {
    let disk = broker.store.take().expect("it has a store").crash();
    let mut broker = Broker::stored(Settings::default(), 1, disk);
    broker.advance(Duration::from_secs(2));
    broker
}

#[test]
fn a_stored_broadcast_takes_several_turns_and_is_acknowledged_after_the_last() {
    for shards in [1, 2] {
        let (mut broker, names, publisher) = stored_fleet(shards);
        broker.publish(publisher, "all", "1", Qos::AtLeastOnce);
        broker.publish(publisher, "one", "2", Qos::AtLeastOnce);
        for turn in 0..3 {
            assert_eq!(queued(&broker), 2 + turn * BROADCAST_STORED_PER_TURN_MAX);
            assert!(broker.take(publisher).is_empty());
            broker.call(0, Engine::handle_timeout);
            broker.settle();
        }
        assert_eq!(broker.take(publisher).len(), 2);
        let mut broker = after_crash(broker);
        assert_eq!(queued(&broker), names.len() + 1);
        let (last, _) = broker.resume(&persistent(Version::V5, &names[names.len() - 1]));
        assert_eq!(broker.payloads(last), ["1", "2"]);
    }
}

#[test]
fn a_delayed_broadcast_is_complete_after_a_crash_between_its_turns() {
    let (mut broker, names, publisher) = stored_fleet(1);
    broker.publish(publisher, "$delayed/1/all", "1", Qos::AtLeastOnce);
    broker.now = broker.now + Duration::from_secs(2);
    for _ in 0..2 {
        broker.call(0, Engine::handle_timeout);
        broker.settle();
    }
    assert_eq!(queued(&broker), BROADCAST_STORED_PER_TURN_MAX);
    let mut broker = after_crash(broker);
    let (last, _) = broker.resume(&persistent(Version::V5, &names[names.len() - 1]));
    assert_eq!(broker.payloads(last), ["1"]);
}

#[test]
fn a_stored_broadcast_waits_for_the_disk_and_delays_no_clean_session() {
    let (mut broker, names, publisher) = stored_fleet(1);
    let clean = broker.subscriber("clean", "all", Qos::AtMostOnce);
    broker.is_store_stalled = true;
    for _ in 0..20 {
        broker.publish(publisher, "all", "x", Qos::AtLeastOnce);
        broker.advance(Duration::ZERO);
    }
    assert_eq!(broker.payloads(clean).len(), 20);
    assert!(queued(&broker) < 10 * names.len());
    broker.resume_store();
    broker.advance(Duration::ZERO);
    assert_eq!(
        (queued(&broker), broker.take(publisher).len()),
        (20 * names.len(), 20)
    );
}

#[test]
fn a_stored_broadcast_with_qos_2_is_written_at_once() {
    let (mut broker, names, publisher) = stored_fleet(1);
    broker.publish(publisher, "all", "x", Qos::ExactlyOnce);
    assert_eq!(
        (queued(&broker), broker.count(|it| it.messages_persisted)),
        (names.len(), 1)
    );
}
