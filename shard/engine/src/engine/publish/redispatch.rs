//! Returning messages to their shared subscription. Until a member acknowledges a message, it belongs to the group.
//!
//! A stored message moves through the outbox: its queue entry is replaced by an outbox record atomically, and that is deleted
//! once the next member's entry is durable. Any other message moves in memory.
//!
//! Messages stay with a session for as long as it can keep them, and move when a member asks for them: see `group_backlog.rs`.
//!
//! # Specification
//!
//! MQTT 5.0 section 4.8.2: QoS 1 and unsent QoS 2 messages may go to another member, but sent QoS 2 messages may not,
//! \[v5 4.8.2-4\], \[v5 4.8.2-5\].

use std::sync::Arc;

use shard_session::Delivery;
use store_model::{Operation, StoredDelayed};
use wire_message::Message;
use wire_mqtt::PacketId;

use super::Scope;
use crate::clients::MovedEntry;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{InternalKey, SessionKey};
use crate::metrics::Discard;

impl Engine {
    /// Sends a message to another member of its group, and removes its queue entry if it has one.
    pub(super) fn redispatch(
        &mut self,
        message: Arc<Message>,
        group: u64,
        entry: Option<MovedEntry>,
    ) -> InternalKey {
        self.clients.counters.delivery_redispatched += 1;
        let group = self.group_or_queue(group, &message);
        let Some(MovedEntry { place, flight }) = entry else {
            return self
                .internal
                .push_to(Scope::Group(group), message, Vec::new());
        };
        let (journal, session) = (self.clients.store.journal_mut(), place.session);
        journal.begin_atomic();
        journal.push(Operation::Remove(place));
        if let Some(packet_id) = flight {
            journal.push(Operation::DropFlight { session, packet_id });
        }
        let item = self
            .outbox_writer()
            .write_for_group(session.partition(), group, None, &message);
        self.clients.store.journal_mut().end_atomic();
        item
    }

    /// Redispatches a message that has found no member on this shard. Returns whether it is in the outbox, as it must be if its
    /// sender takes this shard's next commit for proof that it is `stored`.
    /// Delaying that confirmation instead could deadlock two shards that return messages to each other.
    ///
    /// In a cluster, a shard that leads no partition has no outbox. Then the member had a clean session, or else the node's fencing
    /// token has changed and the sender picks again.
    #[cold]
    pub(super) fn redispatch_pick(
        &mut self,
        message: &Arc<Message>,
        group: u64,
        stored: bool,
    ) -> bool {
        let partition = self.cluster.outbox_partition();
        let has_outbox = self.clients.store.journal().can_write()
            && (partition.is_some() || !self.cluster.is_replicated());
        if !stored || !has_outbox {
            self.redispatch(Arc::clone(message), group, None);
            return false;
        }
        self.clients.counters.delivery_redispatched += 1;
        let group = self.group_or_queue(group, message);
        self.outbox_writer()
            .write_for_group(partition, group, None, message);
        true
    }

    /// Forwards an outbox record that a standalone broker has recovered.
    pub(crate) fn recover_for_group(&mut self, stored: &StoredDelayed) {
        self.outbox_writer()
            .queue_record(stored.key, &stored.message, None);
    }

    /// Redispatches the unacknowledged QoS 1 deliveries of groups that `is_taken` selects.
    pub(super) fn redispatch_sent(
        &mut self,
        key: SessionKey,
        is_taken: impl Fn(&Delivery) -> bool,
    ) -> Vec<InternalKey> {
        let session = self.clients.sessions.get_mut(key);
        let sent = session.map(|it| it.outbound.take_group_deliveries(is_taken));
        let sent = sent.into_iter().flatten();
        sent.filter_map(|(id, it)| self.redispatch_delivery(key, it, Some(id)))
            .collect()
    }

