//! Imports chunks of data into a partition, on its leader. A chunk is one log entry, and repeating it has no effect.

mod sessions;
mod spool;

use std::collections::{BTreeMap, BTreeSet};

use shard_replication::PartitionId;
use store_model::{ImportItem, ImportRecord, Number, Operation, PutSequence, stream_name};
use wire_message::{Instant, PublisherId};

use super::assignment::split_header;
use super::forwarding::{FIRST_DUE, GROUP_DUE, PUBLISH_DUE};
use super::limits::IMPORT_CHUNKS_MAX;
use crate::engine::Engine;
use crate::interface::{AdminReply, ControlOutput, ControlRequestId, Outputs};

/// The chunks that await the commit of a journal batch.
#[derive(Debug, Default)]
pub(super) struct PendingImports(Vec<(u64, PartitionId, ControlRequestId)>);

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
    pub(crate) fn import(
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
            let last = self
                .clients
                .cluster
                .filter_mut()
                .raise(partition, producer, sequence);
            if sequence > last {
                if last > 0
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
        self.cluster.replication().imports.0.push((
            journal.written().0,
            PartitionId(partition),
            id,
        ));
        self.answer_imports(out);
        None
    }

    pub(super) fn answer_imports(&mut self, out: &mut Outputs) {
        let committed = self.clients.store.journal().durable_through();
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
            ImportRecord::Buffered(append) => self.store_entry(partition, *append),
            ImportRecord::Entry(client, entry) => {
                self.import_entry(&client, entry, *created, now, out);
            }
            ImportRecord::Group(group, message) => {
                self.write_for_group(partition.0, group, None, &message);
            }
            ImportRecord::Outbox(GROUP_DUE, message) => {
                // Its member was picked under another map.
                if let Some((assignments, message)) = split_header(&message) {
                    for one in assignments {
                        self.write_for_group(partition.0, one.group, None, &message);
                    }
                }
            }
            ImportRecord::Outbox(due, message) if due < FIRST_DUE => {
                _ = self.write_outbox(partition.0, due, &message, None);
            }
            ImportRecord::Outbox(due, message) => self.store_delayed(partition, due, message, now),
            ImportRecord::Session(imported) => {
                *created = self.import_session(partition, *imported, now, out);
            }
            ImportRecord::Spooled(frame) => {
                for (message, group) in spool::messages(&frame) {
                    match group {
                        Some(group) => self.write_for_group(partition.0, group, None, &message),
                        None => _ = self.write_outbox(partition.0, PUBLISH_DUE, &message, None),
                    }
                }
            }
            ImportRecord::Stream(client, id, record) => {
                let leaders = &mut self.clients.streams.leaders;
                let index = stream_name(client.as_str()).and_then(|name| leaders.find(name));
                if let Some(leader) = index.and_then(|index| leaders.at(index)) {
                    leader.import(id, record, &mut self.clients.store);
                }
            }
        }
    }
}
