//! Writing QoS 2 messages and wills to the outbox, and forwarding them: the engine's side of `outbox.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_replication::PartitionId;
use store_model::{
    DelayedKey, Home, Number, Operation, Origin, Receipt, StoredDelayed, UnixMillis,
};
use wire_message::{Message, MessageRef, Qos};
use wire_mqtt::PacketId;

use crate::engine::Engine;
use crate::engine::publish::Scope;
use crate::interface::Retaining;
use crate::key::{InternalKey, SessionKey};
use crate::persistence::{InboundQos2, Watermarks};
use crate::routing::Envelope;

/// The due time that marks a client's message, which has been retained and has passed the rules already.
const PUBLISH_DUE: UnixMillis = UnixMillis(0);

/// The due time that marks a will. Any later one is the hash of the group that a message is redispatched to.
const WILL_DUE: UnixMillis = UnixMillis(1);

impl Engine {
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
        is_for_outbox && self.clients.store.journal().is_congested()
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
            receipt: Receipt::only(self.info.clock.at(self.clients.now)),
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
        self.queue_record(DelayedKey { due, number }, message, batch.0)
    }

    pub(super) fn load_outbox(&mut self, records: &[StoredDelayed]) {
        for record in records {
            self.queue_record(record.key, &record.message, 0);
        }
    }

    pub(super) fn unload_outbox(&mut self, lost: &BTreeSet<PartitionId>) {
        for item in self.cluster.replication().outbox.unload(lost) {
            self.internal.cancel(item);
        }
    }

    fn queue_record(&mut self, key: DelayedKey, message: &Arc<Message>, batch: u64) -> InternalKey {
        let scope = if key.due.0 > WILL_DUE.0 {
            Scope::Group(key.due.0)
        } else {
            Scope::All
        };
        let item =
            self.internal
                .insert_record(Arc::clone(message), key, scope, key.due == WILL_DUE);
        if key.due == WILL_DUE {
            // Not as a recovered will, which anything supersedes that its client has retained since this node started.
            self.internal.mark_will(item, Retaining::Internal);
        }
        let partition = key.number.partition().expect("an outbox has a partition");
        self.cluster
            .replication()
            .outbox
            .push(item, PartitionId(partition), message, batch);
        self.advance_outbox();
        item
    }

    /// Releases the next record if its predecessor has been routed.
    pub(crate) fn advance_outbox(&mut self) {
        let outbox = &mut self.cluster.replication().outbox;
        outbox.finish(|item| !self.internal.contains(item));
        if let Some(item) = outbox.release(self.clients.store.journal().durable_through()) {
            self.internal.make_ready(item);
        }
        if self.clients.cluster.has_outbox() == outbox.is_empty() {
            self.clients.cluster.set_has_outbox(!outbox.is_empty());
            self.clients.update_fast_path();
        }
    }
}
