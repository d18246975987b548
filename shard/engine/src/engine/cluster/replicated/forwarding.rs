//! Writing QoS 2 messages and wills to the outbox, and forwarding them in the order that `outbox.rs` keeps.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::link::{MessageIdentity, ProducerId, ProducerNumber};
use shard_replication::PartitionId;
use store_model::{
    DelayedKey, Home, Number, Operation, Origin, Receipt, Sequence, StoredDelayed, UnixMillis,
};
use wire_message::{Message, MessageRef, Qos};
use wire_mqtt::PacketId;

use super::Replicated;
use super::assignment::split_header;
use super::wills::COPY_DUE;
use crate::clients::Clients;
use crate::engine::cluster::Cluster;
use crate::engine::publish::{InternalPublishes, Scope};
use crate::interface::Retaining;
use crate::key::{InternalKey, SessionKey};
use crate::persistence::{InboundQos2, Watermarks};
use crate::routing::Envelope;

/// The due time that marks a client's message, which has been retained and has passed the rules already.
pub(super) const PUBLISH_DUE: UnixMillis = UnixMillis(0);

/// The due time that marks a will.
pub(super) const WILL_DUE: UnixMillis = UnixMillis(1);

/// The due time that marks a message for one shared subscription, which its header names.
pub(super) const GROUP_DUE: UnixMillis = UnixMillis(2);

/// The due time that marks a delayed message whose time has come.
const DELAYED_DUE: UnixMillis = UnixMillis(3);

/// From this due time on, a record is a delayed message that still waits.
pub(super) const FIRST_DUE: UnixMillis = UnixMillis(4);

/// The record that an internal publish forwards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutboxRecord {
    pub(crate) key: DelayedKey,
    /// The partition of the group member that it is assigned to.
    pub(crate) target: Option<u16>,
}

impl OutboxRecord {
    /// Whether its message has yet to be retained and to pass the rules.
    pub(crate) fn is_new(&self) -> bool {
        self.key.due == WILL_DUE || self.key.due == DELAYED_DUE
    }
}

impl Replicated {
    /// The producer ID and number of an outbox record.
    pub(super) fn identity_of(&self, record: Number) -> MessageIdentity {
        let id = partition_of(record);
        let history = self
            .store
            .map()
            .and_then(|map| Some(map.partition(id)?.history));
        MessageIdentity {
            producer: ProducerId::of_outbox(id.0, history.unwrap_or_default().as_epoch()),
            number: ProducerNumber::from_bits(record.0).expect("it includes the partition"),
        }
    }
}

/// Writes outbox records, and releases them as internal publishes once they are committed.
pub(crate) struct OutboxWriter<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) clients: &'a mut Clients,
    pub(super) internal: &'a mut InternalPublishes,
}

