//! Forwarding the records of replicated outboxes, in the order that `outbox.rs` keeps.

use std::collections::BTreeSet;

use cluster_link::link::{MessageIdentity, ProducerId, ProducerNumber};
use shard_replication::PartitionId;
use store_model::{
    Due, Forward, Home, Number, Operation, Origin, Receipt, Sequence, StoredDelayed,
};
use wire_message::{Message, MessageRef, Qos};
use wire_mqtt::PacketId;

use super::Replicated;
use crate::clients::Clients;
use crate::engine::publish::{InternalPublishes, OutboxWriter};
use crate::key::{InternalKey, SessionKey};
use crate::persistence::{InboundQos2, Watermarks};
use crate::routing::Envelope;

impl Replicated {
    pub(crate) fn waits_for_outbox(
        &mut self,
        session: SessionKey,
        message: &MessageRef<'_>,
        clients: &Clients,
    ) -> bool {
        let is_for_outbox =
            message.qos == Qos::ExactlyOnce && clients.sessions.stored(session).is_some();
        is_for_outbox && clients.store.journal().holds_publishers()
            || !self.outbox.admit(message.publisher, is_for_outbox)
    }

    pub(crate) fn push_record(
        &mut self,
        item: InternalKey,
        record: Number,
        message: &Message,
        batch: Option<Sequence>,
    ) {
        self.outbox.push(item, partition_of(record), message, batch);
    }

    /// Releases the next record if its predecessor has been routed.
    pub(crate) fn advance_outbox(
        &mut self,
        clients: &mut Clients,
        internal: &mut InternalPublishes,
    ) {
        let outbox = &mut self.outbox;
        outbox.finish(|item| !internal.contains(item));
        let committed = Sequence(clients.store.journal().durable_through());
        if let Some(item) = outbox.release(committed) {
            internal.make_ready(item);
        }
        if clients.cluster.has_outbox() == outbox.is_empty() {
            clients.cluster.set_has_outbox(!outbox.is_empty());
            clients.update_fast_path();
        }
    }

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

impl OutboxWriter<'_> {
    /// Writes a replicated session's QoS 2 message with its packet ID, so that any later leader recognizes a repetition.
    /// Returns what PUBREC waits for, or `None` for any other message.
    pub(in crate::engine::cluster) fn publish_to_outbox(
        &mut self,
        key: SessionKey,
        packet_id: Option<PacketId>,
        envelope: &mut Envelope<'_>,
    ) -> Option<Watermarks> {
        let id = packet_id.filter(|_| envelope.message().qos == Qos::ExactlyOnce)?;
        let number = self.clients.sessions.stored(key)?;
        let receipt = Operation::PutReceipt {
            origin: Origin { number, packet_id },
            part: Home::ALL,
            receipt: Receipt::only(self.clients.store.clock().at(self.clients.now)),
        };
        self.write_outbox(
            number.partition()?,
            Forward::Publish,
            envelope.owned(),
            Some(receipt),
        );
        let waits = self.clients.store.waits_written();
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

    pub(super) fn load_outbox(&mut self, records: &[StoredDelayed]) {
        for record in records {
            let state = self.cluster.replication();
            match record.key.due {
                Due::At(_) => state
                    .delayed
                    .load(partition_of(record.key.number), record.clone()),
                Due::OnNodeLoss => {
                    // What a leader loads is committed.
                    state
                        .will_copies
                        .insert(record.clone(), Sequence(0), &state.claims);
                }
                Due::Now(_) | Due::OnRestart => {
                    _ = self.queue_record(record.key, &record.message, None);
                }
            }
        }
    }

    pub(super) fn unload_outbox(&mut self, lost: &BTreeSet<PartitionId>) {
        for item in self.cluster.replication().outbox.unload(lost) {
            self.internal.cancel(item);
        }
    }
}

fn partition_of(record: Number) -> PartitionId {
    PartitionId(record.partition().expect("an outbox has a partition"))
}