    /// Redispatches the unsent deliveries that `is_taken` selects, which must be of groups.
    pub(super) fn redispatch_queued(
        &mut self,
        key: SessionKey,
        is_taken: impl FnMut(&Delivery) -> bool,
    ) -> Vec<InternalKey> {
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return Vec::new();
        };
        let limits = &self.clients.settings.zone(session.zone).queue;
        let queued = session.queue.take_all(limits, is_taken);
        self.clients.queued -= queued.len() as u64;
        let queued = queued.into_iter();
        queued
            .filter_map(|it| self.redispatch_delivery(key, it, None))
            .collect()
    }

    /// Redispatches a delivery that has been taken from a session, with its packet ID if it was in flight.
    pub(crate) fn redispatch_delivery(
        &mut self,
        key: SessionKey,
        delivery: Delivery,
        id: Option<PacketId>,
    ) -> Option<InternalKey> {
        let group = self.router.group_of(&delivery)?;
        let entry = self.clients.sessions.take_entry(key, &delivery, id);
        Some(self.redispatch(delivery.into_message(), group, entry))
    }

    /// Offers the groups' messages of a session whose connection has ended. Call it before its queue is evicted.
    pub(crate) fn offer_pending(&mut self, key: SessionKey) {
        if self.clients.sessions.stored(key).is_some() {
            // Eviction would drop these messages of QoS 0.
            self.redispatch_queued(key, is_memory_only);
        }
        self.backlog_handler().hold_pending(key);
    }

    /// Handles a connection that closed before it finished resuming its session.
    pub(crate) fn abort_resume(&mut self, key: SessionKey, out: &mut Outputs) {
        let session = self.clients.sessions.get(key);
        if session.is_some_and(|session| session.connection.is_none()) {
            // During a takeover, the session still counted as online.
            self.set_group_presence(key, false, out);
            self.offer_pending(key);
            self.clients.evict_loaded_queue(key);
        }
    }

    /// Returns the messages of a session that ends to their groups. Those that find no member are discarded for `reason`.
    ///
    /// Returns true if its stored queue is kept for that. What remains there is counted when it is deleted.
    pub(crate) fn leave_to_groups(
        &mut self,
        key: SessionKey,
        reason: Discard,
        out: &mut Outputs,
    ) -> bool {
        let Some(session) = self.clients.sessions.get(key) else {
            return false;
        };
        let (is_stored, never_loaded) = (session.is_stored(), session.never_loaded);
        if session.is_drained() && session.outbound.is_empty() && !never_loaded {
            return false;
        }
        let mut items = self.redispatch_sent(key, is_memory_only);
        items.extend(self.redispatch_queued(key, is_memory_only));
        for item in items {
            self.internal.set_discard_reason(item, reason);
        }
        if !is_stored {
            self.discard_begun(key);
            return false;
        }
        let Some(queries) = self.backlog_handler().keep_queue(key, reason) else {
            return false;
        };
        self.stop_loading(key, out);
        // Eviction counts the QoS 0 messages that were never stored.
        self.clients.evict_queue(key);
        for (group, topic, leaving) in queries {
            self.find_members(group, &topic, leaving, out);
        }
        true
    }

    /// Discards the QoS 2 deliveries of groups that have begun, for a session that ends and is not stored.
    fn discard_begun(&mut self, key: SessionKey) {
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let begun = session.outbound.in_flight();
        let begun = begun.filter(|(_, it)| it.is_some_and(Delivery::is_group_qos2));
        let ids: Vec<_> = begun.map(|(id, _)| id).collect();
        for id in &ids {
            session.outbound.pubrec(*id, true, self.clients.now);
        }
        let (counters, lost) = (&mut self.clients.counters, ids.len() as u64);
        counters.delivery_dropped += lost;
        counters.delivery_dropped_session_ended += lost;
        counters.discard(Discard::GroupQos2, lost, session.client.as_str());
    }
}

fn is_memory_only(delivery: &Delivery) -> bool {
    delivery.has_group() && delivery.record().is_none()
}
