//! Messages of one publisher on one topic and QoS arrive in the order in which they were sent.
//!
//! Only first deliveries are ordered. Shared subscriptions and retained messages are excluded.
//!
//! Source: \[v5 4.6.0-5\], \[v5 4.6.0-6\], \[v311 4.6.0-5\], \[v311 4.6.0-6\].

use std::collections::{BTreeMap, BTreeSet};

use wire_message::Qos;

use crate::history::{ClientNumber, Delivery, History, PublishId, Published};
use crate::plan::Plan;
use crate::violation::{Checked, ensure};

type Stream<'a> = (ClientNumber, &'a str, Qos, Qos);

/// Checks the property for every session. `was_full` is whether the disk has ever been full.
pub(super) fn check(history: &History, plan: &Plan, was_full: bool) -> Checked {
    for session in &history.sessions {
        let is_shared = session.subscriptions.iter().any(|one| one.group.is_some());
        let mut last = BTreeMap::<Stream<'_>, (PublishId, &Delivery)>::new();
        let mut seen = BTreeSet::new();
        let drops = history.drops.get(&session.client).copied().unwrap_or(0);
        let is_drop_confirmed = drops + history.drops_unattributed > 0;
        for delivery in session
            .deliveries
            .iter()
            .filter(|delivery| !delivery.retain && !is_shared)
        {
            let Some(id) = delivery.message else { continue };
            let message = history.message(id);
            if message.is_will() || message.delay_s.is_some() || !seen.insert(id) {
                continue;
            }
            let stream = (
                message.publisher,
                message.topic.as_str(),
                message.qos,
                delivery.qos,
            );
            let before = last.insert(stream, (id, delivery));
            // The first transmission of a resent message may have matched no subscription.
            let is_repeated =
                message.copies() > 1 || was_full && may_follow_refusal(history, message);
            // A crash can undo a drop from this queue.
            let is_restored = plan.has_small_queues()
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

/// Whether a message may have been resent because its refusal was lost with a connection. The broker then takes it as new.
fn may_follow_refusal(history: &History, message: &Published) -> bool {
    let refusable = message
        .session
        .and_then(|session| history.last_refusable.get(&session.0));
    message.transmissions.len() > 1 && refusable.copied() >= message.first_sent()
}
