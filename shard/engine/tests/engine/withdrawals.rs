//! Withdrawing single messages from queues.

use std::num::NonZeroU16;
use std::sync::Arc;

use shard_engine::{
    AdminQuery, AdminReply, ControlInput, ControlOutput, ControlRequestId, MessagesOf, Settings,
    Withdrawal, WithdrawalOutcome as Outcome,
};
use store_memory::Disk;
use store_model::{Answer, Read};
use wire_message::Qos;
use wire_mqtt::Version;

use super::clients::persistent;
use super::harness::Broker;
use super::stored::{restarted, resume};
use super::stored_queue::{drain, numbers};

/// A broker whose offline sessions `s` and `other` share `count` messages.
fn filled(count: usize) -> Broker {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 5_000;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    broker.offline_subscriber("other", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..count, Qos::AtLeastOnce);
    broker
}

fn start(broker: &mut Broker, query: AdminQuery) {
    let id = ControlRequestId(1);
    broker.control_input(0, ControlInput::Query { id, query });
}

/// Settles, and takes the replies in their order.
fn replies(broker: &mut Broker) -> Vec<AdminReply> {
    broker.settle();
    broker.engines[0].check_invariants();
    let reply = |output| {
        let ControlOutput::Reply { reply, .. } = output else {
            return None;
        };
        Some(reply)
    };
    broker.control.drain(..).filter_map(reply).collect()
}

/// The query that withdraws the stored message with this payload from `s`.
fn withdrawal(broker: &mut Broker, payload: &str) -> AdminQuery {
    let wanted = MessagesOf {
        client: "s".into(),
        are_sent: false,
        skip: 0,
        rows_max: 0,
    };
    let AdminReply::Messages(Some(page)) = broker.query(0, AdminQuery::Messages(wanted)) else {
        unreachable!("the session exists");
    };
    let (session, mut after) = (page.stored.expect("the session is stored"), None);
    loop {
        let read = Read::Queue { session, after };
        start(broker, AdminQuery::ReadStore(read));
        let Some(AdminReply::Stored(answer, _)) = replies(broker).pop() else {
            unreachable!("a read is answered");
        };
        let Answer::Queue(chunk) = *answer else {
            unreachable!("the store is readable");
        };
        after = chunk.after;
        let mut entries = chunk.entries.into_iter();
        if let Some(entry) = entries.find(|it| it.message.payload() == payload.as_bytes()) {
            return AdminQuery::Withdraw(Arc::new(Withdrawal {
                client: "s".into(),
                stored_as: Some((entry.queued.priority, entry.number)),
                message: entry.message,
            }));
        }
        assert!(after.is_some(), "{payload} is stored");
    }
}

fn assert_outcome(broker: &mut Broker, query: &AdminQuery, outcome: Outcome) {
    start(broker, query.clone());
    assert_eq!(replies(broker), [AdminReply::Withdrawn(outcome)]);
}

#[test]
fn a_shared_message_is_withdrawn_once_and_durably_from_one_session() {
    let mut broker = restarted(filled(3), 1);
    let query = withdrawal(&mut broker, "1");
    start(&mut broker, query.clone());
    start(&mut broker, query.clone());
    let expected = [Outcome::Busy, Outcome::Removed].map(AdminReply::Withdrawn);
    assert_eq!(replies(&mut broker), expected);
    assert_outcome(&mut broker, &query, Outcome::Missing);
    let mut broker = restarted(broker, 1);
    let (client, _) = resume(&mut broker, "s");
    assert_eq!(drain(&mut broker, client), ["0", "2"]);
    let (other, _) = resume(&mut broker, "other");
    assert_eq!(drain(&mut broker, other), numbers(0..3));
}

#[test]
fn a_message_in_flight_is_not_withdrawn_even_while_its_client_is_offline() {
    let mut broker = filled(1);
    let query = withdrawal(&mut broker, "0");
    let (client, _) = resume(&mut broker, "s");
    assert_outcome(&mut broker, &query, Outcome::InFlight);
    broker.drop_connection(client);
    assert_outcome(&mut broker, &query, Outcome::InFlight);
    let (client, _) = resume(&mut broker, "s");
    assert_eq!(drain(&mut broker, client), ["0"]);
    assert_outcome(&mut broker, &query, Outcome::Missing);
}

#[test]
fn a_connected_client_misses_only_what_is_withdrawn_from_memory_or_disk() {
    let mut broker = filled(3_000);
    let mut connect = persistent(Version::V5, "s");
    connect.properties.receive_maximum = NonZeroU16::new(10);
    let (client, _) = broker.resume(&connect);
    for payload in ["20", "2990"] {
        let query = withdrawal(&mut broker, payload);
        assert_outcome(&mut broker, &query, Outcome::Removed);
    }
    let mut expected = numbers(0..3_000);
    expected.retain(|it| it != "20" && it != "2990");
    assert_eq!(drain(&mut broker, client), expected);
    assert_eq!(broker.queued(), 3_000);
}

#[test]
fn a_client_that_returns_during_a_withdrawal_keeps_the_message() {
    let mut broker = filled(2);
    let query = withdrawal(&mut broker, "0");
    broker.is_store_stalled = true;
    start(&mut broker, query);
    let client = broker.connect(&persistent(Version::V5, "s"));
    broker.resume_store();
    assert_eq!(replies(&mut broker), [AdminReply::Withdrawn(Outcome::Busy)]);
    assert_eq!(drain(&mut broker, client), numbers(0..2));
}
