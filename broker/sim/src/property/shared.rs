//! Until a member acknowledges a message, it belongs to the group; and the group gets it once.
//!
//! Source: \[v5 4.8.2-3\] to \[v5 4.8.2-6\], and guide/mqtt-behaviour.md. What is owed follows from what the clients have sent
//! and seen. The broker's counters excuse nothing, but they must show the losses that are excused.
//!
//! | A message may be missing if | because |
//! | --- | --- |
//! | the group may have been without a member since it was sent | the group ends with its last member |
//! | a member with QoS 0 could have got it | that is never repeated |
//! | a member that is not stored could have had it before a crash | such a session is only in memory |
//! | it has QoS 2, and was in the window of a QoS 2 member that has left | MQTT forbids moving it |
//! | the run has small queues | they overflow |

use shard_engine::{Counters, Discard};
use wire_message::{Instant, Qos};

use crate::context::SimContext;
use crate::history::{
    Delivery, History, PublishId, Published, Seq, Session, SessionId, Subscription,
};
use crate::links::LinkId;
use crate::violation::{Checked, Violation, ensure};

/// A session that has asked to join a group.
struct Member<'a> {
    session: &'a Session,
    subscriptions: Vec<&'a Subscription>,
    is_stored: bool,
    /// When the broker had certainly ended the session.
    over_at: Option<Instant>,
}

impl Member<'_> {
    fn may_have_got(&self, sent_at: Instant) -> bool {
        self.over_at.is_none_or(|over| over >= sent_at)
    }

    fn has_qos(&self, qos: Qos) -> bool {
        self.subscriptions.iter().any(|it| it.qos == qos)
    }

    const fn remains(&self) -> bool {
        self.session.ended.is_none() && !self.session.is_abandoned
    }
}

/// Checks the property for both groups that the clients use. Returns the number of messages that they had to get.
pub(crate) fn check(context: &SimContext, counters: &Counters) -> Result<u64, Violation> {
    let (history, mut required) = (&context.history, 0);
    for group in ["even", "odd"] {
        let (members, mut missing) = (members_of(group, context), Vec::new());
        let since = unbroken_since(&members);
        let published = history.published.iter().enumerate();
        for (number, message) in published.filter(|(_, it)| it.topic.starts_with("work/")) {
            let id = PublishId(number);
            let all = members.iter().flat_map(|it| &it.session.deliveries);
            let deliveries: Vec<_> = all.filter(|it| it.message == Some(id)).collect();
            check_repeats(history, id, &deliveries, &members)?;
            if is_owed(history, message, since, &members) {
                required += 1;
                let is_settled = |it: &&Delivery| it.is_acknowledged || it.qos != Qos::AtLeastOnce;
                missing.extend((!deliveries.iter().any(is_settled)).then_some(id));
            }
        }
        check_missing(context, counters, &missing, &members)
            .map_err(|it| Violation::new("shared", format!("group {group} {}", it.text)))?;
    }
    Ok(required)
}

fn members_of<'a>(group: &str, context: &'a SimContext) -> Vec<Member<'a>> {
    let history = &context.history;
    let member = |(number, session): (usize, &'a Session)| {
        let own = session.subscriptions.iter();
        let subscriptions: Vec<_> = own
            .filter(|it| it.group.as_deref() == Some(group))
            .collect();
        subscriptions.first()?;
        let connections = history.connections.iter().enumerate();
        let mut own = connections
            .clone()
            .filter(|(_, it)| it.session == Some(SessionId(number)));
        let first = own.next()?;
        let (link, last) = own.next_back().unwrap_or(first);
        let mut later = connections
            .skip(link + 1)
            .filter(|(_, it)| it.client == last.client);
        let over_at = if last.ends_session {
            context.links[LinkId(link)].detached_at
        } else {
            later.find_map(|(_, it)| it.connected).map(|(_, at)| at)
        };
        Some(Member {
            session,
            subscriptions,
            is_stored: !first.1.ends_session,
            over_at,
        })
    };
    history
        .sessions
        .iter()
        .enumerate()
        .filter_map(member)
        .collect()
}

