//! The outbox: stored records of messages that this shard has yet to forward.
//!
//! A standalone broker has one only for the messages of shared subscriptions. In a cluster, each partition has its own.

use std::sync::Arc;

use cluster_link::link::PickedMember;
use store_model::{DelayedKey, Due, Forward, Number, Operation, Sequence};
use wire_message::{Message, Qos};

use super::{Assignment, InternalPublishes, Scope, add_header, split_header};
use crate::clients::Clients;
use crate::engine::cluster::Cluster;
use crate::engine::storage::StoredPublisher;
use crate::interface::Retaining;
use crate::key::InternalKey;
use crate::settings::ShardInfo;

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
        matches!(self.key.due, Due::Now(Forward::Will | Forward::Delayed))
    }
}

/// Writes outbox records, and releases them as internal publishes once they are committed.
pub(crate) struct OutboxWriter<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) clients: &'a mut Clients,
    pub(crate) internal: &'a mut InternalPublishes,
    pub(crate) info: &'a ShardInfo,
}

impl OutboxWriter<'_> {
    /// Moves a due will from its session to the outbox, if the session is replicated.
    pub(crate) fn will_to_outbox(
        &mut self,
        session: Number,
        will: &Arc<Message>,
    ) -> Option<InternalKey> {
        Some(self.write_outbox(
            session.partition()?,
            Forward::Will,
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
        self.write_outbox(
            number.partition().expect("it is replicated"),
            Forward::Delayed,
            message,
            Some(removal),
        )
    }

    /// Forwards the dead letter of a queue like a delayed message that is due.
    pub(crate) fn dead_letter_to_outbox(&mut self, partition: u16, message: &Arc<Message>) {
        self.write_outbox(partition, Forward::Delayed, message, None);
    }

    /// Writes a record for a shared subscription, in the current transaction. Without a `member`, one is picked later.
    pub(crate) fn write_for_group(
        &mut self,
        partition: Option<u16>,
        group: u64,
        member: Option<PickedMember>,
        message: &Message,
    ) -> InternalKey {
        let message = add_header(&[Assignment { group, member }], message);
        self.write_record(partition, Forward::Group, &message)
    }

    /// Writes a record, atomically with another operation.
    pub(crate) fn write_outbox(
        &mut self,
        partition: u16,
        kind: Forward,
        message: &Arc<Message>,
        other: Option<Operation>,
    ) -> InternalKey {
        let journal = self.clients.store.journal_mut();
        journal.begin();
        if let Some(other) = other {
            journal.push(other);
        }
        self.write_record(Some(partition), kind, message)
    }

    fn write_record(
        &mut self,
        partition: Option<u16>,
        kind: Forward,
        message: &Arc<Message>,
    ) -> InternalKey {
        let journal = self.clients.store.journal_mut();
        let (due, number) = (Due::Now(kind), journal.take_number());
        let number = partition.map_or(number, |it| number.in_partition(it));
        let batch = journal.push(Operation::Delay {
            number,
            due,
            message: Arc::clone(message),
        });
        journal.request_sync();
        self.queue_record(DelayedKey { due, number }, message, Some(batch))
    }

    /// Forwards a record that is in `batch`, or has been loaded.
    pub(crate) fn queue_record(
        &mut self,
        key: DelayedKey,
        message: &Arc<Message>,
        batch: Option<Sequence>,
    ) -> InternalKey {
        let (mut scope, mut target, mut sent) = (Scope::All, None, Arc::clone(message));
        if key.due == Due::Now(Forward::Group) {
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
        // Only QoS 2 needs the order of a partition's outbox, by which duplicates are recognized.
        let is_unordered =
            scope != Scope::All && target.is_none() && sent.qos() != Qos::ExactlyOnce;
        if is_unordered || key.number.partition().is_none() {
            let mut publisher = StoredPublisher {
                info: self.info,
                store: &mut self.clients.store,
                timers: &mut self.clients.timers,
                internal: self.internal,
            };
            return publisher.publish_stored(sent, key, scope);
        }
        let item = self
            .internal
            .insert_record(sent, OutboxRecord { key, target }, scope);
        if key.due == Due::Now(Forward::Will) {
            // Not as a recovered will, which anything supersedes that its client has retained since this node started.
            self.internal.mark_will(item, Retaining::Internal);
        }
        let record = (item, key.number, &**message);
        self.cluster
            .release_in_order(record, batch, self.clients, self.internal);
        item
    }
}
