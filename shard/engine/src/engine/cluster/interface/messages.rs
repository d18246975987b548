//! The cluster's interface for messages, in the order in which a PUBLISH meets it.

use std::sync::Arc;

use shard_topics::FilterId;
use store_model::{Append, Number, Sequence, StoredRetained};
use wire_message::{Instant, Message, MessageRef, Qos, ShardId, ShardSet, TopicFilter};
use wire_mqtt::Publish;

use crate::clients::Clients;
use crate::engine::Engine;
use crate::engine::cluster::Cluster;
use crate::engine::cluster::link::Expected;
use crate::engine::cluster::retained::Availability;
use crate::engine::publish::{
    DelayError, DeliveryMode, InternalPublishes, OutboxRecord, RoutePlan, Routed, Scope,
};
use crate::interface::{GroupPick, Interested, NotRetained, Outputs, Retaining};
use crate::key::{ConnectionKey, InternalKey, SessionKey};
use crate::persistence::{DurableWaiter, Watermarks};
use crate::routing::{Envelope, Router};

/// A change to this shard's retained messages.
#[derive(Debug)]
pub(crate) enum RetainedEvent<'a> {
    /// A client or an operator has written this message. An empty payload removes the topic's.
    Written(&'a Arc<Message>),
    /// This one has expired.
    Expired(&'a Message),
    /// This one has been read from the store at the start.
    Restored(StoredRetained),
}

/// Publishes.
impl Engine {
    /// Until when a client's PUBLISH must wait, because its connection is older than a long pause of this shard.
    /// If the node was marked as failed meanwhile, the cluster closes the connection instead.
    pub(crate) fn hold_after_pause(
        &mut self,
        key: ConnectionKey,
        is_retained: bool,
        now: Instant,
    ) -> Option<Instant> {
        let accepted_at = self.clients.connections.get(key)?.accepted_at;
        let state = self.cluster.replicated.as_mut()?;
        state.hold_publish(key, accepted_at, is_retained, now)
    }

    /// Whether a client's message must be parked, because the outputs of the selected rules could not be sent on.
    pub(crate) fn waits_for_leaders(&mut self) -> bool {
        // A republished message may reach a buffer too.
        self.cluster.is_replicated()
            && (self.clients.rules.selects_buffer() || !self.cluster.has_room_for_addressed())
            && !self.cluster.admits_addressed()
    }

    /// Whether a client's message must be parked, because the outbox of this shard's partitions is full or has an earlier message of that client.
    pub(crate) fn waits_for_outbox(
        &mut self,
        session: SessionKey,
        message: &MessageRef<'_>,
    ) -> bool {
        let state = self.cluster.replicated.as_mut();
        state.is_some_and(|it| it.waits_for_outbox(session, message, &self.clients))
    }

    /// Stores a delayed message in the partition of its client. A rule's stays on this shard if possible.
    /// Only if sessions are replicated.
    pub(crate) fn delay_in_cluster(
        &mut self,
        session: Option<SessionKey>,
        (due, message): (Instant, Arc<Message>),
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Watermarks, DelayError> {
        self.delay_replicated(session, self.info.clock.at(due), message, now, out)
    }

    /// Whether a retained PUBLISH must be parked before it enters the outbox: a later leader would acknowledge its repetition
    /// without retaining it.
    pub(crate) fn awaits_retained_copy(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        qos: Qos,
        retained: &Watermarks,
    ) -> bool {
        if self.cluster.is_replicated()
            && qos == Qos::ExactlyOnce
            && self.clients.sessions.stored(session).is_some()
            && self.clients.is_strict(key)
            && let Some(unmet) = self.clients.store.unmet(retained)
        {
            self.clients.store.journal_mut().request_sync();
            self.clients.store.register(unmet, DurableWaiter::Parked);
            return true;
        }
        false
    }

    /// Commits a replicated session's QoS 2 message to its outbox in place of routing it, and returns what PUBREC waits for.
    /// `None` for any other message.
    pub(crate) fn commit_to_outbox(
        &mut self,
        session: SessionKey,
        publish: &Publish<'_>,
        envelope: &mut Envelope<'_>,
    ) -> Option<Watermarks> {
        self.cluster.replicated.as_ref()?;
        self.outbox_writer()
            .publish_to_outbox(session, publish.packet_id, envelope)
    }

    /// Sends a QoS 1 or 2 message that replicated sessions may want, and keeps it until their leaders have confirmed it.
    /// `None` if the caller sends it, as always on a standalone broker. `storing` are the shards with stored subscribers.
    pub(crate) fn send_to_leaders(
        &mut self,
        envelope: &mut Envelope<'_>,
        (plan, storing): (RoutePlan<'_>, &ShardSet),
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Routed> {
        let needs_confirmation = self.cluster.is_replicated()
            && (!storing.is_empty()
                || !plan.route.groups.is_empty()
                || envelope.outbox_record.is_some()
                || plan.scope != Scope::All);
        needs_confirmation.then(|| self.send_replicated(envelope, plan, now, out))
    }

    /// Delivers a message that was sent in that way to this shard's sessions. Returns false for any other.
    pub(crate) fn deliver_as_leader(
        &mut self,
        envelope: &mut Envelope<'_>,
        (matches, picks): (&[FilterId], &[GroupPick]),
        mode: DeliveryMode,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let is_tagged = envelope.tag.is_some();
        if is_tagged {
            self.deliver_tagged(envelope, matches, mode, picks, now, out);
        }
        is_tagged
    }

    /// Sends an outbox record to the partition of the group member that it is assigned to, and returns what to wait for.
    /// `None` if there is no room; the internal publishes are then unblocked later. Only if sessions are replicated.
    pub(crate) fn send_to_member(
        &mut self,
        record: OutboxRecord,
        message: Arc<Message>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Watermarks> {
        let has_room = self.cluster.admits_addressed();
        has_room.then(|| self.send_assigned(record, message, now, out))
    }

    /// Takes the outputs of rules for the partitions of their action buffers, and returns what to wait for.
    /// A standalone broker leaves them to the caller.
    pub(crate) fn send_rule_outputs(
        &mut self,
        appends: &mut Vec<Append>,
        out: &mut Outputs,
    ) -> Watermarks {
        if !self.cluster.is_replicated() {
            return Watermarks::NONE;
        }
        self.send_entries(core::mem::take(appends), out)
    }
}

impl Cluster {
    /// Records that a ring entry has a QoS 1 or 2 message that is awaited, perhaps by a client. Returns false unless `to` is a live node.
    pub(crate) fn expect_receipt(
        &mut self,
        (to, entry): (ShardId, u64),
        publisher: Option<ConnectionKey>,
        sent_at: Instant,
    ) -> bool {
        let is_live = self.liveness.is_live(to);
        if is_live {
            let frame = Expected {
                entry,
                publisher,
                sent_at,
            };
            self.receipts.expect(to, frame);
        }
        is_live
    }

    /// Makes the acknowledgement of the last such message wait until the live nodes among `targets` have it.
    pub(crate) fn await_receipts(&self, targets: &ShardSet, waits: &mut Watermarks) {
        let nodes = targets.iter().filter(|it| self.liveness.is_live(*it));
        self.receipts.await_last(&nodes.collect(), waits);
    }

    /// Makes an internal publish ready once its record in a partition's outbox is committed, and all earlier ones are routed.
    /// `batch` has the record, unless that was loaded. Only if sessions are replicated.
    pub(crate) fn release_in_order(
        &mut self,
        (item, record, message): (InternalKey, Number, &Message),
        batch: Option<Sequence>,
        clients: &mut Clients,
        internal: &mut InternalPublishes,
    ) {
        let state = self.replication();
        state.push_record(item, record, message, batch);
        state.advance_outbox(clients, internal);
    }
}

/// Retained messages.
impl Engine {
    /// Whether a message may be retained now. Always on a standalone broker.
    pub(crate) fn admit_retained(
        &mut self,
        message: &Message,
        retaining: Retaining,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), NotRetained> {
        if matches!(
            retaining,
            Retaining::RecoveredWill | Retaining::RetainedWill
        ) {
            return self.check_recovered_will(message, retaining, now, out);
        }
        let state = self.cluster.replicated.as_ref();
        let state = state.filter(|_| retaining == Retaining::Client);
        if state.is_some_and(|it| it.holds_retained(message.received_at(), now)) {
            return Err(NotRetained::Fetching);
        }
        Ok(())
    }

    /// Stores a change, and passes it on to the other nodes. Only in a cluster, in place of a write to the journal.
    pub(crate) fn replicate_retained(&mut self, event: RetainedEvent<'_>, now: Instant) {
        match event {
            RetainedEvent::Written(message) => {
                self.replicate(now, |it| it.write(message));
                self.cluster
                    .copy_retained(message, self.clients.store.journal());
            }
            RetainedEvent::Expired(message) => self.replicate(now, |it| it.expire(message)),
            RetainedEvent::Restored(stored) => self.replicate(now, |it| it.restore(stored)),
        }
    }

    /// Whether this shard has its retained messages that match a filter. If not, starts fetching them, and the caller must retry.
    pub(crate) fn has_retained_for(
        &mut self,
        filter: &TopicFilter,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let availability = self.replicate(now, |it| it.fetch(filter, out));
        availability == Availability::Local
    }

    /// Drops up to `budget` tombstones of retained messages that are surplus or expired refusals, and returns their number.
    pub(crate) fn sweep_tombstones(&mut self, budget: usize, now: Instant) -> usize {
        self.note_absent_nodes(now);
        self.replicate(now, |it| it.sweep_tombstones(budget))
    }
}

/// Filters.
impl Cluster {
    /// Takes the filter of an ended subscription, to withdraw it once the end is committed. Returns it if the
    /// caller must withdraw it now, because its `session` is not replicated.
    pub(crate) fn defer_withdrawal(
        &mut self,
        session: Option<Number>,
        interested: Interested,
    ) -> Option<Interested> {
        let partition = session.and_then(Number::partition);
        let Some((state, partition)) = self.replicated.as_mut().zip(partition) else {
            return Some(interested);
        };
        state.withdraw_after_commit(partition, interested);
        None
    }

    /// The shard `from` withdraws a filter that this shard owns. Returns whether the filter must remain, because
    /// its stored subscription may have moved to another node.
    pub(crate) fn filter_withdrawn(
        &mut self,
        ended: &Interested,
        from: ShardId,
        router: &mut Router,
    ) -> bool {
        let is_kept = self.keeps_filter(ended, from);
        self.update_fallback(router, self.members.own_shard());
        is_kept
    }
}
