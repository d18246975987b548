//! A new subscriber gets the latest retained message of each topic, no existing subscriber ends
//! with an older one, and none gets a live value that is older than a retained one that it has.
//!
//! Concurrent messages from different publishers are unordered, so any of them may win.
//!
//! Source: \[v5 3.3.1-5\] to \[v5 3.3.1-9\], \[v311 3.3.1-5\] to \[v311 3.3.1-11\], and
//! invariant 4 of ARCHITECTURE.md: store, then route.

use std::collections::{BTreeMap, BTreeSet};

use wire_message::Qos;

use crate::history::{Delivery, History, PublishId, Published, Session};
use crate::links::LinkId;
use crate::violation::{Checked, ensure};

/// Checks the deliveries of a subscriber that began after all others had stopped publishing.
pub(crate) fn check(history: &History, probe: &Session) -> Checked {
    let is_subscribed = probe.subscriptions.iter().any(|it| it.granted.is_some());
    ensure(is_subscribed, "liveness", || {
        format!("{} gets no SUBACK", probe.client_id)
    })?;
    let is_wanted = |topic: &&str| probe.subscriptions.iter().any(|it| it.matches(topic));
    let topics: BTreeSet<&str> = history
        .published
        .iter()
        .filter(|message| message.retain)
        .map(|message| message.topic.as_str())
        .filter(is_wanted)
        .collect();
    let mut found = BTreeMap::<&str, Vec<Option<PublishId>>>::new();
    for delivery in probe.deliveries.iter().filter(|delivery| delivery.retain) {
        found
            .entry(&delivery.topic)
            .or_default()
            .push(delivery.message);
    }
    for topic in topics {
        let last = candidates(history, topic);
        let retained = found.remove(topic).unwrap_or_default();
        ensure(retained.len() <= 1, "retained", || {
            format!("{retained:?} on {topic}")
        })?;
        let value = retained.first().copied().flatten();
        ensure(last.contains(&value), "retained", || {
            format!("{topic}: a new subscriber gets {value:?}, and not one of {last:?}")
        })?;
        // Shared subscriptions get no retained messages, and no order.
        for session in history.sessions.iter().filter(|it| !it.is_member()) {
            check_live(history, session, topic)?;
            check_after_retained(history, session, topic)?;
        }
    }
    ensure(found.is_empty(), "retained", || {
        format!("{found:?} was never retained")
    })
}

/// Checks that a session's final value is not older than one that it received earlier.
///
/// There is no order across QoS levels or publishers, except that a retained copy must not follow
/// its replacement. Duplicates may be late. A closed connection may have lost the newest value, so
/// only open ones are checked.
fn check_live(history: &History, session: &Session, topic: &str) -> Checked {
    let seen: Vec<(PublishId, Qos, bool)> = session
        .deliveries
        .iter()
        .filter(|delivery| delivery.topic == topic && !delivery.dup)
        .filter_map(|delivery| {
            delivery
                .message
                .map(|id| (id, delivery.qos, delivery.retain))
        })
        .filter(|(id, ..)| history.message(*id).retain)
        .collect();
    let is_open = |link: LinkId| history.connections[link.0].ended.is_none();
    let mut all = session.deliveries.iter().rev();
    let last = all.find(|delivery| delivery.topic == topic);
    if session.ended.is_some() || !last.is_some_and(|last| is_open(last.link)) {
        return Ok(());
    }
    let Some(((last, qos, is_replayed), before)) = seen.split_last() else {
        return Ok(());
    };
    // With Retain As Published, live messages have the flag too.
    let is_distinguishable = !session
        .subscriptions
        .iter()
        .any(|one| one.retain_as_published);
    let last = history.message(*last);
    let newer = before.iter().find(|(newer, other, _)| {
        let newer = history.message(*newer);
        let is_ordered = (*is_replayed && is_distinguishable) || newer.publisher == last.publisher;
        other == qos && is_ordered && supersedes(newer, last)
    });
    ensure(newer.is_none(), "retained", || {
        format!(
            "{:?} saw {last:?} on {topic} after {newer:?}",
            session.client
        )
    })
}

/// Checks that no value first arrives after a retained copy of its replacement.
///
/// There is no order across QoS levels. A crash can lose the replacement, and undo the drop of the older value.
fn check_after_retained(history: &History, session: &Session, topic: &str) -> Checked {
    // With Retain As Published, the flag may be that of a live message, which is ordered only within its publisher.
    let mut subscriptions = session.subscriptions.iter();
    let is_distinguishable = !subscriptions.any(|one| one.retain_as_published);
    let (mut seen, mut copies) = (BTreeSet::new(), Vec::<(&Delivery, &Published)>::new());
    for delivery in session.deliveries.iter().filter(|it| it.topic == topic) {
        let Some(id) = delivery.message.filter(|id| history.message(*id).retain) else {
            continue;
        };
        let message = history.message(id);
        let newer = copies.iter().find(|(copy, newer)| {
            copy.qos == delivery.qos
                && (is_distinguishable || newer.publisher == message.publisher)
                && supersedes(newer, message)
                && !history.has_crashed(copy, delivery)
        });
        ensure(!seen.insert(id) || newer.is_none(), "retained", || {
            format!("{:?} got {delivery:?} after {newer:?}", session.client)
        })?;
        if delivery.retain {
            copies.push((delivery, message));
        }
    }
    Ok(())
}

/// The messages that may be the last one retained on a topic; `None` stands for none at all.
fn candidates(history: &History, topic: &str) -> BTreeSet<Option<PublishId>> {
    let all: Vec<(PublishId, &Published)> = history
        .messages()
        .filter(|(_, message)| message.retain && message.topic == topic)
        .collect();
    let mut last: BTreeSet<Option<PublishId>> = all
        .iter()
        .filter(|(_, message)| !all.iter().any(|(_, newer)| supersedes(newer, message)))
        .flat_map(|(id, message)| {
            let has_value = message.payload_bytes > 0;
            let may_vanish = message.expiry_s.is_some() || !has_value;
            [has_value.then_some(Some(*id)), may_vanish.then_some(None)]
        })
        .flatten()
        .collect();
    if !all.iter().any(|(_, message)| message.is_certain()) {
        last.insert(None);
    }
    last
}

/// Whether the engines must have taken `newer` after `older`.
fn supersedes(newer: &Published, older: &Published) -> bool {
    let (Some(sent), Some(before)) = (newer.first_sent(), older.transmissions.last()) else {
        return false;
    };
    // The arrival time of a resent message is unknown.
    let is_same_stream =
        newer.publisher == older.publisher && sent > before.sent && older.transmissions.len() == 1;
    let is_after = older
        .acknowledged
        .is_some_and(|acknowledged| sent > acknowledged && before.sent < acknowledged);
    newer.is_certain() && (is_same_stream || is_after)
}
