//! Passing publishes to streams, and the messages of streams to sessions.

use std::sync::Arc;

use shard_session::Delivery;
use shard_topics::{SessionIndex, Subscription};
use store_model::stream_client;
use wire_message::{MessageRef, Qos};

use crate::clients::{Clients, Wait};
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::TRANSACTION_OPERATIONS_MAX;
use crate::routing::{DeliveryOptions, Envelope};
use crate::streams::{NextDelivery, StreamReader, Streams};

/// The deliveries that are stored atomically with one position. Each takes up to two operations.
const DELIVERIES_PER_POSITION: usize = TRANSACTION_OPERATIONS_MAX / 2 - 1;

impl Engine {
    /// Delivers what a reader's client takes, and returns the room that is left.
    pub(super) fn deliver_pages(
        &mut self,
        reader: &mut StreamReader,
        out: &mut Outputs,
    ) -> Option<usize> {
        let options = self.with_streams(out, |it| it.begin_delivery(reader))?;
        let (key, id) = reader.key();
        let (mut scratch, mut count) = (Vec::new(), DELIVERIES_PER_POSITION);
        while core::mem::take(&mut count) == DELIVERIES_PER_POSITION {
            let before = reader.stored_position();
            self.clients.store.journal_mut().begin();
            reader.advance();
            while count < DELIVERIES_PER_POSITION
                && self
                    .deliver_next(reader, options, &mut scratch, out)
                    .is_some()
            {
                reader.advance();
                count += 1;
            }
            if let Some(position) = reader.stored_position().filter(|it| Some(*it) != before) {
                self.subscription_handler()
                    .write_position(key, id, position);
            }
        }
        self.clients.watch_window(key);
        Some(self.clients.stream_room(key, options.qos)?.1)
    }

    /// Delivers or skips a reader's next message; `None` if it has none, or the client takes none.
    fn deliver_next(
        &mut self,
        reader: &mut StreamReader,
        options: Subscription,
        scratch: &mut Vec<u8>,
        out: &mut Outputs,
    ) -> Option<()> {
        let ((key, _), now) = (reader.key(), self.clients.now);
        let (connection, _) = self.clients.stream_room(key, options.qos)?;
        let (delivery, lease) =
            match self.with_streams(out, |it| it.next_delivery(reader, options))? {
                NextDelivery::Skipped => return Some(()),
                NextDelivery::Notice(notice) => (notice, None),
                NextDelivery::Message(next) => {
                    if self
                        .clients
                        .is_throttled(connection, &(*next).as_ref(), now)
                    {
                        return None;
                    }
                    reader.take_delivery(options, now, scratch)?
                }
            };
        match lease {
            Some(offset) => self
                .clients
                .send_leased(reader, connection, delivery, offset, out),
            None => self
                .clients
                .send_delivery(key, connection, delivery, now, out),
        }
        Some(())
    }
}

impl Clients {
    /// Appends a message to the stream that subscribes under `index`, unless it is a duplicate.
    pub(in crate::engine) fn append_to_stream(
        &mut self,
        streams: &mut Streams,
        index: SessionIndex,
        message: &MessageRef<'_>,
    ) {
        let is_new = |name: &str, number| {
            let is_stored = self.writing.earlier_records.iter().any(|record| {
                let (home, client) = (record.key.part, stream_client(name));
                let placement = self.settings.placement();
                placement.home(client.as_str(), home.shards(), self.seed) == home.shard()
            });
            !is_stored && self.cluster.filter_mut().admits(number)
        };
        streams.append(index, message, is_new, &mut self.store, self.now);
    }

    /// How many messages a client takes from a stream now. They follow its SUBACK and its queued messages.
    fn stream_room(&self, key: SessionKey, qos: Qos) -> Option<(ConnectionKey, usize)> {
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

    /// Sends a message that is leased from a queue, without storing it.
    fn send_leased(
        &mut self,
        reader: &mut StreamReader,
        connection: ConnectionKey,
        delivery: Delivery,
        offset: u64,
        out: &mut Outputs,
    ) {
        let message = Arc::clone(delivery.message());
        let identifier = delivery.subscription_ids().next();
        let options = DeliveryOptions::of(&delivery, identifier.as_slice());
        let mut envelope = Envelope::shared(&message, self.now);
        if self.is_too_large(connection, &options, &envelope) {
            return reader.lease_failed(offset);
        }
        let session = self.sessions.get_mut(reader.key().0);
        let id = session.and_then(|it| it.outbound.push(delivery, self.now));
        self.send_publish(connection, &options, id, &mut envelope, out);
        reader.lease_sent(offset, id, Arc::clone(&message));
    }
}