impl OutboxWriter<'_> {
    /// Whether a client's message must wait for the outbox.
    #[inline]
    pub(crate) fn waits_for_outbox(
        &mut self,
        session: SessionKey,
        message: &MessageRef<'_>,
    ) -> bool {
        let Some(state) = &mut self.cluster.replicated else {
            return false;
        };
        let is_for_outbox =
            message.qos == Qos::ExactlyOnce && self.clients.stored(session).is_some();
        is_for_outbox && self.clients.store.journal().holds_publishers()
            || !state.outbox.admit(message.publisher, is_for_outbox)
    }

    /// Writes a replicated session's QoS 2 message with its packet ID, so that any later leader recognizes a repetition.
    /// Returns what PUBREC waits for, or `None` for any other message.
    pub(crate) fn publish_to_outbox(
        &mut self,
        key: SessionKey,
        packet_id: Option<PacketId>,
        envelope: &mut Envelope<'_>,
    ) -> Option<Watermarks> {
        let id = packet_id.filter(|_| envelope.message().qos == Qos::ExactlyOnce)?;
        let number = self.clients.stored(key)?;
        let receipt = Operation::PutReceipt {
            origin: Origin { number, packet_id },
            part: Home::ALL,
            receipt: Receipt::only(self.clients.store.clock().at(self.clients.now)),
        };
        self.write_outbox(
            number.partition()?,
            PUBLISH_DUE,
            envelope.owned(),
            Some(receipt),
        );
        let waits = self.clients.waits_written();
        let exchange = InboundQos2 {
            waits: waits.clone(),
            parts: vec![Home::ALL],
            ..InboundQos2::default()
        };
        self.clients
            .sessions
            .get_mut(key)?
            .disk_mut()
            .exchanges
            .insert(id, exchange);
        Some(waits)
    }

    /// Moves a due will from its session to the outbox, if the session is replicated.
    pub(crate) fn will_to_outbox(
        &mut self,
        session: Number,
        will: &Arc<Message>,
    ) -> Option<InternalKey> {
        Some(self.write_outbox(
            session.partition()?,
            WILL_DUE,
            will,
            Some(Operation::DropWill { session }),
        ))
    }

    /// Moves a due delayed message to the end of its partition's outbox.
    pub(crate) fn delayed_to_outbox(
        &mut self,
        DelayedKey { due, number }: DelayedKey,
        message: &Arc<Message>,
    ) -> InternalKey {
        let removal = Operation::DropDelayed { due, number };
        self.write_outbox(partition_of(number).0, DELAYED_DUE, message, Some(removal))
    }

    /// Forwards the dead letter of a queue like a delayed message that is due.
    pub(crate) fn dead_letter_to_outbox(&mut self, partition: u16, message: &Arc<Message>) {
        self.write_outbox(partition, DELAYED_DUE, message, None);
    }

    /// Writes a record, atomically with another operation.
    pub(super) fn write_outbox(
        &mut self,
        partition: u16,
        due: UnixMillis,
        message: &Arc<Message>,
        other: Option<Operation>,
    ) -> InternalKey {
        let journal = self.clients.store.journal_mut();
        let number = journal.take_number().in_partition(partition);
        journal.begin();
        if let Some(other) = other {
            journal.push(other);
        }
        let batch = journal.push(Operation::Delay {
            number,
            due,
            message: Arc::clone(message),
        });
        journal.request_sync();
        self.queue_record(DelayedKey { due, number }, message, Some(batch))
    }

    pub(super) fn load_outbox(&mut self, records: &[StoredDelayed]) {
        for record in records {
            if record.key.due < FIRST_DUE {
                self.queue_record(record.key, &record.message, None);
            } else if record.key.due == COPY_DUE {
                let state = self.cluster.replication();
                state.will_copies.insert(record.clone(), &state.claims);
            } else {
                self.cluster
                    .replication()
                    .delayed
                    .load(partition_of(record.key.number), record.clone());
            }
        }
    }

    pub(super) fn unload_outbox(&mut self, lost: &BTreeSet<PartitionId>) {
        for item in self.cluster.replication().outbox.unload(lost) {
            self.internal.cancel(item);
        }
    }

    fn queue_record(
        &mut self,
        key: DelayedKey,
        message: &Arc<Message>,
        batch: Option<Sequence>,
    ) -> InternalKey {
        let (mut scope, mut target, mut sent) = (Scope::All, None, Arc::clone(message));
        if key.due == GROUP_DUE {
            // A malformed header leaves a message for no group.
            scope = Scope::Group(0);
            if let Some((assignments, original)) = split_header(message)
                && let [one] = assignments[..]
            {
                (scope, target) = (Scope::Group(one.group), one.member.map(|it| it.partition));
                if target.is_none() {
                    sent = original;
                }
            }
        }
        let item = self
            .internal
            .insert_record(sent, OutboxRecord { key, target }, scope);
        if key.due == WILL_DUE {
            // Not as a recovered will, which anything supersedes that its client has retained since this node started.
            self.internal.mark_will(item, Retaining::Internal);
        }

        self.cluster
            .replication()
            .outbox
            .push(item, partition_of(key.number), message, batch);
        self.advance_outbox();
        item
    }

    /// Releases the next record if its predecessor has been routed.
    pub(crate) fn advance_outbox(&mut self) {
        let outbox = &mut self.cluster.replication().outbox;
        outbox.finish(|item| !self.internal.contains(item));
        let committed = Sequence(self.clients.store.journal().durable_through());
        if let Some(item) = outbox.release(committed) {
            self.internal.make_ready(item);
        }
        if self.clients.cluster.has_outbox() == outbox.is_empty() {
            self.clients.cluster.set_has_outbox(!outbox.is_empty());
            self.clients.update_fast_path();
        }
    }
}

fn partition_of(record: Number) -> PartitionId {
    PartitionId(record.partition().expect("an outbox has a partition"))
}
