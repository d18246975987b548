//! Messages of one publisher on one topic and QoS arrive in the order in which they were sent.
//!
//! Only first deliveries are ordered. Shared subscriptions and retained messages are excluded.
//! In a cluster, that holds within one connection of the publisher. There, what is acknowledged also reaches a stored subscription in its
//! publisher's order across topics and connections, but QoS 2 may overtake QoS 1.
//!
//! No clock is an exception. The clause for a clock that jumps is separate only because it has a known fault.
//!
//! Source: \[v5 4.6.0-5\], \[v5 4.6.0-6\], \[v311 4.6.0-5\], \[v311 4.6.0-6\].

use std::collections::{BTreeMap, BTreeSet};

use wire_message::Qos;

use super::Excuses;
use super::access::may_withhold;
use crate::history::{ClientNumber, Delivery, History, PublishId, Published, Right, Session};
use crate::links::LinkId;
use crate::violation::{Checked, ensure};

type Stream<'a> = (ClientNumber, Option<LinkId>, &'a str, Qos, Qos);

/// Checks the property for every session, except as [`check_across_clock_jumps`] does.
pub(crate) fn check(history: &History, excuses: Excuses) -> Checked {
    check_pairs(history, excuses, false)
}

/// Checks the messages for a cluster's clean sessions that were under way when a wall clock jumped.
pub(crate) fn check_across_clock_jumps(history: &History, excuses: Excuses) -> Checked {
    check_pairs(history, excuses, true)
}

fn check_pairs(history: &History, excuses: Excuses, across_jumps: bool) -> Checked {
    let sessions = history.sessions.iter();
    for session in sessions.filter(|it| !it.is_member() && !it.reads_stream) {
        if excuses.is_cluster && session.is_stored && !across_jumps {
            check_across_topics(history, session)?;
        }
        let mut last = BTreeMap::<Stream<'_>, (PublishId, &Delivery)>::new();
        let mut seen = BTreeSet::new();
        let drops = history.drops.get(&session.client).copied().unwrap_or(0);
        let is_drop_confirmed = drops + history.drops_unattributed > 0;
        for delivery in session
            .deliveries
            .iter()
            .filter(|delivery| !delivery.retain)
        {
            let Some(id) = delivery.message else { continue };
            let message = history.message(id);
            if message.is_will() || message.delay_s.is_some() || !seen.insert(id) {
                continue;
            }
            let stream = (
                message.publisher,
                excuses.is_cluster.then(|| message.transmissions[0].link),
                message.topic.as_str(),
                message.qos,
                delivery.qos,
            );
            let before = last.insert(stream, (id, delivery));
            let under_way = message.since..=delivery.at;
            let has_jumped = history.clock_jumps.iter().any(|it| under_way.contains(it));
            if across_jumps != (has_jumped && !session.is_stored) {
                continue;
            }
            // The first transmission of a resent message may have matched no subscription. A node also resends, to a new leader.
            let mut subscriptions = session.subscriptions.iter();
            let is_early = !subscriptions.any(|it| it.expected.contains(&id));
            let is_repeated = message.copies() > 1
                || excuses.is_cluster && session.is_stored && is_early
                || may_follow_denial(history, session, id)
                || excuses.was_disk_full && may_follow_refusal(history, message);
            // A crash can undo a drop from this queue.
            let is_restored = excuses.has_small_queues
                && is_drop_confirmed
                && before.is_some_and(|(_, before)| history.has_crashed(before, delivery));
            let before = before.map(|(id, _)| id);
            ensure(
                is_repeated || is_restored || before.is_none_or(|before| before < id),
                "ordered",
                || {
                    format!(
                        "{:?} got {before:?} before {id:?} of {stream:?}",
                        session.client
                    )
                },
            )?;
        }
    }
    Ok(())
}

fn check_across_topics(history: &History, session: &Session) -> Checked {
    for subscription in &session.subscriptions {
        let ends = [subscription.replaced, subscription.unsubscribed];
        let mut latest = BTreeMap::new();
        for id in &subscription.expected {
            let message = history.message(*id);
            let arrived = session.arrived.get(id).copied();
            let Some(arrived) = arrived.filter(|it| ends.iter().flatten().all(|end| it < end))
            else {
                continue;
            };
            if message.acknowledged.is_none()
                || message.delay_s.is_some()
                || may_follow_denial(history, session, *id)
            {
                continue;
            }
            let previous_qos2 = latest.get(&(message.publisher, Qos::ExactlyOnce)).copied();
            let previous = latest.insert((message.publisher, message.qos), (arrived, *id));
            if let Some((before, earlier)) = previous.max(previous_qos2) {
                ensure(before < arrived, "ordered", || {
                    format!("{} got {id} before {earlier}", session.client_id)
                })?;
            }
        }
    }
    Ok(())
}

/// Whether a message may have been resent because its refusal was lost with a connection. The broker then takes it as new.
fn may_follow_refusal(history: &History, message: &Published) -> bool {
    let refusable = message
        .session
        .and_then(|session| history.last_refusable.get(&session.0));
    message.transmissions.len() > 1 && refusable.copied() >= message.first_sent()
}

/// Whether the ACL may have refused or withheld a first copy of a message, which was then sent or stored again.
fn may_follow_denial(history: &History, session: &Session, id: PublishId) -> bool {
    let (message, arrived) = (history.message(id), session.arrived[&id]);
    let may_be_refused = || {
        let right = Right::Publish(message.publisher, message.topic.clone());
        !(history.acl).certainly_allows(&right, message.transmissions[0].sent, arrived)
    };
    history.acl.version() > 1
        && (message.transmissions.len() > 1 && may_be_refused()
            || may_withhold(history, session, message, arrived))
}
