//! Checks that messages of one publisher, topic and QoS arrive in order.

use std::collections::{BTreeMap, BTreeSet};

use wire_message::Qos;

use super::index::{Arrival, ClientRecord, HistoryIndex, Subscription};
use super::{Violation, ViolationKind};
use crate::history::{ClientId, Kind, Message, MessageId};

/// An ordered stream: session, publisher, topic, message QoS and delivery QoS.
type StreamKey<'a> = (usize, ClientId, &'a str, Qos, Qos);

/// The state of one stream.
#[derive(Default)]
struct Progress {
    seen: BTreeSet<MessageId>,
    newest: Option<MessageId>,
    /// The last message and its connection.
    last: Option<(MessageId, usize)>,
    /// Deliveries on this connection whose message was not newer than the previous one.
    rewinds: usize,
}

pub(super) fn check(index: &HistoryIndex<'_>, found: &mut Vec<Violation>) {
    for (client, record) in index.clients() {
        // A message redispatched from another group member may be late.
        if record.subscriptions.iter().any(Subscription::is_shared) {
            continue;
        }
        let mut streams = BTreeMap::<StreamKey<'_>, Progress>::new();
        for arrival in &record.arrivals {
            let Some((id, message)) = ordered(index, arrival) else {
                continue;
            };
            let publisher = message.publisher;
            let delivered = arrival.delivery.qos;
            let key = (
                arrival.session,
                publisher,
                &*message.topic,
                message.qos,
                delivered,
            );
            let publisher_connections = index
                .records
                .get(publisher.0)
                .map_or(0, |one| one.connections);
            let progress = streams.entry(key).or_default();
            let kind = progress.advance(id, arrival.connection, publisher_connections);
            let kind = kind.filter(|kind| {
                let misordered = matches!(kind, ViolationKind::Misordered { .. });
                let may_replay = index.may_be_retransmitted(id, arrival.at);
                !(misordered && may_predate_subscription(index, record, id))
                    && (misordered || !may_replay)
            });
            if let Some(kind) = kind {
                found.push(Violation {
                    kind,
                    client,
                    message: Some(id),
                });
            }
        }
    }
}

/// The message, if it is subject to ordering: a live delivery of a client's own publish.
fn ordered<'b>(
    index: &'b HistoryIndex<'_>,
    arrival: &Arrival<'_>,
) -> Option<(MessageId, &'b Message)> {
    let id = arrival.delivery.message?;
    let message = index.history.message(id)?;
    let plain = matches!(message.kind, Kind::Plain | Kind::Retained);
    (plain && !arrival.delivery.retain).then_some((id, message))
}

/// Whether the first transmission may have matched no subscription, so that only the retransmission
/// arrived. At QoS 1 that is a new message; at QoS 2 the first needed no deduplication record.
fn may_predate_subscription(
    index: &HistoryIndex<'_>,
    record: &ClientRecord<'_>,
    id: MessageId,
) -> bool {
    let (Some(message), Some(lifecycle)) = (index.history.message(id), index.lifecycle(id)) else {
        return false;
    };
    let [first, .., last] = lifecycle.sent[..] else {
        return false;
    };
    let was_in_force = |one: &Subscription| {
        let granted = one.granted.is_some_and(|granted| granted < first);
        granted
            && one
                .guarantee_ended
                .is_none_or(|guarantee_ended| last < guarantee_ended)
            && one.matches(&message.topic)
    };
    !record.subscriptions.iter().any(was_in_force)
}

impl Progress {
    /// Checks the next message. `publisher_connections`, the publisher's connection count, bounds the rewinds.
    fn advance(
        &mut self,
        id: MessageId,
        connection: usize,
        publisher_connections: usize,
    ) -> Option<ViolationKind> {
        let first = self.seen.insert(id);
        let newest = self.newest.max(Some(id));
        let overtaken = self.newest.filter(|newest| first && *newest > id);
        self.newest = newest;
        let is_rewind = match self.last {
            Some((last, on)) if on == connection => last >= id,
            Some(_) | None => {
                self.rewinds = 0;
                false
            }
        };
        self.last = Some((id, connection));
        self.rewinds += usize::from(is_rewind);
        if let Some(after) = overtaken {
            return Some(ViolationKind::Misordered { after });
        }
        // Each reconnect of the publisher may resend unacknowledged messages.
        let repeated = is_rewind && self.rewinds == publisher_connections.max(1);
        repeated.then_some(ViolationKind::Repeated {
            times: self.rewinds,
        })
    }
}
