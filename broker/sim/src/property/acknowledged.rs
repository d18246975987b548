//! An acknowledged message, and a will that is due, reaches every surviving session, across any number of reconnects.
//!
//! Source: \[v5 4.3.2-4\], \[v5 4.3.3-8\], \[v5 4.4.0-1\], \[v5 4.5.0-1\], \[v311 4.3.2-2\],
//! \[v311 4.3.3-2\], \[v311 4.4.0-1\], and what an acknowledgement promises.

use std::collections::{BTreeMap, BTreeSet};

use wire_message::Qos;

use super::Excuses;
use crate::history::{History, PublishId, Session};
use crate::violation::{Checked, Violation, ensure};

/// Checks that messages are missing only in a run with small queues, and that each is then reported as dropped for its client.
///
/// Returns the number of required deliveries, and of those that are missing.
pub(super) fn check(history: &History, excuses: Excuses) -> Result<(u64, u64), Violation> {
    let (mut missed, mut required) = (BTreeMap::<_, Vec<_>>::new(), 0);
    for session in history.sessions.iter().filter(|it| it.ended.is_none()) {
        if !excuses.has_small_queues {
            check_received(history, session)?;
        }
        let is_required =
            |id: &PublishId| required_qos(history, session, *id) > Some(Qos::AtMostOnce);
        required += expected(session).into_iter().filter(is_required).count() as u64;
        let missed = missed.entry(session.client).or_default();
        missed.extend(missing(history, session));
    }
    let (drops, unattributed) = (&history.drops, history.drops_unattributed);
    let unexplained = missed.iter().map(|(client, missed)| {
        let dropped = drops.get(client).copied().unwrap_or(0);
        (missed.len() as u64).saturating_sub(dropped)
    });
    ensure(
        unexplained.sum::<u64>() <= unattributed,
        "acknowledged",
        || format!("missing {missed:?}; dropped {drops:?} and {unattributed} unattributed"),
    )?;
    Ok((required, missed.values().map(|it| it.len() as u64).sum()))
}

/// Checks that a session has all that it must get.
pub(crate) fn check_received(history: &History, session: &Session) -> Checked {
    let missing = missing(history, session);
    let Some(first) = missing.first() else {
        return Ok(());
    };
    let message = history.message(*first);
    let property = match (message.will, message.delay_s) {
        (Some(_), _) => "wills",
        (None, Some(_)) => "delayed",
        (None, None) => "acknowledged",
    };
    let (id, count, topic) = (&session.client_id, missing.len(), &message.topic);
    let text = format!("{id} misses {count} messages, first {first} on {topic}");
    Err(Violation::new(property, text))
}

/// The messages that a session must still get with QoS 1 or 2.
pub(crate) fn missing(history: &History, session: &Session) -> BTreeSet<PublishId> {
    let all = session.subscriptions.iter().flat_map(|it| &it.expected);
    all.filter(|id| !session.arrived.contains_key(id))
        .filter(|id| required_qos(history, session, **id) > Some(Qos::AtMostOnce))
        .copied()
        .collect()
}

/// The messages that any subscription of a session has expected.
pub(super) fn expected(session: &Session) -> BTreeSet<PublishId> {
    let all = session.subscriptions.iter().flat_map(|it| &it.expected);
    all.copied().collect()
}

/// The quality of service at which the session must get the message, if it must.
pub(super) fn required_qos(history: &History, session: &Session, id: PublishId) -> Option<Qos> {
    let message = history.message(id);
    let may_expire = message.expiry_s.is_some() || message.payload_bytes == 0;
    if !message.is_certain() || may_expire {
        return None;
    }
    let own = message.publisher == session.client;
    let matching = || {
        let plain = session
            .subscriptions
            .iter()
            .filter(|subscription| subscription.group.is_none());
        plain.filter(|subscription| subscription.matches(&message.topic))
    };
    let applying =
        || matching().filter(|it| it.unsubscribe_sent.is_none() && it.expected.contains(&id));
    let one = applying().find(|subscription| {
        // No subscription that replaced it may exclude the message.
        let mut same = matching().filter(|other| other.filter == subscription.filter);
        !own || !same.any(|other| other.no_local)
    })?;
    let same = matching().filter(|other| other.filter == one.filter);
    // Use the lowest QoS of all subscriptions to this filter.
    let granted = same.map(|subscription| subscription.qos).min()?;
    Some(granted.min(message.qos))
}
