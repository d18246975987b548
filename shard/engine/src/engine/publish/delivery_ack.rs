//! PUBACK, PUBREC, PUBREL and PUBCOMP from a client.

use std::sync::Arc;

use shard_session::{Acknowledged, Delivery, Outbound};
use wire_message::{Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, TopicName};
use wire_mqtt::{Ack, AckKind, PacketId, ReasonCode};

use crate::engine::Engine;
use crate::engine::cluster::TransportEvent;
use crate::engine::receive::Step;
use crate::interface::{Outputs, Receipt, Violation};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::Watermarks;

impl Engine {
    pub(crate) fn handle_puback(
        &mut self,
        key: ConnectionKey,
        ack: &Ack<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.packets_puback_received += 1;
        self.clients.note_ack(key, ack.packet_id, now);
        self.clients.raise_acked(key, ack, Qos::AtLeastOnce);
        if ack.reason.is_error() {
            self.with_streams(out, |it| it.refuse_leased(key, ack.packet_id));
        }
        self.note_ack_latency(key, ack.packet_id);
        let step = self.finish_exchange(key, ack.packet_id, Outbound::puback, now, out);
        step.unwrap_or_else(|| {
            self.clients.counters.packets_puback_missed += 1;
            Step::Done
        })
    }

    pub(crate) fn handle_pubrec(
        &mut self,
        key: ConnectionKey,
        ack: &Ack<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.packets_pubrec_received += 1;
        self.clients.note_ack(key, ack.packet_id, now);
        self.clients.raise_acked(key, ack, Qos::ExactlyOnce);
        self.note_ack_latency(key, ack.packet_id);
        let Some((session_key, session)) = self.clients.session_of(key) else {
            return Step::Gone;
        };
        let (id, refused) = (ack.packet_id, ack.reason.is_error());
        let number = session.number;
        let released = session.outbound.delivery(id).cloned();
        let mut waits = Watermarks::NONE;
        let reason = match session.outbound.pubrec(id, refused, now) {
            Acknowledged::Done(delivery) => {
                if let Some(delivery) = delivery {
                    self.clients.write_removal(number, &delivery, Some(id));
                }
                self.complete_delivery(session_key, now, out);
                return Step::Done;
            }
            // [v5 4.3.3-4], [v311 4.3.3-1].
            Acknowledged::SendPubrel => {
                self.note_delivery(session_key, released.as_ref());
                if let Some(delivery) = released
                    && self.clients.write_release(number, &delivery, id)
                {
                    waits = self.clients.store.waits_written();
                }
                ReasonCode::Success
            }
            Acknowledged::Unknown if session.outbound.contains(id) => {
                return self.wrong_acknowledgement(key, now, out);
            }
            Acknowledged::Unknown => {
                self.clients.counters.packets_pubrec_missed += 1;
                ReasonCode::PacketIdentifierNotFound
            }
        };
        if refused {
            // [v5 4.3.3-4]: only a reason code below 0x80 is answered.
            return Step::Done;
        }
        let waits = self.clients.if_strict(key, waits);
        let ack = (AckKind::Pubrel, id, reason);
        self.clients.send_ack_after(key, ack, waits, out);
        Step::Done
    }

    pub(crate) fn handle_pubcomp(
        &mut self,
        key: ConnectionKey,
        ack: &Ack<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.packets_pubcomp_received += 1;
        self.clients.note_ack(key, ack.packet_id, now);
        let step = self.finish_exchange(key, ack.packet_id, Outbound::pubcomp, now, out);
        step.unwrap_or_else(|| {
            self.clients.counters.packets_pubcomp_missed += 1;
            Step::Done
        })
    }

    /// Applies an acknowledgement that ends an exchange; `None` if there is none to end.
    fn finish_exchange(
        &mut self,
        key: ConnectionKey,
        id: PacketId,
        acknowledge: impl FnOnce(&mut Outbound, PacketId) -> Acknowledged,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        let Some((session_key, session)) = self.clients.session_of(key) else {
            return Some(Step::Gone);
        };
        let number = session.number;
        match acknowledge(&mut session.outbound, id) {
            Acknowledged::Done(delivery) => {
                self.clients.write_completion(number, delivery.as_ref(), id);
                self.note_delivery(session_key, delivery.as_ref());
                self.complete_delivery(session_key, now, out);
            }
            Acknowledged::Unknown if session.outbound.contains(id) => {
                return Some(self.wrong_acknowledgement(key, now, out));
            }
            Acknowledged::SendPubrel | Acknowledged::Unknown => return None,
        }
        Some(Step::Done)
    }

