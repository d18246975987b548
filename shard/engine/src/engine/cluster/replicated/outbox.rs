//! The transactional outboxes of a shard's partitions: releases records one by one, in order, once they are committed.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shard_replication::PartitionId;
use store_model::Sequence;
use wire_message::{Message, PublisherId};

use super::limits::{OUTBOX_BYTES_MAX, OUTBOX_RECORDS_MAX};
use crate::key::InternalKey;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    records: VecDeque<Record>,
    bytes: usize,
    /// The number of records of each publisher.
    publishers: BTreeMap<PublisherId, u32>,
    /// Whether the first record is being routed.
    is_released: bool,
    /// Whether a publish has been turned away.
    has_blocked: bool,
    has_shrunk: bool,
}

#[derive(Debug)]
struct Record {
    item: InternalKey,
    partition: PartitionId,
    /// The journal's batch that holds it; `None` if it was loaded, and so is committed.
    batch: Option<Sequence>,
    publisher: PublisherId,
    bytes: usize,
}

impl Outbox {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Whether a publish may proceed: one for the outbox needs room, and any other must not overtake its publisher's records.
    pub(super) fn admit(&mut self, publisher: PublisherId, is_for_outbox: bool) -> bool {
        let is_open = if is_for_outbox {
            self.records.len() < OUTBOX_RECORDS_MAX && self.bytes < OUTBOX_BYTES_MAX
        } else {
            !self.publishers.contains_key(&publisher)
        };
        self.has_blocked |= !is_open;
        is_open
    }

    /// Returns true once when the publishes that were turned away may try again.
    pub(super) fn take_reopened(&mut self) -> bool {
        core::mem::take(&mut self.has_shrunk) && core::mem::take(&mut self.has_blocked)
    }

    pub(super) fn push(
        &mut self,
        item: InternalKey,
        partition: PartitionId,
        message: &Message,
        batch: Option<Sequence>,
    ) {
        let (publisher, bytes) = (message.publisher(), message.cost_bytes());
        self.bytes += bytes;
        *self.publishers.entry(publisher).or_default() += 1;
        self.records.push_back(Record {
            item,
            partition,
            batch,
            publisher,
            bytes,
        });
    }

    /// The next record to route, given the last committed batch.
    pub(super) fn release(&mut self, committed: Sequence) -> Option<InternalKey> {
        let first = self
            .records
            .front()
            .filter(|it| !self.is_released && it.batch <= Some(committed))?;
        self.is_released = true;
        Some(first.item)
    }

    /// Removes the released record if it has been routed.
    pub(super) fn finish(&mut self, is_routed: impl FnOnce(InternalKey) -> bool) {
        if let Some(first) = self
            .records
            .pop_front_if(|it| self.is_released && is_routed(it.item))
        {
            self.is_released = false;
            self.uncount(&first);
        }
    }

    /// Takes the records of lost partitions, which the next leaders forward if they are committed.
    pub(super) fn unload(&mut self, lost: &BTreeSet<PartitionId>) -> Vec<InternalKey> {
        let mut items = Vec::new();
        self.is_released &= self
            .records
            .front()
            .is_some_and(|it| !lost.contains(&it.partition));
        for record in core::mem::take(&mut self.records) {
            if lost.contains(&record.partition) {
                self.uncount(&record);
                items.push(record.item);
            } else {
                self.records.push_back(record);
            }
        }
        items
    }

    fn uncount(&mut self, record: &Record) {
        self.has_shrunk = true;
        self.bytes -= record.bytes;
        if let Entry::Occupied(mut count) = self.publishers.entry(record.publisher) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.is_empty() && !self.has_shrunk
    }
}
