//! Imports chunks of data into a partition, on its leader. A chunk is one log entry, and repeating it has no effect.
//!
//! For that, each imported session leaves a few producer numbers in its partition for good.

mod sessions;
mod spool;

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::MessageIdentity;
use shard_replication::PartitionId;
use shard_session::SessionExpiry;
use shard_topics::SubscriptionId;
use store_model::{
    ClientSession, Due, Forward, ImportItem, ImportRecord, ImportedSession, Number, Operation,
    PutSequence, PutSession, Sequence, SessionKind, StoredSession, stream_name,
};
use wire_message::{FilterTarget, Instant, PublisherId};
use wire_mqtt::UserProperties;

use super::limits::IMPORT_CHUNKS_MAX;
use crate::engine::Engine;
use crate::engine::publish::split_header;
use crate::interface::{AdminReply, ControlOutput, ControlRequestId, Outputs};
use crate::key::SessionKey;
use crate::routing::text_as_indexed;

/// The chunks that await the commit of a journal batch.
#[derive(Debug, Default)]
pub(super) struct PendingImports(Vec<(Sequence, PartitionId, ControlRequestId)>);

impl PendingImports {
    /// Refuses the chunks of lost partitions, whose batches will count as durable without a commit.
    pub(super) fn abandon(&mut self, lost: &BTreeSet<PartitionId>, out: &mut Outputs) {
        for (.., id) in self
            .0
            .extract_if(.., |(_, partition, _)| lost.contains(partition))
        {
            out.control(ControlOutput::Reply {
                id,
                reply: AdminReply::Done(false),
            });
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.0.is_empty()
    }
}

impl Engine {
    /// Writes a chunk. Returns the reply if it is refused.
    pub(in crate::engine::cluster) fn import(
        &mut self,
        id: ControlRequestId,
        partition: u16,
        chunk: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let Some(items) = self.admit_chunk(PartitionId(partition), chunk) else {
            return Some(AdminReply::Done(false));
        };
        let (mut sequences, mut created) = (BTreeMap::new(), None);
        self.clients.store.journal_mut().begin_atomic();
        for ImportItem {
            producer,
            sequence,
            record,
        } in items
        {
            let Some(identity) = MessageIdentity::from_bits(producer, sequence) else {
                continue;
            };
            let last = self.clients.cluster.filter_mut().raise(partition, identity);
            if Some(identity.number) > last {
                if last.is_some()
                    && let ImportRecord::Session(imported) = &record
                {
                    self.import_later_copy(&imported.session, now, out);
                }
                sequences.insert(producer, sequence);
                self.import_record(PartitionId(partition), record, &mut created, now, out);
            }
        }
        let journal = self.clients.store.journal_mut();
        for (producer, sequence) in sequences {
            journal.push(Operation::PutSequence(Box::new(PutSequence {
                producer,
                sequence,
                partitions: vec![partition],
            })));
        }
        journal.end_atomic();
        journal.request_sync();
        // A repeated chunk waits too, since its original may be uncommitted.
        self.cluster
            .replication()
            .imports
            .0
            .push((journal.written(), PartitionId(partition), id));
        self.answer_imports(out);
        None
    }

    pub(super) fn answer_imports(&mut self, out: &mut Outputs) {
        let committed = Sequence(self.clients.store.journal().durable_through());
        for (.., id) in self
            .cluster
            .replication()
            .imports
            .0
            .extract_if(.., |(batch, ..)| *batch <= committed)
        {
            out.control(ControlOutput::Reply {
                id,
                reply: AdminReply::Done(true),
            });
        }
    }

    /// Decodes a chunk if it can be written now. Messages to route wait until the partitions are open.
    fn admit_chunk(&mut self, partition: PartitionId, mut chunk: &[u8]) -> Option<Vec<ImportItem>> {
        let state = self.cluster.replicated.as_deref_mut()?;
        if !state.store.is_loaded(partition)
            || state.imports.0.len() >= IMPORT_CHUNKS_MAX
            || self.clients.store.journal().is_congested()
        {
            return None;
        }
        let mut items = Vec::new();
        while !chunk.is_empty() {
            let item = ImportItem::decode(&mut chunk, self.info.clock)?;
            let is_routed = matches!(
                item.record,
                ImportRecord::Group(..) | ImportRecord::Outbox(..) | ImportRecord::Spooled(_)
            );
            if is_routed
                && !(state.serves(partition) && state.outbox.admit(PublisherId::BROKER, true))
            {
                return None;
            }
            items.push(item);
        }
        Some(items)
    }

