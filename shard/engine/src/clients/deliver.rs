//! Delivering a message to one session: at once, or through its queue.

mod send;

use shard_rules::EventKind;
use shard_session::{Acknowledged, Delivery, DropReason, Resend};
use wire_message::{Instant, Qos};
use wire_mqtt::{AckKind, PacketId, ReasonCode};

use super::Clients;
use crate::interface::{Cause, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::PUMP_MESSAGES_MAX;
use crate::metrics::Discard;
use crate::persistence::Watermarks;
use crate::routing::{DeliveryOptions, Envelope};

/// The outcome of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delivered {
    /// Sent, queued, or dropped and counted.
    Done,
    /// The session's queue is full and its client is to be disconnected for it.
    Refused,
}

impl Clients {
    /// Delivers a message immediately if the client is connected and keeping up, and queues it
    /// otherwise.
    pub(crate) fn deliver(
        &mut self,
        key: SessionKey,
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Delivered {
        if self.withhold(key, envelope, options).is_some() {
            return Delivered::Done;
        }
        let Some(session) = self.sessions.get_mut(key) else {
            return Delivered::Done;
        };
        let connection = session.connection.and_then(|key| {
            let connection = self.connections.get_mut(key)?;
            Some((key, connection))
        });
        let may_go =
            session.is_drained() && (options.qos == Qos::AtMostOnce || session.outbound.has_room());
        let Some((connection_key, connection)) =
            connection.filter(|(_, connection)| may_go && !connection.congested)
        else {
            return self.hold_back(key, options, envelope, now, out);
        };
        let account = (&self.listeners, &mut self.counters);
        if let Some(until) = connection.charge_delivery(account, envelope.message(), now) {
            self.schedule_throttled(connection_key, until);
            return self.enqueue(key, options, envelope);
        }
        let unbounded = connection.packet_bytes_max == u32::MAX;
        if options.qos == Qos::AtMostOnce {
            let (is_plain, version) = (connection.plain, connection.version);
            if connection
                .acks
                .as_ref()
                .is_some_and(|acks| acks.has_delivery())
            {
                if !self.discard_if_too_large(connection_key, options, envelope) {
                    self.send_qos0_after(connection_key, options, envelope, Watermarks::NONE, out);
                }
            } else if is_plain {
                // The common case: a shared encoding and no further lookups.
                let encoded = envelope.encoded(version, options, &mut out.bytes);
                self.counters.messages_delivered += 1;
                self.raise_delivered(
                    connection_key,
                    envelope.message(),
                    (options.qos, options.retain),
                );
                self.emit(connection_key, encoded, None, envelope, options.qos, out);
            } else {
                self.send_publish(connection_key, options, None, envelope, out);
            }
            return Delivered::Done;
        }
        if !unbounded && self.discard_if_too_large(connection_key, options, envelope) {
            return Delivered::Done;
        }
        if self.sessions.stored(key).is_some() {
            self.deliver_stored(key, connection_key, options, envelope, out);
            return Delivered::Done;
        }
        let delivery = options.delivery(envelope);
        let id = self.put_in_flight(key, delivery, now);
        self.send_publish(connection_key, options, id, envelope, out);
        Delivered::Done
    }

    /// Queues a message that the client cannot take now, unless its window widens for it.
    fn hold_back(
        &mut self,
        key: SessionKey,
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Delivered {
        if let Some(connection) = self.sessions.connection_of(key) {
            // No acknowledgements drain a queue of QoS 0, and one budget per turn may be less than what arrives.
            let has_backlog = self
                .connections
                .get(connection)
                .is_some_and(|it| it.has_backlog && options.qos == Qos::AtMostOnce);
            if has_backlog && self.pump(key, now, out)
                || self.widen_window_for(key, envelope, now, out)
            {
                return self.deliver(key, options, envelope, now, out);
            }
            self.watch_window(key);
        }
        self.enqueue(key, options, envelope)
    }

    /// Gives a delivery its packet identifier. `message.acked` needs the message, which most sessions do not keep.
    fn put_in_flight(
        &mut self,
        key: SessionKey,
        delivery: Delivery,
        now: Instant,
    ) -> Option<PacketId> {
        let outbound = &mut self.sessions.get_mut(key)?.outbound;
        if self.rules.wants(EventKind::Acked) {
            outbound.set_keeps(true);
        }
        outbound.push(delivery, now)
    }

    /// Enqueues a message, subject to the queue's limits and overflow policy.
    fn enqueue(
        &mut self,
        key: SessionKey,
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
    ) -> Delivered {
        if self.sessions.stored(key).is_some() {
            return self.enqueue_stored(key, options, envelope);
        }
        let delivery = options.delivery(envelope);
        self.enqueue_in_memory(key, delivery).0
    }

    /// Sends retransmissions, then queued messages, as far as flow control allows. Returns true if
    /// the client could accept more.
    pub(crate) fn pump(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) -> bool {
        let is_delivery_limited = self.is_delivery_limited(key);
        for _ in 0..PUMP_MESSAGES_MAX {
            if is_delivery_limited && self.is_next_throttled(key, now) {
                return false;
            }
            let Some(session) = self.sessions.get_mut(key) else {
                return false;
            };
            let Some(connection) = session.connection else {
                return false;
            };
            let state = self.connections.get(connection);
            if state.is_none_or(|connection| connection.congested) {
                return false;
            }
            if session.outbound.has_resends() {
                if !self.resend_next(key, connection, now, out) {
                    self.watch_window(key);
                    return false;
                }
                continue;
            }
            let limits = &self.settings.zone(session.zone).queue;
            let before = session.queue.len() as u64;
            // Remove expired messages first, to see the QoS of the next delivery.
            let mut expired = Vec::new();
            session
                .queue
                .expire(limits, now, |delivery, _| expired.push(delivery));
            let has_room = session.outbound.has_room();
            let next_qos = session.queue.peek(limits).map(Delivery::qos);
            let next = match next_qos {
                Some(Qos::AtLeastOnce | Qos::ExactlyOnce) if !has_room => None,
                Some(_) => session.queue.pop(limits, now, |_, _| {}),
                None => None,
            };
            self.queued = self.queued + session.queue.len() as u64 - before;
            let (number, is_drained) = (session.number, session.is_drained());
            for delivery in expired {
                self.count_drop(key, DropReason::Expired, delivery.qos());
                let topic = delivery.message().topic().as_str();
                self.note(key, Cause::Expired, Some(topic));
                let message = (**delivery.message()).as_ref();
                self.raise_delivery_dropped(key, &message, DropReason::Expired);
                if delivery.record().is_some() {
                    self.write_removal(number, &delivery, None);
                }
            }
            self.prefetch_page(key);
            let Some(next) = next else {
                if !has_room {
                    self.watch_window(key);
                }
                return next_qos.is_none() && has_room && is_drained;
            };
            self.note_sending(connection, &next, now);
            let received_at = next.message().arrived_at();
            self.send_timed(connection, received_at, now, |clients| {
                clients.send_delivery(key, connection, next, now, out);
            });
        }
        // The client has used up its budget for this turn.
        let connection = self.sessions.connection_of(key);
        if let Some(connection) = connection.and_then(|key| self.connections.get_mut(key)) {
            connection.has_backlog = true;
        }
        // In case nothing is sent: all may have been dropped, or wait for the disk.
        self.arm_session(key, now);
        false
    }

    /// Sends a queued delivery for the first time.
    pub(crate) fn send_delivery(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        delivery: Delivery,
        now: Instant,
        out: &mut Outputs,
    ) {
        let message = delivery.message().clone();
        let mut envelope = Envelope::shared(&message, now);
        let ids: Vec<u32> = delivery.subscription_ids().collect();
        let options = DeliveryOptions {
            group: delivery.group(),
            ..DeliveryOptions::of(&delivery, &ids)
        };
        let stored = self
            .sessions
            .stored(key)
            .filter(|_| delivery.record().is_some());
        let withheld = self.withhold(key, &envelope, &options);
        if withheld == Some(Discard::NotSubscribed) && options.qos != Qos::AtMostOnce {
            self.discard(key, Discard::NotSubscribed, 1);
        }
        let is_dropped =
            withheld.is_some() || self.discard_if_too_large(connection, &options, &envelope);
        if options.qos == Qos::AtMostOnce || is_dropped {
            if let Some(number) = stored {
                self.write_removal(number, &delivery, None);
            }
            if is_dropped {
                return;
            }
            if stored.is_some() && self.is_strict(connection) {
                self.store.journal_mut().request_sync();
                let waits = self.store.waits_written();
                self.send_qos0_after(connection, &options, &envelope, waits, out);
            } else if self.has_waiting_publish(connection) {
                self.send_qos0_after(connection, &options, &envelope, Watermarks::NONE, out);
            } else {
                self.send_publish(connection, &options, None, &mut envelope, out);
            }
            return;
        }
        if let Some(number) = stored {
            self.send_stored(key, connection, number, delivery, out);
            return;
        }
        if self.sessions.stored(key).is_some() {
            // A retained message bypasses the queue, so it is stored here with its packet ID.
            self.deliver_stored(key, connection, &options, &mut envelope, out);
            return;
        }
        let id = self.put_in_flight(key, delivery, now);
        self.send_publish(connection, &options, id, &mut envelope, out);
    }

    /// Sends the next packet of a resumed session again; false if the window is full.
    fn resend_next(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(key) else {
            return false;
        };
        match session.outbound.next_resend(now) {
            None => false,
            Some(Resend::Pubrel(id)) => {
                self.send_ack(connection, AckKind::Pubrel, id, ReasonCode::Success, out);
                true
            }
            Some(Resend::Publish(id, delivery)) => {
                let delivery = delivery.clone();
                if !self.send_again(connection, id, &delivery, now, out) {
                    self.discard_inflight(key, id, now);
                }
                true
            }
        }
    }

    /// Discards a delivery that the client cannot accept, as if it were acknowledged.
    pub(crate) fn discard_inflight(&mut self, key: SessionKey, id: PacketId, now: Instant) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let number = session.number;
        let mut discarded = session.outbound.puback(id);
        if discarded == Acknowledged::Unknown {
            discarded = session.outbound.pubrec(id, true, now);
        }
        if let Acknowledged::Done(Some(delivery)) = discarded {
            self.write_removal(number, &delivery, Some(id));
        }
    }
}
