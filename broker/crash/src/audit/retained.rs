//! Checks that a retained message is the last acknowledged one or newer.
//!
//! A *probe* is a client that subscribes in order to read back the retained messages.

use std::collections::BTreeMap;

use super::index::{Arrival, ClientRecord, HistoryIndex, Position};
use super::{Violation, ViolationKind};
use crate::history::{ClientId, Event, Kind, MessageId};

pub(super) fn check(index: &HistoryIndex<'_>, found: &mut Vec<Violation>) {
    let mut probing = BTreeMap::<ClientId, Position>::new();
    for (at, (_, event)) in index.history.events.iter().enumerate() {
        if let Event::ProbeStarted(client) = event {
            probing.insert(*client, at);
        } else if let Event::ProbeFinished(client) = event {
            let from = probing.remove(client).unwrap_or(at);
            check_probe(index, *client, from, at, found);
        }
    }
    for (client, record) in index.clients() {
        if probing.contains_key(&client) {
            // An abandoned probe is not checked: see [`has_seen_all`].
            continue;
        }
        for arrival in record
            .arrivals
            .iter()
            .filter(|arrival| arrival.delivery.retain)
        {
            if let Some(violation) = too_old(index, client, record, arrival) {
                found.push(violation);
            }
        }
    }
}

/// Whether a probe has received all required retained messages.
pub(super) fn has_seen_all(index: &HistoryIndex<'_>, client: ClientId) -> bool {
    let events = &index.history.events;
    let is_begin =
        |(_, event): &(_, Event)| matches!(event, Event::ProbeStarted(one) if *one == client);
    let mut found = Vec::new();
    if let Some(from) = events.iter().position(is_begin) {
        check_probe(index, client, from, events.len(), &mut found);
    }
    found.is_empty()
}

/// Checks the probe that ran from `from` to `to`.
fn check_probe(
    index: &HistoryIndex<'_>,
    client: ClientId,
    from: Position,
    to: Position,
    found: &mut Vec<Violation>,
) {
    let record = index.records.get(client.0);
    let arrivals = record.into_iter().flat_map(|record| &record.arrivals);
    let received = arrivals.filter(|arrival| (from..to).contains(&arrival.at));
    let received: BTreeMap<_, _> = received
        .filter_map(|arrival| Some((&*arrival.delivery.topic, arrival.delivery.message?)))
        .collect();
    for (topic, oldest_allowed) in acknowledged(index, from) {
        let is_valid = match received.get(topic) {
            Some(id) => *id >= oldest_allowed,
            None => may_be_clear(index, topic, oldest_allowed, to),
        };
        if !is_valid {
            found.push(lost(
                client,
                topic,
                oldest_allowed,
                received.get(topic).copied(),
            ));
        }
    }
}

/// For each topic, the last retained message or deletion acknowledged before `at`.
fn acknowledged<'b>(index: &'b HistoryIndex<'_>, at: Position) -> BTreeMap<&'b str, MessageId> {
    let messages = index.messages().filter(|(_, message, lifecycle)| {
        let retains = matches!(message.kind, Kind::Clear | Kind::Retained);
        let rolled_back = lifecycle
            .rolled_back
            .is_some_and(|rolled_back| rolled_back < at);
        retains
            && !rolled_back
            && lifecycle
                .acknowledged_at
                .is_some_and(|acknowledged_at| acknowledged_at < at)
    });
    messages
        .map(|(id, message, _)| (&*message.topic, id))
        .collect()
}

/// Whether `oldest_allowed`, or a later message sent before `to`, cleared the topic.
fn may_be_clear(
    index: &HistoryIndex<'_>,
    topic: &str,
    oldest_allowed: MessageId,
    to: Position,
) -> bool {
    index.messages().any(|(id, message, lifecycle)| {
        let clears = message.kind == Kind::Clear && *message.topic == *topic;
        clears && id >= oldest_allowed && lifecycle.sent.first().is_some_and(|sent| *sent < to)
    })
}

/// Detects a retained value that was replaced before the SUBSCRIBE.
fn too_old(
    index: &HistoryIndex<'_>,
    client: ClientId,
    record: &ClientRecord<'_>,
    arrival: &Arrival<'_>,
) -> Option<Violation> {
    let topic = &*arrival.delivery.topic;
    let id = arrival.delivery.message?;
    let requested = record.subscriptions.iter().filter(|one| one.matches(topic));
    let requested = requested
        .map(|one| one.requested)
        .filter(|requested| *requested < arrival.at);
    // The delivery may belong to any of them, so use the earliest.
    let oldest_allowed = *acknowledged(index, requested.min()?).get(topic)?;
    (id < oldest_allowed).then(|| lost(client, topic, oldest_allowed, Some(id)))
}

fn lost(
    client: ClientId,
    topic: &str,
    oldest_allowed: MessageId,
    seen: Option<MessageId>,
) -> Violation {
    let topic = topic.to_owned();
    let kind = ViolationKind::RetainedLost {
        topic,
        instead_of: oldest_allowed,
    };
    Violation {
        kind,
        client,
        message: seen.or(Some(oldest_allowed)),
    }
}
