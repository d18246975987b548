//! Checks that a retained message is the last acknowledged one or newer.

use std::collections::BTreeMap;

use super::books::{Arrival, ClientRecord, HistoryIndex, Position};
use super::{Violation, ViolationKind};
use crate::history::{ClientId, Event, Kind, MessageId};

pub(super) fn check(index: &HistoryIndex<'_>, found: &mut Vec<Violation>) {
    let mut looking = BTreeMap::<ClientId, Position>::new();
    for (at, (_, event)) in index.history.events.iter().enumerate() {
        if let Event::Looking(client) = event {
            looking.insert(*client, at);
        } else if let Event::Looked(client) = event {
            let from = looking.remove(client).unwrap_or(at);
            check_probe(index, *client, from, at, found);
        }
    }
    for (client, record) in index.clients() {
        if looking.contains_key(&client) {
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
    let is_begin = |(_, event): &(_, Event)| matches!(event, Event::Looking(one) if *one == client);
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
    let shown = arrivals.filter(|arrival| (from..to).contains(&arrival.at));
    let shown: BTreeMap<_, _> = shown
        .filter_map(|arrival| Some((&*arrival.delivery.topic, arrival.delivery.message?)))
        .collect();
    for (topic, least) in acknowledged(index, from) {
        let right = match shown.get(topic) {
            Some(id) => *id >= least,
            None => may_be_clear(index, topic, least, to),
        };
        if !right {
            found.push(lost(client, topic, least, shown.get(topic).copied()));
        }
    }
}

/// By topic, the last message to retain, or to clear, that was acknowledged before `at`.
fn acknowledged<'b>(index: &'b HistoryIndex<'_>, at: Position) -> BTreeMap<&'b str, MessageId> {
    let taken = index.messages().filter(|(_, message, lifecycle)| {
        let retains = matches!(message.kind, Kind::Clear | Kind::Retained);
        let forgotten = lifecycle.forgotten.is_some_and(|forgotten| forgotten < at);
        retains && !forgotten && lifecycle.taken.is_some_and(|taken| taken < at)
    });
    taken
        .map(|(id, message, _)| (&*message.topic, id))
        .collect()
}

/// Whether `least`, or a later message sent before `to`, cleared the topic.
fn may_be_clear(index: &HistoryIndex<'_>, topic: &str, least: MessageId, to: Position) -> bool {
    index.messages().any(|(id, message, lifecycle)| {
        let clears = message.kind == Kind::Clear && *message.topic == *topic;
        clears && id >= least && lifecycle.sent.first().is_some_and(|sent| *sent < to)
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
    let asked = record.subscriptions.iter().filter(|one| one.matches(topic));
    let asked = asked
        .map(|one| one.asked)
        .filter(|asked| *asked < arrival.at);
    // The delivery may belong to any of them, so use the earliest.
    let least = *acknowledged(index, asked.min()?).get(topic)?;
    (id < least).then(|| lost(client, topic, least, Some(id)))
}

fn lost(client: ClientId, topic: &str, least: MessageId, seen: Option<MessageId>) -> Violation {
    let topic = topic.to_owned();
    let wrong = ViolationKind::RetainedLost {
        topic,
        instead_of: least,
    };
    Violation {
        wrong,
        client,
        message: seen.or(Some(least)),
    }
}
