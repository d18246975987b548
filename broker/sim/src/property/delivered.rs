//! A message that is sent after SUBACK arrived anywhere reaches a subscriber that stays connected,
//! also with QoS 0.
//!
//! Source: \[v5 3.8.4-1\], \[v5 4.3.1-1\] and invariant 3 of ARCHITECTURE.md: no publish
//! sent after SUBACK is routed without the subscription.

use shard_engine::Counters;

use super::acknowledged::{expected, required_qos};
use crate::history::{History, SessionId};
use crate::plan::Plan;
use crate::violation::{Checked, ensure};

/// Checks the property. What the settings allow to be dropped must be counted.
pub(super) fn check(history: &History, plan: &Plan, counters: &Counters) -> Checked {
    let mut missed = Vec::new();
    for (number, session) in history.sessions.iter().enumerate() {
        let connected = history.connections.iter().find(|connection| {
            connection.session == Some(SessionId(number)) && connection.ended.is_none()
        });
        let Some((connected, _)) = connected.and_then(|connection| connection.connected) else {
            continue;
        };
        for id in expected(session) {
            let message = history.message(id);
            let is_later = message.first_sent().is_some_and(|sent| sent > connected);
            if let Some(qos) = required_qos(history, session, id).filter(|_| is_later)
                && !session.arrived.contains_key(&id)
            {
                ensure(plan.may_drop(qos), "delivered", || {
                    format!("{:?} misses {id:?}: {message:?}", session.client)
                })?;
                missed.push((session.client, id, message.topic.clone()));
            }
        }
    }
    let dropped = super::dropped_full(counters) + counters.delivery_dropped_qos0_msg;
    ensure(missed.len() as u64 <= dropped, "delivered", || {
        format!("{dropped} dropped, but missing {missed:?}")
    })
}