    /// `created` is the last session that this chunk has created.
    fn import_record(
        &mut self,
        partition: PartitionId,
        record: ImportRecord,
        created: &mut Option<Number>,
        now: Instant,
        out: &mut Outputs,
    ) {
        match record {
            ImportRecord::Buffered(append) => self.action_buffers().store_entry(partition, *append),
            ImportRecord::Entry(client, entry) => {
                let group = entry.queued.group;
                self.clients
                    .import_entry(&client, entry, *created, now, out);
                if let Some(id) = group.and_then(|it| self.router.index().group_by_hash(it.get()))
                    && let Some((key, _)) = self.clients.find_stored(&client)
                {
                    self.backlog_handler().hold(key, id);
                }
            }
            ImportRecord::Group(group, message) => {
                self.outbox_writer()
                    .write_for_group(Some(partition.0), group, None, &message);
            }
            ImportRecord::Outbox(Due::Now(Forward::Group), message) => {
                // Its member was picked under another map.
                if let Some((assignments, message)) = split_header(&message) {
                    for one in assignments {
                        self.outbox_writer().write_for_group(
                            Some(partition.0),
                            one.group,
                            None,
                            &message,
                        );
                    }
                }
            }
            ImportRecord::Outbox(Due::Now(kind), message) => {
                _ = self
                    .outbox_writer()
                    .write_outbox(partition.0, kind, &message, None);
            }
            // Its connection may have ended since, without the source map learning of it.
            ImportRecord::Outbox(Due::OnNodeLoss | Due::OnRestart, _) => {}
            ImportRecord::Outbox(Due::At(due), message) => {
                self.store_delayed(partition, due, message, now);
            }
            ImportRecord::Session(imported) => {
                *created = self.import_session(partition, *imported, now, out);
            }
            ImportRecord::Spooled(frame) => {
                for (message, group) in spool::messages(&frame) {
                    match group {
                        Some(group) => {
                            self.outbox_writer().write_for_group(
                                Some(partition.0),
                                group,
                                None,
                                &message,
                            );
                        }
                        None => {
                            _ = self.outbox_writer().write_outbox(
                                partition.0,
                                Forward::Publish,
                                &message,
                                None,
                            );
                        }
                    }
                }
            }
            ImportRecord::Stream(client, id, record) => {
                let store = &mut self.clients.store;
                self.streams.import(client.as_str(), id, record, store);
            }
        }
    }

    /// Returns the session's number if it is new.
    pub(super) fn import_session(
        &mut self,
        partition: PartitionId,
        imported: ImportedSession,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Number> {
        if let Some((key, number)) = self.clients.find_stored(&imported.session.client) {
            self.merge_session(key, number, &imported.session, now, out);
            return None;
        }
        let name = stream_name(imported.session.client.as_str());
        if let Some(index) = name.and_then(|it| self.streams.find(it)) {
            let id = imported.session.stream.as_ref()?.id;
            self.with_streams(out, |it| it.drop_if_unused(index, id))?;
        }
        self.revoke_claim(&imported.session.client, out);
        let journal = self.clients.store.journal_mut();
        let number = journal.take_number().in_partition(partition.0);
        for operation in imported.operations(number, journal.numbers_mut(), self.info.clock.at(now))
        {
            journal.push(operation);
        }
        self.load_session(
            &StoredSession {
                number,
                ..imported.session
            },
            now,
            out,
        );
        Some(number)
    }

    /// Adds the subscriptions that another replica's older copy of a session has lacked.
    pub(super) fn import_later_copy(
        &mut self,
        other: &StoredSession,
        now: Instant,
        out: &mut Outputs,
    ) {
        if other.number.partition().is_some()
            && let Some((key, number)) = self.clients.find_stored(&other.client)
            && self
                .clients
                .sessions
                .get(key)
                .is_some_and(|it| it.never_loaded)
        {
            self.merge_session(
                key,
                number,
                &StoredSession {
                    kind: SessionKind::Client(ClientSession::default()),
                    ..other.clone()
                },
                now,
                out,
            );
        }
    }

    /// Merges an imported session into an offline one. The subscriptions of the one that was connected last win.
    /// If the imported one has no disconnect time, both sets are kept.
    fn merge_session(
        &mut self,
        key: SessionKey,
        number: Number,
        other: &StoredSession,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(record) = other.kind.as_client() else {
            return;
        };
        let detached_at = record.detached_at.map(|at| self.info.clock.instant(at));
        let owner = self.clients.stored_owner(record);
        let session = self.clients.sessions.get_mut(key);
        let Some(session) = session.filter(|it| {
            it.connection.is_none() && detached_at.is_none_or(|at| at > it.detached_at)
        }) else {
            return;
        };
        let mut obsolete = BTreeSet::new();
        if let Some(at) = detached_at {
            (session.detached_at, session.expiry) = (at, SessionExpiry::of(record.expiry_s));
            session.expiry_source = record.expiry_source();
            session.origin.set_owner(owner);
            for id in session
                .subscriptions
                .as_slice()
                .iter()
                .copied()
                .map(SubscriptionId::from_bits)
            {
                let (target, own) = (
                    self.router.index().target(id),
                    self.router.subscription(id, key),
                );
                obsolete.extend(own.map(|it| text_as_indexed(target, &it)));
            }
            self.clients
                .store
                .push(Operation::PutSession(Box::new(PutSession {
                    session: number,
                    ..other.head()
                })));
            self.clients.arm_session(key, now);
        }
        for one in &other.subscriptions {
            obsolete.remove(&*one.filter);
        }
        // These go first, because a filter may return with or without `$exclusive/`.
        for target in obsolete.iter().flat_map(|it| FilterTarget::parse(it)) {
            self.unsubscribe(key, target, UserProperties::default(), out);
        }
        let mut updates = Vec::new();
        for one in &other.subscriptions {
            let id = FilterTarget::parse(&one.filter)
                .ok()
                .and_then(|it| self.router.index().find(it));
            if detached_at.is_some()
                || id.is_none_or(|id| self.router.subscription(id, key).is_none())
            {
                self.clients.store.push(one.put(number));
                self.restore_subscription(key, one, &mut updates);
            }
        }
        self.notify_owners(updates, out);
    }
}
