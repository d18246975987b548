//! QoS 2 messages are never duplicated, despite faults; others only where MQTT allows it.
//!
//! In a cluster, a stored session may get any message below QoS 2 again. The readers of streams and queues have properties of their own.
//!
//! Source: \[v5 4.3.3-7\] to \[v5 4.3.3-12\], \[v311 4.3.3-2\], \[v5 4.4.0-1\] (resent only after
//! reconnecting), \[v5 3.3.1-1\] (with DUP), \[v5 3.3.1-3\], \[v5 4.3.1-1\].

use std::collections::BTreeMap;

use wire_message::Qos;

use super::Excuses;
use crate::history::{ClientNumber, Delivery, History, PublishId, Session};
use crate::links::LinkId;
use crate::violation::{Checked, ensure};

/// The scope of duplicate detection: client, session and process. After a restart, an
/// unacknowledged message is new to a new session. Below QoS 2 a delivery may be sent before it is
/// durable, so each process counts separately.
type Receiver = (ClientNumber, Option<usize>, Option<u32>);

/// Checks the property for each client.
pub(super) fn check(history: &History, excuses: Excuses) -> Checked {
    let mut per_receiver = BTreeMap::<(Receiver, PublishId), usize>::new();
    let mut per_connection = BTreeMap::<(LinkId, PublishId, Option<Qos>), usize>::new();
    let has_restarted = excuses.is_cluster || !history.restarts.is_empty();
    // A restart loses track of which member had an unacknowledged message.
    let mut repeats = BTreeMap::<(ClientNumber, PublishId), usize>::new();
    let sessions = history.sessions.iter().enumerate();
    for (number, session) in sessions.filter(|(_, it)| !it.reads_stream) {
        // A group's only member gets its unacknowledged messages again as new ones.
        let is_shared = session.is_member();
        for delivery in session
            .deliveries
            .iter()
            .filter(|delivery| !delivery.retain)
        {
            let Some(id) = delivery.message else { continue };
            // A node that stores a message again, for a new leader, cannot know what the former one has delivered.
            // It also picks the member of a group again.
            let may_be_shared = is_shared && matches(session, delivery, true);
            if excuses.is_cluster
                && (session.is_stored || may_be_shared)
                && delivery.qos != Qos::ExactlyOnce
            {
                continue;
            }
            let sent = history.message(id).first_sent();
            let restart_count = sent.map_or(0, |sent| history.restarts_since(Some(sent)));
            if is_shared {
                repeats.insert((session.client, id), restart_count);
            }
            if !may_be_redelivered(delivery, is_shared) {
                let is_once = delivery.qos == Qos::ExactlyOnce;
                let process = (!is_once).then(|| history.process_of(delivery.link));
                let receiver = (session.client, has_restarted.then_some(number), process);
                *per_receiver.entry((receiver, id)).or_default() += 1;
            }
            // A resuming member may also get its own redispatched messages.
            if !(is_shared && (delivery.dup || restart_count > 0)) {
                // A plain and a shared subscription each cause a delivery. Where they overlap, their QoS differs.
                let qos =
                    (may_be_shared && matches(session, delivery, false)).then_some(delivery.qos);
                *per_connection.entry((delivery.link, id, qos)).or_default() += 1;
            }
        }
    }
    for (((client, ..), id), count) in per_receiver {
        let repeats = repeats.get(&(client, id)).copied().unwrap_or(0);
        let copies = history.copies(id) + repeats;
        ensure(count <= copies, "duplicates", || {
            let qos = history.message(id).qos;
            format!("{client:?} got {id} with {qos:?} {count} times, which was sent {copies} times")
        })?;
    }
    for ((link, id, _), count) in per_connection {
        let copies = history.copies(id);
        ensure(count <= copies, "duplicates", || {
            format!("{link:?} carried {id:?} {count} times, which was sent {copies} times")
        })?;
    }
    Ok(())
}

/// Whether one of a session's shared, or of its plain subscriptions matches.
fn matches(session: &Session, delivery: &Delivery, is_shared: bool) -> bool {
    let mut all = session.subscriptions.iter();
    all.any(|it| it.group.is_some() == is_shared && it.matches(&delivery.topic))
}

/// Whether a delivery may be a duplicate that is visible to the application.
const fn may_be_redelivered(delivery: &Delivery, is_shared: bool) -> bool {
    matches!(delivery.qos, Qos::AtLeastOnce) && (delivery.dup || is_shared)
}
