//! What a reader's client gets next: a message, or a notice about its stream.

use std::sync::Arc;

use shard_session::Delivery;
use shard_topics::{Subscription, SubscriptionId};
use store_model::StreamPosition;
use wire_message::{Instant, Message, Qos};
use wire_mqtt::PacketId;

use super::properties::{deletion_notice, delivery_of, gap_notice};
use super::{StreamHandler, StreamReader};
use crate::key::SessionKey;
use crate::metrics::Discard;
use crate::rules::tenant_of;

/// The next step of a reader.
#[derive(Debug)]
pub(crate) enum NextDelivery {
    /// Send this notice of a gap or of the stream's deletion.
    Notice(Delivery),
    /// Take this message with [`StreamReader::take_delivery`], if the client's rate allows it.
    Message(Arc<Message>),
    /// A message was not for this client, or has expired.
    Skipped,
}

impl StreamHandler<'_> {
    /// Collects a reader's acknowledgements. Returns the options of its subscription, unless that has ended.
    pub(crate) fn begin_delivery(&self, reader: &mut StreamReader) -> Option<Subscription> {
        reader.collect_acks(&self.sessions.get(reader.session)?.outbound);
        let options = self
            .router
            .subscription(reader.subscription, reader.session);
        options.filter(|_| !reader.is_draining)
    }

    /// `None` if the reader has nothing for its client.
    pub(crate) fn next_delivery(
        &mut self,
        reader: &mut StreamReader,
        options: Subscription,
    ) -> Option<NextDelivery> {
        let (session, now) = (self.sessions.get(reader.session)?, self.now);
        if let Some((skipped, is_reset)) = reader.take_gap() {
            let skipped = self
                .may_count(session.mount(), &reader.name)
                .then_some(skipped);
            let notice = gap_notice(&reader.name, session.mount(), (skipped, is_reset), now)?;
            return Some(NextDelivery::Notice(reader.delivery(notice, options)));
        }
        if !reader.is_consumer && reader.peek().is_none() {
            let is_deleted = self.catalog.find(&reader.name).is_none();
            if core::mem::replace(&mut reader.is_told_deleted, is_deleted) || !is_deleted {
                return None;
            }
            let notice = deletion_notice(&reader.name, session.mount(), now)?;
            self.streams.readers.mark_orphaned(reader.key());
            return Some(NextDelivery::Notice(reader.delivery(notice, options)));
        }
        let next = &reader.peek()?.message;
        let is_own =
            options.no_local && !reader.is_consumer && next.publisher() == session.publisher;
        if !is_own && !next.expiry().is_past(now) {
            return Some(NextDelivery::Message(Arc::clone(next)));
        }
        let record = reader.pop()?;
        if reader.is_consumer {
            let count = u64::from(record.message.qos() != Qos::AtMostOnce);
            self.counters.discard(Discard::Expired, count, &reader.name);
            reader.settled.push(record.offset);
        }
        Some(NextDelivery::Skipped)
    }

    /// Whether a client may learn how many messages a stream has: a tenant only if they are all its own.
    fn may_count(&self, mount: &str, name: &str) -> bool {
        let tenant = tenant_of(mount).filter(|_| self.settings.tenant_attribute.is_some());
        let stream = self.catalog.find(name);
        tenant.is_none() || tenant == stream.and_then(|it| tenant_of(it.filter.as_str()))
    }
}

impl StreamReader {
    /// Its session and subscription.
    pub(crate) const fn key(&self) -> (SessionKey, SubscriptionId) {
        (self.session, self.subscription)
    }

    /// The position that its session stores. A queue's consumer has none.
    pub(crate) fn stored_position(&self) -> Option<StreamPosition> {
        (!self.is_consumer).then_some(self.position)
    }

    /// Takes the next message, with its offset if it is leased from a queue. The queue keeps such a message until it is
    /// acknowledged, so the session must not store it.
    pub(crate) fn take_delivery(
        &mut self,
        options: Subscription,
        now: Instant,
        scratch: &mut Vec<u8>,
    ) -> Option<(Delivery, Option<u64>)> {
        let record = self.pop()?;
        let message = delivery_of(&record, self.is_consumer, now, scratch);
        let lease = self.is_consumer.then_some(record.offset);
        Some((self.delivery(message, options), lease))
    }

    /// Records that a leased message was sent, with a packet ID unless its QoS is 0.
    pub(crate) fn lease_sent(&mut self, offset: u64, id: Option<PacketId>, message: Arc<Message>) {
        match id {
            Some(id) => self.await_ack(id, message, offset),
            None => self.settled.push(offset),
        }
    }

    /// Records that a leased message cannot be sent to this client.
    pub(crate) fn lease_failed(&mut self, offset: u64) {
        self.failed.push(offset);
    }

    fn delivery(&self, message: Arc<Message>, options: Subscription) -> Delivery {
        let qos = if self.is_consumer {
            options.qos.min(Qos::AtLeastOnce)
        } else {
            options.qos
        };
        let retain = options.retain_as_published && message.retain();
        let id: Option<u32> = options.identifier.map(Into::into);
        Delivery::new(message, qos, retain).with_subscription_ids(id.as_slice())
    }
}
