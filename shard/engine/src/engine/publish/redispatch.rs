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

use store_model::Operation;
use wire_message::Message;

use super::Scope;
use crate::clients::MovedEntry;
use crate::engine::Engine;
use crate::group_backlog::{Taken, is_memory_only};
use crate::interface::Outputs;
use crate::key::{InternalKey, SessionKey};
use crate::metrics::Discard;

impl Engine {
    /// Sends a message to another member of its group, and removes its queue entry if it has one.
    pub(crate) fn redispatch(
        &mut self,
        Taken {
            message,
            group,
            entry,
        }: Taken,
    ) -> InternalKey {
        self.clients.counters.delivery_redispatched += 1;
        let group = self.backlog_handler().group_or_queue(group, &message);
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
            let (message, entry) = (Arc::clone(message), None);
            self.redispatch(Taken {
                message,
                group,
                entry,
            });
            return false;
        }
        self.clients.counters.delivery_redispatched += 1;
        let group = self.backlog_handler().group_or_queue(group, message);
        self.outbox_writer()
            .write_for_group(partition, group, None, message);
        true
    }

    /// Offers the groups' messages of a session whose connection has ended. Call it before its queue is evicted.
    pub(crate) fn offer_pending(&mut self, key: SessionKey) {
        if self.clients.sessions.stored(key).is_some() {
            // Eviction would drop these messages of QoS 0.
            for taken in self.backlog_handler().take_queued(key, is_memory_only) {
                self.redispatch(taken);
            }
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
        let mut all = self.backlog_handler().take_sent(key, is_memory_only);
        all.extend(self.backlog_handler().take_queued(key, is_memory_only));
        for taken in all {
            let item = self.redispatch(taken);
            self.internal.set_discard_reason(item, reason);
        }
        if !is_stored {
            self.backlog_handler().discard_begun(key);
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
}