/// Since when the group has certainly had a member at every moment, if one of them is still there to take its messages.
fn unbroken_since(members: &[Member<'_>]) -> Option<Seq> {
    let (mut since, mut spans) = (None::<Seq>, Vec::new());
    for member in members {
        for subscription in &member.subscriptions {
            let Some(granted) = subscription.granted else {
                continue;
            };
            let alive_until = member.session.alive_until;
            match subscription.unsubscribe_sent {
                None if member.remains() => {
                    since = Some(since.map_or(granted, |it| it.min(granted)));
                }
                end => spans.push(granted..end.map_or(alive_until, |it| it.min(alive_until))),
            }
        }
    }
    let mut since = since?;
    while let Some(span) = spans.iter().find(|it| it.start < since && since < it.end) {
        since = span.start;
    }
    Some(since)
}

fn is_owed(
    history: &History,
    message: &Published,
    since: Option<Seq>,
    members: &[Member<'_>],
) -> bool {
    let Some(first) = message.transmissions.first() else {
        return false;
    };
    let crash = history
        .restarts
        .iter()
        .rfind(|it| it.is_crash && it.seq > first.sent);
    let may_lose = |member: &Member<'_>| {
        let has_crashed =
            crash.is_some_and(|it| !member.is_stored && member.session.begun < it.seq);
        member.may_have_got(first.at) && (member.has_qos(Qos::AtMostOnce) || has_crashed)
    };
    message.qos != Qos::AtMostOnce
        && message.is_certain()
        && message.expiry_s.is_none()
        && message.payload_bytes > 0
        && since.is_some_and(|since| since < first.sent)
        && !members.iter().any(may_lose)
}

/// Checks that each missing message fits into the window of a QoS 2 member that has left, or into the overflow of small queues.
fn check_missing(
    context: &SimContext,
    counters: &Counters,
    missing: &[PublishId],
    members: &[Member<'_>],
) -> Checked {
    let window = context.plan.settings.mqtt.connect.inflight_max;
    let has_left = |it: &Member<'_>| {
        !it.remains()
            || it
                .subscriptions
                .iter()
                .any(|it| it.unsubscribe_sent.is_some())
    };
    let left = members
        .iter()
        .filter(|it| it.has_qos(Qos::ExactlyOnce) && has_left(it));
    let mut windows: Vec<_> = left.map(|it| (it, window)).collect();
    // The session that ends first can explain the fewest messages.
    windows.sort_by_key(|(it, _)| (it.over_at.is_none(), it.over_at));
    let (mut unexplained, mut lost) = (Vec::new(), 0);
    for id in missing {
        let message = context.history.message(*id);
        let has_room = |(it, room): &&mut (&Member<'_>, u16)| {
            *room > 0 && it.may_have_got(message.transmissions[0].at)
        };
        match windows.iter_mut().find(has_room) {
            Some((_, room)) if message.qos == Qos::ExactlyOnce => {
                (*room, lost) = (*room - 1, lost + 1);
            }
            _ => unexplained.push(id),
        }
    }
    let overflowed = if context.plan.has_small_queues() {
        super::dropped_full(counters)
    } else {
        0
    };
    ensure(unexplained.len() as u64 <= overflowed, "shared", || {
        format!("did not get {unexplained:?}")
    })?;
    let kept = windows
        .iter()
        .filter(|(it, _)| it.is_stored && it.session.is_abandoned);
    let counted = counters.discards.count(Discard::GroupQos2)
        + counters.discards.count(Discard::NotSubscribed);
    ensure(
        lost <= counted + overflowed + kept.count() as u64 * u64::from(window),
        "shared",
        || format!("has lost {missing:?}, and {counted} are counted"),
    )
}

/// Checks that a message comes again only after a connection has ended that was sent it at QoS 1, or after a restart.
fn check_repeats(
    history: &History,
    id: PublishId,
    deliveries: &[&Delivery],
    members: &[Member<'_>],
) -> Checked {
    let message = history.message(id);
    let may_return = |it: &&&Delivery| {
        it.qos == Qos::AtLeastOnce && history.connections[it.link.0].ended.is_some()
    };
    let count = deliveries.len() - deliveries.iter().filter(may_return).count();
    // A crash loses track of a repeated PUBLISH, and of a delivery that is not stored with its packet ID.
    let is_tracked = message.transmissions.len() == 1
        && deliveries.iter().all(|it| it.qos == Qos::ExactlyOnce)
        && members.iter().all(|it| it.is_stored);
    let restarts = if is_tracked {
        0
    } else {
        history.restarts_since(message.first_sent())
    };
    ensure(count <= message.copies() * (1 + restarts), "shared", || {
        format!("a group got {id:?} {} times", deliveries.len())
    })
}
