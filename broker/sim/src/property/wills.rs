//! A will is published when its connection ends without DISCONNECT, once, and not otherwise.
//!
//! Each kind of run decides the [`WillState`] by what it knows of the connection. `acknowledged` requires those that are due.
//!
//! Source: \[v5 3.1.2-7\], \[v5 3.1.2-8\], \[v5 3.1.2-10\], \[v5 3.1.3-9\], \[v5 3.14.4-3\],
//! \[v5 3.1.4-3\] with its note on takeover, \[v311 3.1.2-8\], \[v311 3.1.2-10\].

use shard_engine::Counters;
use wire_message::Qos;

use crate::context::SimContext;
use crate::history::{Connection, Ending, History, PublishId, Session, WillState};
use crate::links::LinkId;
use crate::violation::{Checked, ensure};

/// Checks that no will has arrived whose client has sent DISCONNECT, or has returned in time.
pub(crate) fn check(history: &History) -> Checked {
    forbid(history, WillState::Withdrawn, "it was withdrawn")?;
    forbid(history, WillState::Returned, "its client returned in time")
}

/// Checks that no open connection has had its will. A cluster may publish one first, but must then end the connection.
pub(crate) fn check_open(history: &History) -> Checked {
    forbid(history, WillState::Open, "its connection stays open")
}

fn forbid(history: &History, state: WillState, reason: &str) -> Checked {
    let wills = history.connections.iter().filter_map(|it| it.will);
    for (id, _) in wills.filter(|(id, _)| history.message(*id).will == Some(state)) {
        let mut sessions = history.sessions.iter();
        let receiver = sessions.find(|it| it.arrived.contains_key(&id));
        ensure(receiver.is_none(), "wills", || {
            let name = receiver.map_or("", |it| &it.client_id);
            format!("{name} got the will {id}, but {reason}")
        })?;
    }
    Ok(())
}

/// Decides the state of each will of a standalone run.
pub(super) fn judge(context: &mut SimContext) {
    for link in (0..context.history.connections.len()).map(LinkId) {
        if let Some((will, delay_s)) = context.history.connections[link.0].will {
            let state = state_of(context, link, delay_s);
            context.history.set_will(will, state);
        }
    }
}

/// Checks that the observer of a standalone run gets each will once, also with QoS 0.
pub(super) fn check_observer(context: &SimContext, counters: &Counters) -> Checked {
    let history = &context.history;
    let Some(observer) = history
        .sessions
        .iter()
        .find(|session| session.client.0 == 0)
    else {
        return Ok(());
    };
    let granted = observer.subscriptions.iter().find_map(|one| one.granted);
    let Some(granted) = granted else {
        return Ok(());
    };
    // QoS 0 wills may be lost while the observer is offline.
    let reconnect = history.connections.iter().rev();
    let mut reconnect = reconnect.filter(|connection| connection.client == Some(observer.client));
    let reconnect = reconnect.find_map(|connection| connection.connected);
    let granted = reconnect.map_or(granted, |(reconnect, _)| granted.max(reconnect));
    for (number, connection) in history.connections.iter().enumerate() {
        let Some((will, _)) = connection.will else {
            continue;
        };
        let link = LinkId(number);
        let count = arrived(observer, will);
        // Each restart may republish the will and, below QoS 2, also redeliver the earlier copy.
        let restart_count = (history.process() - connection.process) as usize;
        let is_once = history.message(will).qos == Qos::ExactlyOnce;
        let repeats = if is_once {
            restart_count
        } else {
            2 * restart_count
        };
        ensure(count <= 1 + repeats, "wills", || {
            format!("the will of {link:?} came {count} times")
        })?;
        let is_seen = connection
            .connected
            .is_some_and(|(connected, _)| granted < connected);
        let due = is_seen && history.message(will).is_certain();
        let qos = history.message(will).qos;
        let is_counted = super::dropped_full(counters) > 0
            || (qos == Qos::AtMostOnce && counters.delivery_dropped_qos0_msg > 0);
        let may_miss = context.plan.may_drop(qos) && is_counted;
        ensure(count > 0 || !due || may_miss, "wills", || {
            format!("the will of {link:?} did not come: {connection:?}")
        })?;
    }
    Ok(())
}

/// Counts deliveries of a will: the first, even with DUP, and all later ones without DUP.
fn arrived(observer: &Session, will: PublishId) -> usize {
    let mut all = observer
        .deliveries
        .iter()
        .filter(|one| one.message == Some(will));
    let first = all.next();
    usize::from(first.is_some()) + all.filter(|one| !one.dup).count()
}

fn state_of(context: &SimContext, link: LinkId, delay_s: u32) -> WillState {
    let (history, transport) = (&context.history, &context.links[link]);
    let connection = &history.connections[link.0];
    let Some((_, _, ending)) = connection.ended else {
        return WillState::Open;
    };
    // A restart may undo unacknowledged changes.
    if connection.process < history.process() {
        return WillState::Ended;
    }
    if connection
        .disconnect_end
        .is_some_and(|end| transport.consumed >= end)
    {
        return WillState::Withdrawn;
    }
    let next = next_connection(history, link, connection);
    let resumed = next.filter(|it| it.is_resumed).and_then(|it| it.connected);
    let gap = transport.detached_at.zip(resumed);
    if gap.is_some_and(|(ended, (_, at))| at.since(ended).as_secs() < u64::from(delay_s)) {
        return WillState::Returned;
    }
    let is_over = connection.ends_session
        || next.is_some_and(|next| next.connected.is_some() && !next.is_resumed);
    if connection.connected.is_some() && ending != Ending::Clean && (delay_s == 0 || is_over) {
        WillState::Due
    } else {
        WillState::Ended
    }
}

/// The same client's next connection.
fn next_connection<'a>(
    history: &'a History,
    link: LinkId,
    connection: &Connection,
) -> Option<&'a Connection> {
    let mut later = history.connections.iter().skip(link.0 + 1);
    later.find(|later| later.client == connection.client)
}
