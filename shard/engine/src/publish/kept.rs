//! Publishes that the broker keeps: for later, or as retained messages.

use shard_topics::TopicKey;
use wire_message::{Instant, MessageRef};
use wire_mqtt::{Publish, ReasonCode};

use crate::connection::SessionKey;
use crate::delayed::DelayError;
use crate::engine::Engine;
use crate::entry::Entry;
use crate::hold::Wait;
use crate::key::ConnectionKey;
use crate::output::Outputs;
use crate::parcel::Parcel;
use crate::persist::Waits;
use crate::receive::Step;
use crate::requests::Request;

impl Engine {
    /// Takes a PUBLISH for later, if its topic says so.
    pub(super) fn publish_later(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        publish: &Publish<'_>,
        message: &MessageRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        let before = self.clients.journal.operations();
        self.clients.journal.begin();
        let reason = match self.delay(message, now) {
            Ok(false) => return None,
            Ok(true) => ReasonCode::Success,
            Err(DelayError::Full) => ReasonCode::QuotaExceeded,
            Err(DelayError::Topic) => ReasonCode::TopicNameInvalid,
        };
        if reason.is_error() {
            let clients = &mut self.clients;
            clients.deny_topic(session, publish, message.topic, reason, out);
            return Some(self.refuse_publish(key, publish, reason, out));
        }
        let taking = self.taking(session, publish, now);
        if let Some(taking) = &taking {
            self.write_receipt(taking, 0);
        }
        let waits = self.clients.waits_since(before);
        if let Some(taking) = &taking {
            self.note_exchange(session, taking, &waits);
        }
        self.acknowledge(key, publish, reason, waits, out);
        Some(Step::Done)
    }

    /// Has the topic's owner retain the message; what must be durable for that, or `None` if it is
    /// under way.
    pub(super) fn retain(
        &mut self,
        key: ConnectionKey,
        parcel: &mut Parcel<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Waits> {
        let connection = self.clients.connections.get_mut(key)?;
        let hold = connection.hold.as_ref();
        if let Some(waits) = hold.and_then(|hold| hold.stored.clone()) {
            return Some(waits);
        }
        let topic = TopicKey::new(parcel.message().topic, self.place.seed);
        let owner = topic.owner(self.place.shards);
        let message = parcel.owned().clone();
        if owner == self.place.shard {
            let before = self.clients.journal.operations();
            self.store_retained(&message, now);
            let waits = self.clients.waits_since(before);
            // It must not be stored again if the packet is held.
            let connection = self.clients.connections.get_mut(key)?;
            connection.hold_mut().stored = Some(waits.clone());
            return Some(waits);
        }
        if self.links.is_behind(owner) {
            self.hold_for_store(key, now);
            return None;
        }
        let id = self.requests.insert(Request::Store(key));
        self.links
            .push(owner, Entry::RetainedStore(id, message), out);
        self.hold(key, Wait::Stored);
        None
    }
}
