//! Storing a client's publish as a delayed or retained message.

use shard_topics::TopicKey;
use wire_message::{Instant, MessageRef};
use wire_mqtt::{Publish, ReasonCode};

use super::delayed::DelayError;
use crate::clients::{Wait, limit};
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::engine::subscribe::Excess;
use crate::interface::{NotRetained, Outputs, Retaining, RingMessage};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::Watermarks;
use crate::routing::{Envelope, Request};

impl Engine {
    /// Takes a PUBLISH for later, if its topic says so, and refuses one that is too large to retain.
    pub(super) fn publish_later(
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
        let before = self.clients.store.journal().operations();
        self.clients.store.journal_mut().begin();
        match self.delay(message, now) {
            Ok(false) => return None,
            Ok(true) => {}
            Err(DelayError::Full) => {
                let limit = limit::DELAYED_MESSAGES;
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
        }
        let taking = self.taking(session, publish, now);
        if let Some(taking) = &taking {
            self.write_receipt(taking, 0);
        }
        let waits = self.clients.waits_since(before);
        if let Some(taking) = &taking {
            self.note_exchange(session, taking, &waits);
        }
        self.acknowledge(key, publish, ReasonCode::Success, waits, out);
        Some(Step::Done)
    }

    /// Has the topic's owner retain the message, and returns what must be durable for that.
    ///
    /// # Errors
    ///
    /// What became of the packet if it is held or refused.
    pub(super) fn retain(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Watermarks, Step> {
        let connection = self.clients.connections.get(key).ok_or(Step::Gone)?;
        let pending = connection.pending.as_ref();
        if let Some(waits) = pending.and_then(|it| it.stored.clone()) {
            return Ok(waits);
        }
        if let Some(why) = pending.and_then(|it| it.not_retained) {
            return Err(self.refuse_unretained(key, publish, why, now, out));
        }
        let topic = TopicKey::new(envelope.message().topic, self.info.seed);
        let owner = topic.owner(self.info.shards);
        let message = envelope.owned().clone();
        if owner == self.info.shard {
            let before = self.clients.store.journal().operations();
            if let Err(why) = self.store_retained(&message, Retaining::Client, now, out) {
                return Err(self.refuse_unretained(key, publish, why, now, out));
            }
            let waits = self.clients.waits_since(before);
            // It must not be stored again if the packet is held.
            let connection = self.clients.connections.get_mut(key).ok_or(Step::Gone)?;
            connection.pending_mut().stored = Some(waits.clone());
            return Ok(waits);
        }
        if self.rings.is_behind(owner) {
            return Err(self.park_for_store(key, now));
        }
        let id = self.rings.register(Request::Store(key));
        let entry = RingMessage::RetainedStore(id, message, Retaining::Client);
        self.rings.push(owner, entry, out);
        self.park(key, Wait::Stored);
        Err(Step::Parked)
    }

    fn refuse_unretained(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        why: NotRetained,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let limit = if why == NotRetained::TooLarge {
            limit::RETAINED_PAYLOAD
        } else {
            limit::RETAINED_TOTAL
        };
        self.refuse_over_limit(key, publish, limit, now, out)
    }
}
