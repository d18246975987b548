//! A synthetic history for each violation, paired with a valid one.

mod times;

use std::rc::Rc;
use std::time::Duration;

use super::delays::Delays;
use super::*;
use crate::history::{Client, Delivery, Event, Kind, Message};

const ONE: Qos = Qos::AtLeastOnce;
const TWO: Qos = Qos::ExactlyOnce;
const PUBLISHER: ClientId = ClientId(0);
const SUBSCRIBER: ClientId = ClientId(1);

/// Builds a history with one publisher and one subscriber. Events are 10 ms apart by default.
struct Fixture {
    history: History,
    now: Duration,
}

impl Fixture {
    /// Both are connected.
    fn new() -> Self {
        let mut fixture = Self {
            history: History::default(),
            now: Duration::ZERO,
        };
        for name in ["publisher", "subscriber"] {
            let client = fixture.history.add_client(Client {
                name: name.to_owned(),
                expiry: Duration::from_secs(100),
                node: 0,
            });
            fixture.tell(Event::Started { shards: 1 });
            fixture.connect(client, false);
        }
        fixture
    }

    /// Like `new`, with a subscription to `t`.
    fn subscribed(qos: Qos) -> Self {
        let mut fixture = Self::new();
        fixture.ask("t", qos, 0);
        fixture.tell(Event::Subscribed(SUBSCRIBER, Rc::from("t")));
        fixture
    }

    fn tell(&mut self, event: Event) {
        self.now += Duration::from_millis(10);
        self.history.events.push((self.now, event));
    }

    fn connect(&mut self, client: ClientId, present: bool) {
        self.tell(Event::Connecting {
            client,
            clean: false,
        });
        self.tell(Event::Connected { client, present });
    }

    fn reconnect(&mut self, client: ClientId) {
        self.tell(Event::Closed(client));
        self.connect(client, true);
    }

    fn ask(&mut self, filter: &str, qos: Qos, identifier: u32) {
        let filter = Rc::from(filter);
        self.tell(Event::Subscribing {
            client: SUBSCRIBER,
            filter,
            qos,
            identifier,
        });
    }

    fn leave(&mut self) {
        self.tell(Event::Unsubscribing(SUBSCRIBER, Rc::from("t")));
        self.tell(Event::Unsubscribed(SUBSCRIBER, Rc::from("t")));
    }

    fn send(&mut self, qos: Qos, kind: Kind) -> MessageId {
        let topic = Rc::from("t");
        let id = self.history.add_message(Message {
            publisher: PUBLISHER,
            topic,
            qos,
            kind,
        });
        self.tell(Event::Sent(id));
        id
    }

    fn publish(&mut self, qos: Qos) -> MessageId {
        let id = self.send(qos, Kind::Plain);
        self.tell(Event::Taken(id));
        id
    }

    fn deliver(&mut self, id: MessageId, qos: Qos) {
        self.deliver_as(|delivery| {
            delivery.message = Some(id);
            delivery.qos = qos;
        });
    }

    fn deliver_as(&mut self, change: impl FnOnce(&mut Delivery)) {
        let mut delivery = Delivery {
            message: None,
            topic: Rc::from("t"),
            qos: ONE,
            retain: false,
            empty: false,
            identifiers: Vec::new(),
        };
        change(&mut delivery);
        self.tell(Event::Delivered(SUBSCRIBER, delivery));
    }

    /// Returns the violation kinds, and asserts that the report names each.
    fn kinds(&self) -> Vec<ViolationKind> {
        let violations = audit(&self.history);
        let text = tell(&self.history, &violations);
        assert!(
            violations
                .iter()
                .all(|one| text.contains(&format!("{:?}", one.wrong)))
        );
        violations
            .into_iter()
            .map(|violation| violation.wrong)
            .collect()
    }
}

