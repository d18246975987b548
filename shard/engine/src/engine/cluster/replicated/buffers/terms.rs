//! Tells the control plane which buffer entries it must drain: those committed in the partitions that this shard leads.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shard_replication::PartitionId;
use store_model::{Append, Number, Operation, Sequence};

use crate::interface::{ControlOutput, Outputs};
use crate::persistence::Journal;
use crate::rules::{BufferEvent, RuleReport};

/// The current [terms](BufferEvent) of a shard.
#[derive(Debug, Default)]
pub(crate) struct Terms {
    current: BTreeMap<PartitionId, Number>,
    /// Each new entry with its batch, term and position. Bounded by the journal.
    uncommitted: VecDeque<(Sequence, Append, Number, Number)>,
}

impl Terms {
    /// Begins a term with a new number, unless there is one. Call it once a read of the partition has returned.
    pub(crate) fn begin(&mut self, partition: PartitionId, number: Number, out: &mut Outputs) {
        if let Entry::Vacant(vacant) = self.current.entry(partition) {
            let term = *vacant.insert(number.in_partition(partition.0));
            report(BufferEvent::Leading(term), out);
        }
    }

    /// Ends the terms of lost partitions, before their abandoned writes count as durable.
    pub(crate) fn end(&mut self, lost: &BTreeSet<PartitionId>, out: &mut Outputs) {
        for term in lost.iter().filter_map(|id| self.current.remove(id)) {
            report(BufferEvent::Deposed(term), out);
        }
    }

    /// Whether a leadership term is still in progress. Always true for entries outside any partition.
    pub(super) fn is_current(&self, term: Number) -> bool {
        term.partition()
            .is_none_or(|id| self.current.get(&PartitionId(id)) == Some(&term))
    }

    pub(super) fn append(&mut self, partition: PartitionId, append: Append, journal: &mut Journal) {
        let term = *self
            .current
            .get(&partition)
            .expect("a loaded partition has a term");
        let position = journal.take_number().in_partition(partition.0);
        let batch = journal.push(Operation::AppendAt(position, Box::new(append.clone())));
        if !journal.has_failed() {
            self.uncommitted.push_back((batch, append, term, position));
        }
    }

    /// Reports the entries of the batches up to `committed`.
    pub(super) fn report_committed(&mut self, committed: Sequence, out: &mut Outputs) {
        let mut entries = Vec::new();
        while let Some((_, append, term, position)) =
            self.uncommitted.pop_front_if(|it| it.0 <= committed)
        {
            if self.is_current(term) {
                entries.push((append, term, position));
            }
        }
        if !entries.is_empty() {
            report(BufferEvent::Committed(entries), out);
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.uncommitted.is_empty()
    }
}

fn report(event: BufferEvent, out: &mut Outputs) {
    out.control(ControlOutput::Rule(RuleReport::Buffers(event)));
}
