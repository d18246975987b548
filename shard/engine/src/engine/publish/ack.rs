//! Acknowledging or refusing a PUBLISH.

use wire_message::{Instant, MessageRef, Qos, TopicRef};
use wire_mqtt::{AckKind, PacketId, Publish, ReasonCode};

use super::rules::Ack;
use crate::admission::TenantTotal;
use crate::clients::{Authorization, Wait, limit};
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{Block, Cause, MemoryPressure, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::Watermarks;

impl Engine {
    /// Rejects a PUBLISH. An MQTT 3.x client gets a normal acknowledgement, \[v311 3.3.5-2\].
    pub(super) fn refuse_publish(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        reason: ReasonCode,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.messages_dropped += 1;
        self.acknowledge(key, publish, reason, Watermarks::NONE, out);
        Step::Done
    }

    /// Handles a denied or pending authorization. Returns `None` if the publish is allowed.
    pub(super) fn reject_unauthorized(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        authorization: &Authorization,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        let reason = match authorization {
            Authorization::Deferred => return Some(Step::Parked),
            Authorization::Disconnect => ReasonCode::NotAuthorized,
            Authorization::Known(verdicts) => verdicts.first()?.err()?,
        };
        self.clients.counters.packets_publish_auth_error += 1;
        if authorization.is_unavailable() {
            self.note_publish(key, publish, Cause::PublishUnchecked);
            return Some(self.end_hooked(key, publish, reason, now, out));
        }
        self.note_publish(key, publish, Cause::PublishDenied);
        if *authorization == Authorization::Disconnect {
            return Some(self.disconnect(key, reason, now, out));
        }
        Some(self.refuse_publish(key, publish, reason, out))
    }

    fn note_publish(&mut self, key: ConnectionKey, publish: &Publish<'_>, cause: Cause) {
        if let Some((session, _)) = self.clients.session_of(key) {
            let topic = publish.topic.map(TopicRef::as_str);
            self.clients.note(session, cause, topic);
        }
    }

    /// Rejects a PUBLISH that timed out waiting for the store. An MQTT 3.x client would read an
    /// acknowledgement as success, so it is disconnected instead.
    pub(super) fn refuse_unstored(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.store_refused += 1;
        self.note_publish(key, publish, Cause::PublishRefused);
        let reason = ReasonCode::QuotaExceeded;
        // A replicated session resends in order. If a refusal were lost instead, its later messages would overtake this one.
        let session = self.clients.session_of(key);
        let resends = session.is_some_and(|(_, it)| it.number.partition().is_some());
        if publish.qos == Qos::AtMostOnce || self.is_v5(key) && !resends {
            self.refuse_publish(key, publish, reason, out)
        } else {
            self.clients.counters.messages_dropped += 1;
            self.disconnect(key, reason, now, out)
        }
    }

    /// Pauses or refuses a publish if memory is short or a subscriber's queue is full.
    pub(super) fn hold_back_publish(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        message: &MessageRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        let is_memory_low = self.clients.memory.pressure() > MemoryPressure::Normal;
        let is_acknowledged = publish.qos != Qos::AtMostOnce;
        let block = is_acknowledged.then(|| self.clients.backpressure.block_of(message.topic));
        let block = block.flatten();
        if !is_memory_low && block.is_none() {
            return None;
        }
        // A message that is retained already must be routed too.
        let pending = self.clients.connections.get(key)?.pending.as_ref();
        if pending.is_some_and(|it| matches!(it.retained.front(), Some(Ok(_)))) {
            return None;
        }
        // Only the topic's owner knows whether a retained message needs more memory.
        let is_delayed = self.is_delayed_topic(message.topic);
        let from = if is_delayed {
            MemoryPressure::High
        } else {
            MemoryPressure::Critical
        };
        // Removing a retained message frees memory.
        let is_removal = publish.retain && publish.payload.is_empty() && !is_delayed;
        if !is_removal && self.clients.lacks_memory(from) {
            return Some(self.refuse_over_limit(key, publish, limit::MEMORY, now, out));
        }
        match block? {
            Block::Refuse => {
                self.clients.counters.messages_refused_queue_full += 1;
                Some(self.refuse_over_limit(key, publish, limit::SUBSCRIBER_QUEUE, now, out))
            }
            Block::FullQueue => {
                self.clients.counters.messages_refused_queue_full += 1;
                Some(self.refuse_over_limit(key, publish, limit::DECLARED_QUEUE, now, out))
            }
            // A client that is behind itself must be read, or its acknowledgements would never arrive.
            Block::Pause if self.clients.backpressure.is_blocking(session) => None,
            Block::Pause => {
                self.clients.counters.messages_paused += 1;
                self.clients.backpressure.pause(key);
                self.clients.park(key, Wait::Subscriber);
                Some(Step::Parked)
            }
        }
    }

    /// Refuses a message that exceeds `limit`. A 3.x client would take an acknowledgement for
    /// success, so it is disconnected instead.
    pub(super) fn refuse_over_limit(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        limit: &'static str,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        if let Some((session, _)) = self.clients.session_of(key) {
            let topic = publish.topic.map(TopicRef::as_str);
            self.clients.note_limit(session, limit, topic);
            self.clients
                .count_refusal(session, TenantTotal::MessagesRefused);
        }
        let reason = ReasonCode::QuotaExceeded;
        if publish.qos == Qos::AtMostOnce || self.is_v5(key) {
            return self.refuse_publish(key, publish, reason, out);
        }
        self.clients.counters.messages_dropped += 1;
        self.disconnect_over_limit(key, reason, limit, now, out)
    }

    /// Runs the rules on a message that has been routed, and acknowledges it.
    pub(super) fn finish_publish(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        message: &MessageRef<'_>,
        (reason, waits): (ReasonCode, Watermarks),
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let (qos, packet_id) = (publish.qos, publish.packet_id);
        let ack = Ack {
            qos,
            packet_id,
            reason,
        };
        if self.clients.rules.is_active() && !self.is_delayed_topic(message.topic) {
            let message = (message, publish.dup);
            self.tap_publish((key, session), message, (ack, waits), now, out);
        } else {
            self.send_acknowledgement(key, ack, waits, out);
        }
        Step::Done
    }

    /// Sends PUBACK or PUBREC, as the quality of service demands, when `waits` allows.
    ///
    /// # Specification
    ///
    /// \[v5 4.3.2-4\], \[v5 4.3.3-8\], \[v311 4.3.2-2\], \[v311 4.3.3-2\].
    pub(super) fn acknowledge(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        reason: ReasonCode,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        let (qos, packet_id) = (publish.qos, publish.packet_id);
        let ack = Ack {
            qos,
            packet_id,
            reason,
        };
        self.send_acknowledgement(key, ack, waits, out);
    }

    /// Like [`Self::acknowledge`], without needing the packet.
    pub(super) fn send_acknowledgement(
        &mut self,
        key: ConnectionKey,
        ack: Ack,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        let (Some(id), reason) = (ack.packet_id, ack.reason) else {
            return;
        };
        let waits = self.clients.if_strict(key, waits);
        match ack.qos {
            Qos::AtMostOnce => {}
            Qos::AtLeastOnce => {
                if let Some((_, session)) = self.clients.session_of(key) {
                    session.inbound.acknowledged();
                }
                let ack = (AckKind::Puback, id, reason);
                self.clients.send_ack_after(key, ack, waits, out);
            }
            Qos::ExactlyOnce => self.acknowledge_qos2(key, id, reason, waits, out),
        }
    }

    fn acknowledge_qos2(
        &mut self,
        key: ConnectionKey,
        id: PacketId,
        reason: ReasonCode,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        let has_reason_codes = self.is_v5(key);
        let Some((session_key, session)) = self.clients.session_of(key) else {
            return;
        };
        if reason.is_error() && has_reason_codes {
            session.inbound.refused(id);
        } else {
            self.clients.arm_release(session_key);
        }
        let ack = (AckKind::Pubrec, id, reason);
        self.clients.send_ack_after(key, ack, waits, out);
    }
}