#[test]
fn a_message_that_was_acknowledged_must_come_before_or_after_the_crash() {
    for qos in [ONE, TWO] {
        let mut fixture = Fixture::subscribed(TWO);
        let (first, second) = (fixture.publish(qos), fixture.publish(qos));
        fixture.deliver(first, qos);
        fixture.tell(Event::Killed);
        assert_eq!(fixture.kinds(), [ViolationKind::Lost]);
        fixture.reconnect(SUBSCRIBER);
        fixture.deliver(second, qos);
        assert_eq!(fixture.kinds(), []);
    }
}

#[test]
fn a_message_without_acknowledgement_may_come_or_not() {
    let mut fixture = Fixture::subscribed(ONE);
    let id = fixture.send(ONE, Kind::Plain);
    assert_eq!(fixture.kinds(), []);
    fixture.deliver(id, ONE);
    assert_eq!(fixture.kinds(), []);
}

#[test]
fn nothing_is_promised_before_suback_and_after_unsubscribe() {
    let mut fixture = Fixture::new();
    fixture.ask("t", ONE, 0);
    fixture.publish(ONE);
    fixture.tell(Event::Subscribed(SUBSCRIBER, Rc::from("t")));
    assert_eq!(fixture.kinds(), []);
    fixture.publish(ONE);
    assert_eq!(fixture.kinds(), [ViolationKind::Lost]);
    fixture.leave();
    assert_eq!(fixture.kinds(), []);
}

#[test]
fn who_subscribes_long_after_a_message_must_not_get_it() {
    let with = |pause_ms: u64| {
        let mut fixture = Fixture::new();
        let id = fixture.publish(ONE);
        fixture.now += Duration::from_millis(pause_ms);
        fixture.ask("t", ONE, 0);
        fixture.deliver(id, ONE);
        fixture.kinds()
    };
    // The message may still have been in routing.
    assert_eq!(with(100), []);
    assert_eq!(with(600), [ViolationKind::NotSubscribed]);
}

#[test]
fn what_was_published_after_unsuback_or_in_a_former_session_must_not_come() {
    let mut fixture = Fixture::subscribed(ONE);
    fixture.leave();
    let id = fixture.publish(ONE);
    fixture.deliver(id, ONE);
    assert_eq!(fixture.kinds(), [ViolationKind::NotSubscribed]);
    let mut fixture = Fixture::subscribed(ONE);
    fixture.tell(Event::Closed(SUBSCRIBER));
    fixture.tell(Event::Connecting {
        client: SUBSCRIBER,
        clean: true,
    });
    fixture.tell(Event::Connected {
        client: SUBSCRIBER,
        present: false,
    });
    let id = fixture.publish(ONE);
    assert_eq!(fixture.kinds(), []);
    fixture.deliver(id, ONE);
    assert_eq!(fixture.kinds(), [ViolationKind::NotSubscribed]);
}

#[test]
fn a_session_that_ends_with_its_connection_is_promised_nothing() {
    let mut fixture = Fixture::subscribed(ONE);
    fixture.publish(ONE);
    assert_eq!(fixture.kinds(), [ViolationKind::Lost]);
    fixture.history.clients[SUBSCRIBER.0].expiry = Duration::ZERO;
    fixture.tell(Event::Closed(SUBSCRIBER));
    assert_eq!(fixture.kinds(), []);
}

#[test]
fn what_a_group_shares_comes_to_one_of_its_sessions() {
    let mut fixture = Fixture::new();
    fixture.ask("$share/g/t", ONE, 0);
    fixture.tell(Event::Subscribed(SUBSCRIBER, Rc::from("$share/g/t")));
    let (first, second) = (fixture.publish(ONE), fixture.publish(ONE));
    assert_eq!(fixture.kinds(), [ViolationKind::Lost, ViolationKind::Lost]);
    // The publisher is a member, too.
    let (filter, qos) = (Rc::from("$share/g/t"), ONE);
    fixture.tell(Event::Subscribing {
        client: PUBLISHER,
        filter,
        qos,
        identifier: 0,
    });
    fixture.deliver(second, ONE);
    assert_eq!(fixture.kinds(), [ViolationKind::Lost]);
    fixture.deliver(first, ONE);
    let Some((_, Event::Delivered(client, _))) = fixture.history.events.last_mut() else {
        unreachable!("it was the last to happen")
    };
    *client = PUBLISHER;
    assert_eq!(fixture.kinds(), []);
    // It may have been redispatched, and returned after a crash.
    fixture.deliver(second, ONE);
    assert_eq!(fixture.kinds(), []);
}