    /// A client has acknowledged a delivery.
    fn note_delivery(&mut self, key: SessionKey, delivery: Option<&Delivery>) {
        if let Some(delivery) = delivery
            && delivery.message().publisher() == PublisherId::BROKER
        {
            self.publish_receipt(key, delivery.message(), Receipt::Delivered);
        }
    }

    /// Publishes a receipt for a session's copy of `message`, if that is a command.
    pub(crate) fn publish_receipt(&mut self, key: SessionKey, message: &Message, receipt: Receipt) {
        if let Some(serial) = Receipt::command_of(message)
            && let Some(session) = self.clients.sessions.get(key)
            && let Ok(topic) = TopicName::try_from(Receipt::topic(serial).as_str())
        {
            let payload = receipt.payload(session.client.as_str());
            let receipt = MessageRef {
                topic: topic.as_ref(),
                payload: payload.as_bytes(),
                properties: &[],
                qos: Qos::AtLeastOnce,
                retain: false,
                expiry: Expiry::NEVER,
                received_at: self.clients.now,
                publisher: PublisherId::BROKER,
                provenance: Provenance::NONE,
            };
            self.internal
                .push(Arc::new(receipt.to_message()), Vec::new());
        }
    }

    /// A message in flight awaits another type of acknowledgement, \[v311 4.8.0-1\].
    fn wrong_acknowledgement(
        &mut self,
        key: ConnectionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.disconnect_violator(key, Violation::WrongAcknowledgement, now, out)
    }

    pub(crate) fn handle_pubrel(
        &mut self,
        key: ConnectionKey,
        ack: &Ack<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.packets_pubrel_received += 1;
        let Some((session_key, _)) = self.clients.session_of(key) else {
            return Step::Gone;
        };
        // [v5 4.3.3-5]: PUBREL answers PUBREC, which is still waiting for the disk.
        if self.clients.is_strict(key)
            && self
                .clients
                .is_exchange_unsynced(session_key, ack.packet_id)
        {
            return self.disconnect_violator(key, Violation::EarlyPubrel, now, out);
        }
        let mut waits = Watermarks::NONE;
        if self.clients.close_exchange(session_key, ack.packet_id) {
            let written = self.clients.store.waits_written();
            waits = self.clients.if_strict(key, written);
        }
        let Some((_, session)) = self.clients.session_of(key) else {
            return Step::Gone;
        };
        // [v5 4.3.3-11], [v311 4.3.3-2].
        let reason = session.inbound.pubrel(ack.packet_id);
        if reason.is_error() {
            self.clients.counters.packets_pubrel_missed += 1;
        }
        let ack = (AckKind::Pubcomp, ack.packet_id, reason);
        self.clients.send_ack_after(key, ack, waits, out);
        Step::Done
    }

    /// Counts a completed delivery and refills the in-flight window.
    fn complete_delivery(&mut self, session: SessionKey, now: Instant, out: &mut Outputs) {
        self.clients.counters.messages_acked += 1;
        self.pump(session, now, out);
    }

    /// Sends a client its queued messages, then the retained messages for new subscriptions.
    pub(crate) fn pump(&mut self, session: SessionKey, now: Instant, out: &mut Outputs) {
        if self.clients.pump(session, now, out) {
            self.replay(session, now, out);
        }
        self.clients.backpressure.recheck(session);
    }

    /// The driver has sent bytes: a slow client may have caught up.
    pub(crate) fn handle_sent(
        &mut self,
        key: ConnectionKey,
        bytes: u32,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let Some(unsent) = connection.unsent.checked_sub(bytes) else {
            if !self.forward_event(key, TransportEvent::Sent(bytes)) {
                self.bug(key, "more bytes were sent than there were", now, out);
            }
            return;
        };
        connection.unsent = unsent;
        if connection.congested || connection.has_backlog {
            self.resume_sending(key, bytes, now, out);
        }
    }

    fn resume_sending(&mut self, key: ConnectionKey, bytes: u32, now: Instant, out: &mut Outputs) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let session = connection.session;
        connection.has_backlog = false;
        if (!connection.congested || self.clients.adapt_send_limit(key, bytes, out))
            && let Some(session) = session
        {
            self.pump(session, now, out);
        }
    }
}
