//! Storing a client's publish as a delayed or retained message.

use core::time::Duration;
use std::sync::Arc;

use shard_topics::TopicKey;
use wire_message::{Instant, Message, MessageRef, Qos};
use wire_mqtt::{Publish, ReasonCode};

use super::delayed::DelayError;
use crate::clients::{RetainOutcome, RetainedPacket, Wait, limit};
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{NotRetained, Outputs, Retaining, RingMessage};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::Watermarks;
use crate::retained::Excess;
use crate::routing::{Envelope, Request};

/// When a message is offered again that its topic's owner could not take yet.
const OWNER_RETRY: Duration = Duration::from_millis(20);

impl Engine {
    /// Rejects a PUBLISH that is too large to retain, and schedules one with a `$delayed` topic.
    pub(super) fn delay_publish(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        publish: &Publish<'_>,
        message: &MessageRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        let size_max = self.clients.settings.retained.payload_bytes_max as usize;
        if publish.retain && publish.payload.len() > size_max {
            // Known now, whether the message is retained at once or after a delay.
            Excess::TooLarge.count(&mut self.clients.counters);
            return Some(self.refuse_unretained(key, publish, NotRetained::TooLarge, now, out));
        }
        self.clients.store.journal_mut().begin();
        if !self.is_delayed_topic(message.topic) {
            return None;
        }
        let waits = match self.delay(message, (Some(session), None), now, out) {
            Ok(waits) => waits,
            Err(DelayError::Unavailable) => return Some(self.clients.park_for_store(key, now)),
            Err(DelayError::Full) => {
                let limit = limit::DELAYED_MESSAGES;
                return Some(self.refuse_over_limit(key, publish, limit, now, out));
            }
            Err(DelayError::TenantFull) => {
                let limit = limit::TENANT_DELAYED;
                return Some(self.refuse_over_limit(key, publish, limit, now, out));
            }
            Err(error @ (DelayError::TooLong | DelayError::Topic)) => {
                let (clients, reason) = (&mut self.clients, ReasonCode::TopicNameInvalid);
                if error == DelayError::TooLong {
                    clients.note_limit(session, limit::DELAY, Some(message.topic.as_str()));
                }
                clients.deny_topic(session, publish, message.topic, reason, out);
                return Some(self.refuse_publish(key, publish, reason, out));
            }
        };
        if let Some(dedup_tag) = &self.clients.dedup_tag_for(session, publish, now) {
            self.clients.write_dedup_record(dedup_tag, 0);
            self.clients.note_exchange(session, dedup_tag, &waits);
        }
        self.acknowledge(key, publish, ReasonCode::Success, waits, out);
        Some(Step::Done)
    }

    /// Retains the message on its topic's owner and returns the watermarks of the write.
    ///
    /// # Errors
    ///
    /// The packet's outcome if it is parked or rejected.
    pub(super) fn retain(
        &mut self,
        key: ConnectionKey,
        (publish, retaining): (&Publish<'_>, Retaining),
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Watermarks, Step> {
        if self.retain_outcome(key).is_none() {
            let topic = TopicKey::new(envelope.message().topic, self.info.seed);
            if self.rings.is_behind(topic.owner(self.info.shards)) {
                return Err(self.clients.park_for_store(key, now));
            }
            let message = (envelope.owned().clone(), publish.qos, retaining);
            self.begin_retaining(key, message, RetainedPacket::SINGLE, now, out);
            if self.parks_for_retaining(key) {
                return Err(Step::Parked);
            }
        }
        let outcome = self.retain_outcome(key).cloned().ok_or(Step::Gone)?;
        outcome.map_err(|why| self.refuse_unretained(key, publish, why, now, out))
    }

    /// Parks the PUBLISH of a connection that is older than a long pause of this shard, unless it is retained already.
    pub(super) fn park_after_pause(
        &mut self,
        key: ConnectionKey,
        is_retained: bool,
        now: Instant,
    ) -> Option<Step> {
        if self.retain_outcome(key).is_some_and(Result::is_ok) {
            return None;
        }
        let until = self.hold_after_pause(key, is_retained, now)?;
        Some(self.retain_later(key, until))
    }

    /// Parks a PUBLISH, and forgets the outcomes for it and the following ones, so that they are retained in order.
    fn retain_later(&mut self, key: ConnectionKey, until: Instant) -> Step {
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.pending_mut().retained.clear();
        }
        self.clients.park(key, Wait::Recovery(until));
        self.clients.arm_connection(key, until);
        Step::Parked
    }

    fn retain_outcome(&self, key: ConnectionKey) -> Option<&RetainOutcome> {
        self.clients.pending(key)?.retained.front()
    }

    /// Asks the owner to retain the message of `packet`, which has the given QoS.
    pub(super) fn begin_retaining(
        &mut self,
        key: ConnectionKey,
        (message, qos, retaining): (Arc<Message>, Qos, Retaining),
        packet: RetainedPacket,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let is_urgent = connection.strict && qos != Qos::AtMostOnce;
        let place = connection.pending_mut().retained.push(packet);
        let owner = TopicKey::new(message.topic(), self.info.seed).owner(self.info.shards);
        if owner == self.info.shard {
            let before = self.clients.store.journal().operations();
            let stored = self.store_retained(&message, retaining, now, out);
            let outcome = stored.map(|()| self.clients.store.waits_since(before));
            self.packet_retained(key, place, outcome, out);
        } else {
            let id = self.rings.register(Request::Store(key, place));
            let entry = RingMessage::RetainedStore(id, message, retaining, is_urgent);
            self.rings.push(owner, entry, out);
        }
    }

    /// Parks the connection if other shards are still to answer for its retained messages.
    pub(super) fn parks_for_retaining(&mut self, key: ConnectionKey) -> bool {
        let pending = self.clients.pending(key);
        let waits = pending.is_some_and(|it| !it.retained.is_complete());
        if waits {
            self.clients.park(key, Wait::Stored);
        }
        waits
    }

    /// Records whether the topic's owner retained a packet's message, and resumes the connection after the last answer.
    pub(crate) fn packet_retained(
        &mut self,
        key: ConnectionKey,
        place: usize,
        outcome: RetainOutcome,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let packets = &mut connection.pending_mut().retained;
        packets.complete(place, outcome);
        if packets.is_complete() {
            self.clients.resume(key, Wait::Stored, out);
        }
    }

    fn refuse_unretained(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        why: NotRetained,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let limit = match why {
            NotRetained::Memory => limit::MEMORY,
            NotRetained::TenantFull => limit::TENANT_RETAINED,
            NotRetained::TooLarge => limit::RETAINED_PAYLOAD,
            NotRetained::Full | NotRetained::Superseded => limit::RETAINED_TOTAL,
            NotRetained::Fetching => return self.retain_later(key, now + OWNER_RETRY),
        };
        self.refuse_over_limit(key, publish, limit, now, out)
    }
}