#[test]
fn a_group_is_served_again_only_if_the_publisher_sent_again() {
    let with = |repeats: bool| {
        let mut fixture = Fixture::new();
        fixture.ask("$share/g/t", TWO, 0);
        let id = fixture.publish(TWO);
        fixture.deliver(id, TWO);
        fixture.tell(Event::Killed);
        if repeats {
            fixture.tell(Event::Sent(id));
        }
        fixture.reconnect(SUBSCRIBER);
        fixture.deliver(id, TWO);
        fixture.kinds()
    };
    assert_eq!(with(true), []);
    assert_eq!(with(false), [ViolationKind::Twice]);
}

#[test]
fn where_groups_are_exact_two_members_must_not_get_the_same() {
    for has_left in [false, true] {
        let mut fixture = Fixture::new();
        fixture.history.are_groups_exact = true;
        fixture.ask("$share/g/t", TWO, 0);
        fixture.tell(Event::Subscribing {
            client: PUBLISHER,
            filter: Rc::from("$share/g/t"),
            qos: TWO,
            identifier: 0,
        });
        if has_left {
            fixture.reconnect(SUBSCRIBER);
        }
        let id = fixture.publish(TWO);
        fixture.tell(Event::Failover);
        fixture.deliver(id, TWO);
        fixture.deliver(id, TWO);
        let Some((_, Event::Delivered(client, _))) = fixture.history.events.last_mut() else {
            unreachable!("it was the last to happen")
        };
        *client = PUBLISHER;
        assert_eq!(fixture.kinds(), [ViolationKind::Twice]);
    }
}

#[test]
fn a_message_of_qos_2_must_not_come_twice_to_a_session() {
    let mut fixture = Fixture::subscribed(TWO);
    let id = fixture.publish(TWO);
    fixture.deliver(id, TWO);
    fixture.tell(Event::Killed);
    fixture.reconnect(SUBSCRIBER);
    assert_eq!(fixture.kinds(), []);
    fixture.deliver(id, TWO);
    assert_eq!(fixture.kinds(), [ViolationKind::Twice]);
}

#[test]
fn a_message_of_qos_1_may_come_again_for_a_reason_only() {
    let mut fixture = Fixture::subscribed(ONE);
    let id = fixture.publish(ONE);
    fixture.deliver(id, ONE);
    fixture.reconnect(SUBSCRIBER);
    fixture.deliver(id, ONE);
    assert_eq!(fixture.kinds(), []);
    fixture.deliver(id, ONE);
    assert_eq!(
        fixture.kinds(),
        [
            ViolationKind::Repeated { times: 1 },
            ViolationKind::TooOften { times: 2 }
        ]
    );
    let mut fixture = Fixture::subscribed(ONE);
    let id = fixture.send(ONE, Kind::Plain);
    fixture.deliver(id, ONE);
    fixture.reconnect(PUBLISHER);
    fixture.tell(Event::Sent(id));
    fixture.tell(Event::Taken(id));
    fixture.deliver(id, ONE);
    assert_eq!(fixture.kinds(), []);
}

#[test]
fn first_arrivals_keep_the_order_of_their_publisher() {
    let mut fixture = Fixture::subscribed(ONE);
    let (first, second) = (fixture.publish(ONE), fixture.publish(ONE));
    fixture.deliver(second, ONE);
    fixture.deliver(first, ONE);
    let after = second;
    assert_eq!(fixture.kinds(), [ViolationKind::Misordered { after }]);
    // Across connections, too.
    let mut fixture = Fixture::subscribed(ONE);
    let (first, second) = (fixture.publish(ONE), fixture.publish(ONE));
    fixture.deliver(second, ONE);
    fixture.reconnect(SUBSCRIBER);
    fixture.deliver(first, ONE);
    assert_eq!(
        fixture.kinds(),
        [ViolationKind::Misordered { after: second }]
    );
}

