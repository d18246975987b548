//! Time-dependent checks: sessions, retained messages, wills and delayed messages.

use std::time::Duration;

use super::*;

#[test]
fn sessions_that_were_acknowledged_are_present_and_expired_ones_are_not() {
    let after = |pause_s: u64, clean: bool, present: bool| {
        let mut fixture = Fixture::new();
        fixture.tell(Event::Closed(SUBSCRIBER));
        fixture.now += Duration::from_secs(pause_s);
        fixture.tell(Event::Connecting {
            client: SUBSCRIBER,
            clean,
        });
        fixture.tell(Event::Connected {
            client: SUBSCRIBER,
            present,
        });
        fixture.kinds()
    };
    assert_eq!(after(0, false, true), []);
    assert_eq!(after(0, false, false), [ViolationKind::SessionLost]);
    assert_eq!(after(0, true, true), [ViolationKind::SessionUndead]);
    assert_eq!(after(102, false, true), [ViolationKind::SessionUndead]);
    assert_eq!(after(102, false, false), []);
    // Within the tolerance, both results are valid.
    assert_eq!(after(100, false, true), []);
    assert_eq!(after(100, false, false), []);
}

#[test]
fn a_connection_that_was_not_accepted_may_keep_a_session_alive_or_not() {
    let with = |present: bool| {
        let mut fixture = Fixture::new();
        fixture.tell(Event::Closed(SUBSCRIBER));
        fixture.now += Duration::from_secs(98);
        fixture.tell(Event::Connecting {
            client: SUBSCRIBER,
            clean: false,
        });
        fixture.tell(Event::Closed(SUBSCRIBER));
        fixture.now += Duration::from_secs(4);
        fixture.connect(SUBSCRIBER, present);
        fixture.kinds()
    };
    assert_eq!(with(true), []);
    assert_eq!(with(false), []);
}

#[test]
fn an_expiry_that_a_crash_interrupted_counts_from_the_start() {
    let mut fixture = Fixture::new();
    fixture.tell(Event::Killed);
    fixture.tell(Event::Closed(SUBSCRIBER));
    fixture.now += Duration::from_secs(50);
    fixture.tell(Event::Started { shards: 1 });
    fixture.now += Duration::from_mins(1);
    fixture.connect(SUBSCRIBER, true);
    assert_eq!(fixture.kinds(), []);
}

fn look(shown: Option<u32>, clears: bool) -> Vec<ViolationKind> {
    let mut fixture = Fixture::new();
    for _ in 0..2 {
        let id = fixture.send(ONE, Kind::Retained);
        fixture.tell(Event::Taken(id));
    }
    fixture.send(ONE, if clears { Kind::Clear } else { Kind::Retained });
    fixture.tell(Event::Killed);
    fixture.tell(Event::Looking(SUBSCRIBER));
    fixture.ask("t", ONE, 0);
    if let Some(number) = shown {
        fixture.deliver_as(|delivery| {
            delivery.message = Some(MessageId(number));
            delivery.retain = true;
        });
    }
    fixture.tell(Event::Looked(SUBSCRIBER));
    fixture.kinds()
}

#[test]
fn a_look_shows_the_last_retained_value_that_was_acknowledged_or_a_later_one() {
    assert_eq!(look(Some(1), false), []);
    assert_eq!(look(Some(2), false), []);
    assert_eq!(look(None, true), []);
    let (topic, instead_of) = ("t".to_owned(), MessageId(1));
    let lost = ViolationKind::RetainedLost { topic, instead_of };
    // Reported by both the probe check and the delivery check.
    assert_eq!(look(Some(0), false), [lost.clone(), lost.clone()]);
    assert_eq!(look(None, false), [lost]);
}

#[test]
fn wills_come_after_their_delay_unless_they_were_withdrawn() {
    let with = |pause_ms: u64, withdrawn: bool, comes: bool| {
        let mut fixture = Fixture::subscribed(ONE);
        let id = fixture.send(ONE, Kind::Will(Duration::from_secs(1)));
        if withdrawn {
            fixture.tell(Event::Withdrawn(id));
        } else {
            fixture.tell(Event::Taken(id));
        }
        fixture.tell(Event::Closed(PUBLISHER));
        fixture.now += Duration::from_millis(pause_ms);
        if comes {
            fixture.deliver(id, ONE);
        }
        fixture.kinds()
    };
    assert_eq!(with(1000, false, true), []);
    assert_eq!(with(1000, false, false), [ViolationKind::Lost]);
    assert_eq!(with(800, false, true), [ViolationKind::TooEarly]);
    assert_eq!(with(1000, true, true), [ViolationKind::Withdrawn]);
    assert_eq!(with(1000, true, false), []);
}

