//! Passing publishes to streams, and the messages of streams to sessions.

use std::sync::Arc;

use shard_session::Delivery;
use shard_topics::{SessionIndex, Subscription};
use store_model::stream_client;
use wire_message::{Message, MessageRef, Qos};

use super::{Clients, Wait};
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::metrics::Discard;
use crate::routing::{DeliveryOptions, Envelope};
use crate::rules::tenant_of;
use crate::streams::{StreamReader, deletion_notice, delivery_of, gap_notice};

impl Clients {
    /// Appends a message to the stream that subscribes under `index`, unless it is a duplicate.
    #[cold]
    #[inline(never)]
    pub(crate) fn append_to_stream(&mut self, index: SessionIndex, message: &MessageRef<'_>) {
        let Some(leader) = self.streams.leaders.at(index) else {
            return;
        };
        let is_already_stored = self.writing.earlier_records.iter().any(|record| {
            let (home, client) = (record.key.part, stream_client(&leader.name));
            self.settings
                .placement()
                .home(client.as_str(), home.shards(), self.seed)
                == home.shard()
        });
        if !is_already_stored && self.cluster.filter_mut().admits(leader.log.number) {
            leader.append(message, self.now, &mut self.store);
        }
    }

    /// How many messages a client takes from a stream now. They follow its SUBACK and its queued messages.
    pub(crate) fn stream_room(&self, key: SessionKey, qos: Qos) -> Option<(ConnectionKey, usize)> {
        let session = self.sessions.get(key)?;
        let connection = self.connections.get(session.connection?)?;
        let is_blocked = connection.congested
            || connection.waiting() == Some(Wait::Subscribed)
            || connection
                .acks
                .as_ref()
                .is_some_and(|it| it.has_subscription_ack() || it.is_full())
            || !session.is_drained()
            || session.is_stored() && self.store.journal().is_congested();
        let room = if qos == Qos::AtMostOnce {
            usize::MAX
        } else {
            session.outbound.room()
        };
        (!is_blocked && room > 0).then_some((session.connection?, room))
    }

    /// Delivers or skips a reader's next message; `None` if it has none, or the client takes none.
    pub(crate) fn deliver_from_stream(
        &mut self,
        reader: &mut StreamReader,
        options: Subscription,
        scratch: &mut Vec<u8>,
        out: &mut Outputs,
    ) -> Option<()> {
        let (key, now) = (reader.session, self.now);
        let (connection, _) = self.stream_room(key, options.qos)?;
        let session = self.sessions.get(key)?;
        let id: Option<u32> = options.identifier.map(Into::into);
        let qos = if reader.is_consumer {
            options.qos.min(Qos::AtLeastOnce)
        } else {
            options.qos
        };
        let delivery = |message: Arc<Message>| {
            let retain = options.retain_as_published && message.retain();
            Delivery::new(message, qos, retain).with_subscription_ids(id.as_slice())
        };
        if let Some((skipped, is_reset)) = reader.take_gap() {
            let skipped = self
                .may_count(session.mount(), &reader.name)
                .then_some(skipped);
            let notice = gap_notice(&reader.name, session.mount(), (skipped, is_reset), now)?;
            self.send_delivery(key, connection, delivery(notice), now, out);
            return Some(());
        }
        if !reader.is_consumer && reader.peek().is_none() {
            let is_deleted = self.streams.catalog.find(&reader.name).is_none();
            if !core::mem::replace(&mut reader.is_told_deleted, is_deleted) && is_deleted {
                let notice = deletion_notice(&reader.name, session.mount(), now)?;
                self.streams
                    .readers
                    .mark_orphaned((key, reader.subscription));
                self.send_delivery(key, connection, delivery(notice), now, out);
            }
            return None;
        }
        let next = Message::as_ref(&reader.peek()?.message);
        let is_own = options.no_local && !reader.is_consumer && next.publisher == session.publisher;
        let is_wanted = !is_own && !next.expiry.is_past(now);
        if is_wanted && self.is_throttled(connection, &next, now) {
            return None;
        }
        let record = reader.pop()?;
        let delivery =
            is_wanted.then(|| delivery(delivery_of(&record, reader.is_consumer, now, scratch)));
        match (delivery, reader.is_consumer) {
            (Some(delivery), true) => {
                self.send_leased(reader, connection, delivery, record.offset, out);
            }
            (Some(delivery), false) => self.send_delivery(key, connection, delivery, now, out),
            (None, true) => {
                let count = u64::from(record.message.qos() != Qos::AtMostOnce);
                self.counters.discard(Discard::Expired, count, &reader.name);
                reader.settled.push(record.offset);
            }
            (None, false) => {}
        }
        Some(())
    }

    /// Whether a client may learn how many messages a stream has: a tenant only if they are all its own.
    fn may_count(&self, mount: &str, name: &str) -> bool {
        let tenant = tenant_of(mount).filter(|_| self.settings.tenant_attribute.is_some());
        let stream = self.streams.catalog.find(name);
        tenant.is_none() || tenant == stream.and_then(|it| tenant_of(it.filter.as_str()))
    }

    /// Sends a message leased from a queue. The queue keeps it until it is acknowledged, so the session does not store it.
    fn send_leased(
        &mut self,
        reader: &mut StreamReader,
        connection: ConnectionKey,
        delivery: Delivery,
        offset: u64,
        out: &mut Outputs,
    ) {
        let (message, identifier) = (
            Arc::clone(delivery.message()),
            delivery.subscription_ids().next(),
        );
        let options = DeliveryOptions::of(&delivery, identifier.as_slice());
        let mut envelope = Envelope::shared(&message, self.now);
        if self.is_too_large(connection, &options, &envelope) {
            return reader.failed.push(offset);
        }
        let id = self
            .sessions
            .get_mut(reader.session)
            .and_then(|it| it.outbound.push(delivery, self.now));
        self.send_publish(connection, &options, id, &mut envelope, out);
        match id {
            Some(id) => reader.await_ack(id, Arc::clone(&message), offset),
            None => reader.settled.push(offset),
        }
    }
}
