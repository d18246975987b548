//! Storing sessions and retained messages that are copied from another broker. Nothing is routed, so no rule runs.

use std::sync::Arc;

use shard_session::SessionExpiry;
use shard_topics::TopicKey;
use store_model::{Operation, SessionKind, StoredSession};
use wire_message::{Instant, Qos};

use crate::clients::Clients;
use crate::engine::Engine;
use crate::interface::{
    AdminReply, ControlRequestId, CopyOutcome, MemoryPressure, NotRetained, Outputs,
    PublishRequest, RetainedCopy, Retaining, SessionCopy,
};
use crate::key::SessionKey;
use crate::persistence::ENTRY_BYTES;
use crate::routing::{DeliveryOptions, Envelope};

impl Engine {
    /// Creates or completes a session. Returns `None` if the reply follows when it is durable and its filters are in force.
    pub(super) fn copy_session(
        &mut self,
        id: ControlRequestId,
        copy: &SessionCopy,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let unchanged = self.write_copy(id, copy, now, out).err()?;
        Some(AdminReply::SessionCopied(unchanged, Vec::new()))
    }

    fn write_copy(
        &mut self,
        id: ControlRequestId,
        copy: &SessionCopy,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), CopyOutcome> {
        let partition = self.admit_copy(copy)?;
        let existing = self.clients.find(copy.client.as_str());
        let session = existing.and_then(|key| self.clients.sessions.get(key));
        let is_same =
            session.map(|it| self.info.clock.at(it.detached_at)) == copy.record.detached_at;
        if session.is_some_and(|it| !it.is_imported()) || copy.is_append && !is_same {
            return Err(CopyOutcome::Kept);
        }
        if let Some(key) = existing {
            if is_same {
                self.complete_copy(id, key, copy, now, out);
                return Ok(());
            }
            self.end_session(key, now, out);
        }
        let since = copy
            .record
            .detached_at
            .map_or(now, |at| self.info.clock.instant(at));
        let end = SessionExpiry::of(copy.record.expiry_s).ends_at(since);
        if end.is_some_and(|end| end <= now) {
            return Err(CopyOutcome::Expired);
        }
        let number = self.clients.store.journal_mut().take_number();
        let mut stored = StoredSession {
            number: partition.map_or(number, |it| number.in_partition(it)),
            client: copy.client.clone(),
            // The writes may span batches, and recovery drops a partial session.
            kind: SessionKind::Partial(copy.record.clone()),
            will: None,
            subscriptions: Vec::new(),
            other_spellings: Vec::new(),
            stream: None,
        };
        self.clients
            .store
            .push(Operation::PutSession(Box::new(stored.head())));
        self.insert_restored_session(&stored, &copy.record, now);
        let key = self
            .clients
            .find(copy.client.as_str())
            .expect("it was inserted");
        if let Some(session) = self.clients.sessions.get_mut(key) {
            // Its queue is known to be empty.
            session.never_loaded = false;
        }
        self.clients.counters.session_created += 1;
        let added = self.clients.enqueue_copies(key, &copy.messages, now, out);
        let held = self.subscribe_copy(
            id,
            key,
            &copy.subscriptions,
            CopyOutcome::Created(added),
            out,
        );
        stored.kind = SessionKind::Client(copy.record.clone());
        self.clients
            .store
            .push(Operation::PutSession(Box::new(stored.head())));
        self.handle_subscribe_reply(held, now, out);
        Ok(())
    }

    fn complete_copy(
        &mut self,
        id: ControlRequestId,
        key: SessionKey,
        copy: &SessionCopy,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.broadcast_handler().catch_up(key, out);
        let (added, filters) = if copy.is_append {
            (
                self.clients.enqueue_copies(key, &copy.messages, now, out),
                &[][..],
            )
        } else {
            (0, &*copy.subscriptions)
        };
        let held = self.subscribe_copy(id, key, filters, CopyOutcome::Updated(added), out);
        self.handle_subscribe_reply(held, now, out);
    }

    /// Checks that this shard can write the session now, and returns its partition if it is replicated.
    fn admit_copy(&mut self, copy: &SessionCopy) -> Result<Option<u16>, CopyOutcome> {
        let client = copy.client.as_str();
        if self.home_of_client(client) != self.info.shard {
            return Err(CopyOutcome::Elsewhere);
        }
        let partition = self
            .cluster
            .partition_for_copy(client, self.clients.hash_of(client))?;
        let journal = self.clients.store.journal();
        if !journal.is_on() {
            return Err(CopyOutcome::NoStore);
        }
        if journal.holds_publishers() || self.clients.lacks_memory(MemoryPressure::High) {
            return Err(CopyOutcome::Busy);
        }
        Ok(partition)
    }

    /// Retains the messages of this shard's topics. Returns `None` if the reply follows when they are durable.
    pub(super) fn copy_retained(
        &mut self,
        id: ControlRequestId,
        copies: &[RetainedCopy],
        now: Instant,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        if self.clients.store.journal().holds_publishers() {
            return Some(AdminReply::Done(false));
        }
        let mut results = Vec::new();
        for (index, copy) in copies.iter().enumerate() {
            let topic = TopicKey::new(copy.message.topic.as_ref(), self.info.seed);
            if topic.owner(self.info.shards) == self.info.shard {
                results.push((index, self.retain_copy(copy, now, out)));
            }
        }
        let (reply, waits) = (
            AdminReply::RetainedCopied(results),
            self.clients.store.waits_written(),
        );
        self.clients.reply_when_durable(id, reply, waits, out);
        None
    }

    fn retain_copy(
        &mut self,
        copy: &RetainedCopy,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), NotRetained> {
        let message = self.clients.message_of(&copy.message, now);
        if !copy.overwrites {
            if let Ok(filter) = message.topic.as_str().try_into()
                && !self.has_retained_for(&filter, now, out)
            {
                return Err(NotRetained::Fetching);
            }
            if self.retained.messages().get(message.topic, now).is_some() {
                return Err(NotRetained::Superseded);
            }
        }
        self.store_retained(&Arc::new(message.to_message()), Retaining::Client, now, out)
    }
}

impl Clients {
    /// Appends the leading messages that fit, and returns their number. Nothing is evicted, so that a repeated copy changes nothing.
    fn enqueue_copies(
        &mut self,
        key: SessionKey,
        requests: &[Arc<PublishRequest>],
        now: Instant,
        out: &mut Outputs,
    ) -> usize {
        let refused = requests.iter().position(|request| {
            let message = Arc::new(self.message_of(request, now).to_message());
            let (mqtt, added) = (self.mqtt_of(key), (1, message.cost_bytes() as u64));
            if !self
                .sessions
                .get(key)
                .is_some_and(|it| it.fits(added, &mqtt.queue))
            {
                return true;
            }
            let options = DeliveryOptions {
                qos: request.qos.min(mqtt.connect.qos_max),
                retain: request.retain,
                ids: &[],
                group: None,
                group_hash: 0,
            };
            if !self.store.quota().has_room(ENTRY_BYTES + added.1) {
                return options.qos != Qos::AtMostOnce;
            }
            let before = self.counters.delivery_dropped_waiting_full;
            self.deliver(
                key,
                &options,
                &mut Envelope::shared(&message, now),
                now,
                out,
            );
            options.qos != Qos::AtMostOnce && self.counters.delivery_dropped_waiting_full > before
        });
        refused.unwrap_or(requests.len())
    }
}