#[test]
fn what_the_broker_publishes_comes_once_or_with_qos_1_again_after_a_crash() {
    let with = |qos: Qos, kills: bool| {
        let mut fixture = Fixture::subscribed(qos);
        let id = fixture.send(qos, Kind::Delayed(Duration::ZERO));
        fixture.tell(Event::Taken(id));
        fixture.deliver(id, qos);
        if kills {
            fixture.tell(Event::Killed);
        }
        fixture.reconnect(SUBSCRIBER);
        fixture.deliver(id, qos);
        fixture.kinds()
    };
    assert_eq!(with(TWO, false), [ViolationKind::Twice]);
    assert_eq!(with(TWO, true), [ViolationKind::Twice]);
    assert_eq!(with(ONE, true), []);
}

#[test]
fn delayed_messages_come_when_they_are_due() {
    let with = |kind: Kind, pause_ms: Option<u64>| {
        let mut fixture = Fixture::subscribed(ONE);
        let id = fixture.send(ONE, kind);
        fixture.tell(Event::Taken(id));
        if let Some(pause) = pause_ms {
            fixture.now += Duration::from_millis(pause);
            fixture.deliver(id, ONE);
        }
        fixture.kinds()
    };
    let delayed = Kind::Delayed(Duration::from_secs(1));
    assert_eq!(with(delayed, Some(1000)), []);
    assert_eq!(with(delayed, Some(800)), [ViolationKind::TooEarly]);
    assert_eq!(with(delayed, None), [ViolationKind::Lost]);
}

#[test]
fn an_expired_message_comes_only_if_its_delivery_was_begun_in_time() {
    let with = |before_ms: u64, pause_ms: u64, comes: bool| {
        let mut fixture = Fixture::subscribed(ONE);
        fixture.tell(Event::Closed(SUBSCRIBER));
        fixture.now += Duration::from_millis(before_ms);
        let id = fixture.send(ONE, Kind::Expiring(Duration::from_secs(1)));
        fixture.tell(Event::Taken(id));
        fixture.now += Duration::from_millis(pause_ms);
        fixture.connect(SUBSCRIBER, true);
        if comes {
            fixture.deliver(id, ONE);
        }
        fixture.kinds()
    };
    assert_eq!(with(500, 1000, true), []);
    assert_eq!(with(500, 5000, true), [ViolationKind::TooLate]);
    assert_eq!(with(500, 5000, false), []);
    // It may have been in flight when the connection ended.
    assert_eq!(with(0, 5000, true), []);
}

/// A power loss that may roll back the last second.
fn power_lost(fixture: &mut Fixture) {
    fixture.tell(Event::Closed(SUBSCRIBER));
    fixture.tell(Event::Killed);
    let since = fixture.now.saturating_sub(Duration::from_secs(1));
    fixture.tell(Event::Forgotten { since });
}

#[test]
fn what_was_answered_shortly_before_the_power_failed_may_be_gone() {
    let with = |pause_s: u64| {
        let mut fixture = Fixture::subscribed(ONE);
        fixture.publish(ONE);
        fixture.now += Duration::from_secs(pause_s);
        power_lost(&mut fixture);
        fixture.connect(SUBSCRIBER, pause_s > 0);
        fixture.kinds()
    };
    assert_eq!(with(0), []);
    assert_eq!(with(2), [ViolationKind::Lost]);
}

#[test]
fn subscriptions_and_sessions_are_promised_once_they_are_old_enough() {
    let mut fixture = Fixture::new();
    fixture.now += Duration::from_secs(2);
    fixture.ask("t", ONE, 0);
    fixture.tell(Event::Subscribed(SUBSCRIBER, Rc::from("t")));
    power_lost(&mut fixture);
    // The session survived without the subscription.
    fixture.connect(SUBSCRIBER, true);
    fixture.publish(ONE);
    assert_eq!(fixture.kinds(), []);
    fixture.tell(Event::Closed(SUBSCRIBER));
    fixture.connect(SUBSCRIBER, false);
    assert_eq!(fixture.kinds(), [ViolationKind::SessionLost]);
}

#[test]
fn a_broker_that_forgot_may_repeat_itself_and_may_not_lose_what_is_retained() {
    let mut fixture = Fixture::subscribed(TWO);
    let id = fixture.publish(TWO);
    fixture.deliver(id, TWO);
    power_lost(&mut fixture);
    fixture.connect(SUBSCRIBER, true);
    fixture.deliver(id, TWO);
    assert_eq!(fixture.kinds(), []);
    let with = |pause_s: u64| {
        let mut fixture = Fixture::new();
        let id = fixture.send(ONE, Kind::Retained);
        fixture.tell(Event::Taken(id));
        fixture.now += Duration::from_secs(pause_s);
        power_lost(&mut fixture);
        fixture.tell(Event::Looking(SUBSCRIBER));
        fixture.tell(Event::Looked(SUBSCRIBER));
        fixture.kinds().len()
    };
    assert_eq!((with(0), with(2)), (0, 1));
}