#[test]
fn the_repetition_of_what_came_before_the_subscription_may_come_late() {
    let with = |qos: Qos, repeats: bool| {
        let mut fixture = Fixture::new();
        let first = fixture.send(qos, Kind::Plain);
        fixture.ask("t", TWO, 0);
        fixture.tell(Event::Subscribed(SUBSCRIBER, Rc::from("t")));
        let second = fixture.publish(qos);
        fixture.deliver(second, qos);
        if repeats {
            fixture.reconnect(PUBLISHER);
            fixture.tell(Event::Sent(first));
            fixture.tell(Event::Taken(first));
        }
        fixture.deliver(first, qos);
        (fixture.kinds(), second)
    };
    for qos in [ONE, TWO] {
        let (kinds, _) = with(qos, true);
        assert_eq!(kinds, []);
        let (kinds, after) = with(qos, false);
        assert_eq!(kinds, [ViolationKind::Misordered { after }]);
    }
}

#[test]
fn a_step_back_on_one_connection_needs_a_publisher_that_came_back() {
    let fixture = |comes_back: bool| {
        let mut fixture = Fixture::subscribed(ONE);
        let (first, second) = (fixture.send(ONE, Kind::Plain), fixture.publish(ONE));
        fixture.deliver(first, ONE);
        fixture.deliver(second, ONE);
        if comes_back {
            fixture.reconnect(PUBLISHER);
        }
        fixture.tell(Event::Sent(first));
        fixture.tell(Event::Taken(first));
        fixture.deliver(first, ONE);
        fixture.kinds()
    };
    assert_eq!(fixture(true), []);
    assert_eq!(fixture(false), [ViolationKind::Repeated { times: 1 }]);
}

#[test]
fn messages_of_other_qos_are_not_ordered_with_these() {
    let mut fixture = Fixture::subscribed(TWO);
    let (first, second) = (fixture.publish(TWO), fixture.publish(ONE));
    fixture.deliver(second, ONE);
    fixture.deliver(first, TWO);
    assert_eq!(fixture.kinds(), []);
}

#[test]
fn a_payload_or_topic_that_nobody_sent_is_damage() {
    let mut fixture = Fixture::subscribed(ONE);
    fixture.deliver_as(|_| {});
    let id = fixture.publish(ONE);
    fixture.deliver(id, ONE);
    fixture.deliver_as(|delivery| {
        delivery.message = Some(id);
        delivery.topic = Rc::from("u");
    });
    fixture.deliver_as(|delivery| delivery.message = Some(MessageId(99)));
    let kinds = fixture.kinds();
    assert_eq!(
        kinds
            .iter()
            .filter(|wrong| **wrong == ViolationKind::Damaged)
            .count(),
        3,
        "{kinds:?}"
    );
}

#[test]
fn qos_and_identifier_are_those_of_a_matching_subscription() {
    let mut fixture = Fixture::new();
    fixture.ask("t", ONE, 5);
    fixture.tell(Event::Subscribed(SUBSCRIBER, Rc::from("t")));
    let id = fixture.publish(TWO);
    let mut with = |qos, identifiers: Vec<u32>| {
        fixture.history.events.truncate(10);
        fixture.deliver_as(|delivery| {
            delivery.message = Some(id);
            delivery.qos = qos;
            delivery.identifiers = identifiers;
        });
        fixture.kinds()
    };
    assert_eq!(with(ONE, vec![5]), []);
    assert_eq!(with(TWO, vec![5]), [ViolationKind::OtherQos(TWO)]);
    assert_eq!(with(ONE, vec![6]), [ViolationKind::OtherIdentifier]);
    assert_eq!(with(ONE, vec![]), [ViolationKind::OtherIdentifier]);
}

