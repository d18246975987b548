//! An acknowledged message reaches every surviving session, across any number of reconnects.
//!
//! Source: \[v5 4.3.2-4\], \[v5 4.3.3-8\], \[v5 4.4.0-1\], \[v5 4.5.0-1\], \[v311 4.3.2-2\],
//! \[v311 4.3.3-2\], \[v311 4.4.0-1\], and what an acknowledgement promises.

use std::collections::{BTreeMap, BTreeSet};

use wire_message::Qos;

use crate::history::{ClientNumber, History, PublishId, Published, Session};
use crate::plan::Plan;
use crate::violation::{Violation, ensure};

/// Checks that messages are missing only in a run with small queues, and that each is then reported as dropped for its client.
///
/// Returns the number of required deliveries, and of those that are missing.
pub(super) fn check(history: &History, plan: &Plan) -> Result<(u64, u64), Violation> {
    let (mut missed, mut required) = (BTreeMap::<ClientNumber, Vec<_>>::new(), 0);
    for session in history
        .sessions
        .iter()
        .filter(|session| session.ended.is_none())
    {
        let arrived: BTreeSet<PublishId> = session
            .deliveries
            .iter()
            .filter_map(|delivery| delivery.message)
            .collect();
        for (number, message) in history.published.iter().enumerate() {
            let id = PublishId(number);
            if required_qos(session, message).is_some_and(|qos| qos > Qos::AtMostOnce) {
                required += 1;
                if !arrived.contains(&id) {
                    let topic = message.topic.clone();
                    missed.entry(session.client).or_default().push((id, topic));
                }
            }
        }
    }
    ensure(
        missed.is_empty() || plan.has_small_queues(),
        "acknowledged",
        || format!("missing {missed:?}"),
    )?;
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

/// The quality of service at which the session must get the message, if it must.
pub(super) fn required_qos(session: &Session, message: &Published) -> Option<Qos> {
    let sent = message.first_sent()?;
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
    let applying = || matching().filter(|subscription| subscription.applies(sent));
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
