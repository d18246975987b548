//! The usual publish of quality of service 1 to sessions of this shard that are stored.

use shard_topics::{Current, Entry};
use wire_message::Qos;
use wire_mqtt::{AckKind, PlainPublish, ReasonCode};

use super::FastPublish;
use super::publish::PublishCheck;
use crate::clients::Clients;
use crate::engine::Engine;
use crate::interface::{BatchOrigin, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::SHARED_PAYLOAD_MIN;

impl Engine {
    /// Takes the PUBLISH at the start of `input` if it is such a one, and gives its size; `None` if it
    /// is not, and nothing was done. After [`Self::end_fast`]: its answer stands in line.
    pub(crate) fn store_fast(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<usize> {
        let Self {
            clients,
            routes,
            index,
            interest,
            place,
            refused,
            ..
        } = self;
        let connection = clients.connections.get_mut(key)?;
        let session_key = connection.session?;
        let is_free = connection.hold.is_none() && connection.throttle.is_none();
        let allowed = clients.fast && !clients.journal.is_congested();
        if !is_free || connection.mounted || !allowed {
            return None;
        }
        let version = connection.version;
        let (plain, size) = PlainPublish::parse(input, version)?;
        let mqtt = clients.settings.zone(connection.zone);
        let large =
            size > mqtt.connect.packet_bytes_max || plain.payload.len() >= SHARED_PAYLOAD_MIN;
        if large || plain.qos != Qos::AtLeastOnce || plain.topic.first() == Some(&b'$') {
            return None;
        }
        let current = routes.current(plain.topic, &place.epochs, interest, index)?;
        let Current {
            topic,
            hash,
            route,
            local: &[filter],
        } = current
        else {
            return None;
        };
        let alone = route.shards.is_only(place.shard) && route.groups.is_empty();
        if !alone || route.persistent.is_empty() || clients.backpressure.block_of(topic).is_some() {
            return None;
        }
        let packet = input.get(..size as usize)?;
        let (now, session) = (clients.now, clients.sessions.get_mut(session_key)?);
        let right = clients.restricted.then(|| PublishCheck {
            key,
            hash,
            rules: &*clients.access,
            listeners: &clients.listeners,
            decisions: &mut clients.decisions,
        });
        let basis = session.takes(&plain, topic, connection, right, mqtt, now)?;
        clients.counters.count_right(basis, 1);
        connection.keep_alive.packet_received(now);
        let sender = BatchOrigin::new(session.publisher, version, now);
        let mut fast = FastPublish::new(packet, &plain, &sender, (topic, hash));
        clients.deliver_and_store(key, &mut fast, index.filter(filter), refused, out);
        clients.count_fast_publish(&fast);
        clients.count_fast_deliveries(&fast);
        Some(size as usize)
    }
}

impl Clients {
    /// Delivers to the subscribers to a filter, and acknowledges what is stored when it is durable.
    fn deliver_and_store(
        &mut self,
        key: ConnectionKey,
        fast: &mut FastPublish<'_, '_>,
        filter: Entry<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        let before = self.journal.operations();
        let stored = filter.subscribers();
        let stored = stored.filter(|one| one.subscription.persistent);
        self.begin_message(stored.take(2).count());
        filter.for_each_subscriber(|subscriber| {
            refused.extend(self.deliver_fast::<false>(fast, &subscriber, out));
        });
        let now = self.now;
        self.end_message(fast.envelope(now));
        let waits = self.waits_since(before);
        let waits = self.if_strict(key, waits);
        if let Some((_, id)) = fast.plain.packet_id {
            let ack = (AckKind::Puback, id, ReasonCode::Success);
            self.send_ack_after(key, ack, waits, out);
        }
    }
}
