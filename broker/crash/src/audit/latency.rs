//! Latency of clients that the fault should not affect.

use std::collections::BTreeMap;
use std::time::Duration;

use super::index::{HistoryIndex, Position, Subscription};
use crate::history::{ClientId, Event, History, Kind, MessageId};

/// Maximum latencies over all clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Latencies {
    /// From the first CONNECT to the CONNACK that accepts the client.
    pub(crate) connected: Duration,
    /// From the first PUBLISH to its acknowledgement.
    pub(crate) acknowledged: Duration,
    /// From PUBLISH to delivery, for subscribers that stayed connected.
    pub(crate) delivered: Duration,
    /// The slowest delivery.
    pub(crate) slowest: Option<(ClientId, MessageId)>,
}

/// Measures answers on nodes for which `is_unaffected` holds, including retries, and deliveries of
/// messages that were sent once on paths for which `is_reachable` holds.
pub(crate) fn latencies(
    history: &History,
    is_unaffected: impl Fn(usize) -> bool,
    is_reachable: impl Fn(usize, usize) -> bool,
) -> Latencies {
    let (index, mut latencies) = (HistoryIndex::of(history), Latencies::default());
    let between = |from: Position, to: Position| {
        let time = |at: Position| {
            history
                .events
                .get(at)
                .map_or(Duration::ZERO, |(time, _)| *time)
        };
        time(to).saturating_sub(time(from))
    };
    let mut connecting = BTreeMap::new();
    for (now, event) in &history.events {
        if let Event::Connecting { client, .. } = event {
            connecting.entry(*client).or_insert(*now);
        } else if let Event::Connected { client, .. } = event
            && let Some(since) = connecting.remove(client)
            && is_unaffected(history.client(*client).node)
        {
            latencies.connected = latencies.connected.max(now.saturating_sub(since));
        }
    }
    for (_, message, lifecycle) in index.messages() {
        let node = history.client(message.publisher).node;
        if let (&[sent, ..], Some(acknowledged_at)) =
            (&lifecycle.sent[..], lifecycle.acknowledged_at)
            && is_unaffected(node)
        {
            latencies.acknowledged = latencies.acknowledged.max(between(sent, acknowledged_at));
        }
    }
    for (client, record) in index.clients() {
        // A message redispatched from another group member may be late.
        if record.subscriptions.iter().any(Subscription::is_shared) {
            continue;
        }
        let to = history.client(client).node;
        for arrival in &record.arrivals {
            let id = arrival
                .delivery
                .message
                .filter(|_| !arrival.delivery.retain);
            let Some((message, lifecycle)) =
                id.and_then(|id| Some((history.message(id)?, index.lifecycle(id)?)))
            else {
                continue;
            };
            let is_direct = matches!(message.kind, Kind::Plain | Kind::Retained);
            let from = history.client(message.publisher).node;
            if let &[sent] = &lifecycle.sent[..]
                && is_direct
                && arrival.accepted < sent
                && is_reachable(from, to)
            {
                let took = between(sent, arrival.at);
                if took > latencies.delivered {
                    (latencies.delivered, latencies.slowest) = (took, id.map(|id| (client, id)));
                }
            }
        }
    }
    latencies
}