#[test]
fn a_broken_rule_of_the_protocol_is_told() {
    let mut fixture = Fixture::new();
    fixture.tell(Event::Fault(SUBSCRIBER, "packet id reused".to_owned()));
    assert_eq!(
        fixture.kinds(),
        [ViolationKind::Rule("packet id reused".to_owned())]
    );
}

#[test]
fn filters_match_level_by_level() {
    use super::books::matches;
    for (filter, topic, expected) in [
        ("t/#", "t", true),
        ("t/#", "t/1/2", true),
        ("t/+", "t/1", true),
        ("t/+", "t/1/2", false),
        ("t/+", "t", false),
        ("+/1", "t/1", true),
        ("t/1", "t/2", false),
        ("t", "t/1", false),
    ] {
        assert_eq!(matches(filter, topic), expected, "{filter} and {topic}");
    }
}

#[test]
fn a_repeated_delivery_is_allowed_only_after_a_failover_and_for_qos_1() {
    let often = vec![
        ViolationKind::Repeated { times: 1 },
        ViolationKind::TooOften { times: 2 },
    ];
    for (fails, qos, kinds) in [
        (true, ONE, vec![]),
        (false, ONE, often),
        (true, TWO, vec![ViolationKind::Twice]),
    ] {
        let mut fixture = Fixture::subscribed(qos);
        let id = fixture.publish(qos);
        if fails {
            fixture.tell(Event::Failover);
        }
        fixture.reconnect(SUBSCRIBER);
        fixture.deliver(id, qos);
        if qos == TWO {
            fixture.reconnect(SUBSCRIBER);
        }
        fixture.deliver(id, qos);
        assert_eq!(fixture.kinds(), kinds, "{fails}, {qos:?}");
    }
}

#[test]
fn what_is_published_again_to_a_node_that_has_ended_must_not_come_twice() {
    let mut fixture = Fixture::subscribed(TWO);
    fixture.history.clients[PUBLISHER.0].node = 1;
    let id = fixture.send(TWO, Kind::Plain);
    fixture.deliver(id, TWO);
    fixture.tell(Event::Failover);
    fixture.reconnect(PUBLISHER);
    fixture.tell(Event::Sent(id));
    fixture.tell(Event::Taken(id));
    assert_eq!(fixture.kinds(), []);
    fixture.deliver(id, TWO);
    assert_eq!(fixture.kinds(), [ViolationKind::Twice]);
}

#[test]
fn delays_are_those_of_messages_that_nothing_was_in_the_way_of() {
    let mut fixture = Fixture::subscribed(ONE);
    let id = fixture.send(ONE, Kind::Plain);
    fixture.now += Duration::from_secs(2);
    fixture.tell(Event::Taken(id));
    fixture.now += Duration::from_secs(1);
    fixture.deliver(id, ONE);
    let found = delays(&fixture.history, |_| true, |_, _| true);
    assert_eq!(found.acknowledged.as_secs(), 2);
    assert_eq!(found.delivered.as_secs(), 3);
    assert_eq!(
        delays(&fixture.history, |_| false, |_, _| false),
        Delays::default()
    );
}

#[test]
fn a_retry_does_not_hide_a_delay() {
    let mut fixture = Fixture::subscribed(ONE);
    let id = fixture.send(ONE, Kind::Plain);
    fixture.tell(Event::Connecting {
        client: PUBLISHER,
        clean: false,
    });
    fixture.now += Duration::from_secs(5);
    fixture.reconnect(PUBLISHER);
    fixture.tell(Event::Sent(id));
    fixture.tell(Event::Taken(id));
    let found = delays(&fixture.history, |_| true, |_, _| true);
    assert_eq!(found.connected.as_secs(), 5);
    assert_eq!(found.acknowledged.as_secs(), 5);
}
