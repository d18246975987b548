//! Estimates how many bytes an operation adds to the journal.

use shard_replication::PARTITIONS_MAX;
use store_model::limits::UNPOOLED_BYTES_MAX;
use store_model::{Enqueue, Operation, StreamWrite};

/// The estimated size of an operation without a message.
pub(super) const OPERATION_BYTES: u64 = 64;

pub(super) fn size_bytes(operation: &Operation) -> u64 {
    let message = match operation {
        Operation::Delay { message, .. }
        | Operation::PutReplica { message, .. }
        | Operation::PutRetained(message) => message,
        Operation::Enqueue(enqueue) => {
            let entries = OPERATION_BYTES * enqueue.entries.len() as u64;
            return entries + enqueue.message.cost_bytes() as u64 + partition_bytes(enqueue);
        }
        Operation::Append(entry) => return OPERATION_BYTES + entry.append.output.len() as u64,
        Operation::AppendAt(_, append) => return OPERATION_BYTES + append.output.len() as u64,
        Operation::Release(release) => return OPERATION_BYTES * release.positions.len() as u64,
        Operation::PutWill(will) => &will.message,
        Operation::Stream(_, StreamWrite::Index(update)) => {
            return OPERATION_BYTES + size_of_val(update.postings.as_slice()) as u64;
        }
        Operation::Stream(_, StreamWrite::Put(record)) => &record.message,
        Operation::Stream(_, StreamWrite::Update(update)) => {
            return OPERATION_BYTES * (1 + update.removed.len() + update.latest.len()) as u64;
        }
        Operation::DropDelayed { .. }
        | Operation::DropFlight { .. }
        | Operation::DropReceipt { .. }
        | Operation::DropRetained(_)
        | Operation::DropSession { .. }
        | Operation::DropSubscription { .. }
        | Operation::DropWill { .. }
        | Operation::PutFlight { .. }
        | Operation::PutReceipt { .. }
        | Operation::PutSequence(_)
        | Operation::PutSession(_)
        | Operation::PutSubscription(_)
        | Operation::ApplyLog { .. }
        | Operation::BeginSnapshot { .. }
        | Operation::ClearPartition { .. }
        | Operation::FinishSnapshot { .. }
        | Operation::TrimLog { .. }
        | Operation::WriteLog(_)
        | Operation::WriteSnapshot(..)
        | Operation::Remove(_) => return OPERATION_BYTES,
    };
    OPERATION_BYTES + message.cost_bytes() as u64
}

/// At most what the further partitions of a message add to it: each gets a copy of a small one, or a link to a pooled one.
fn partition_bytes(enqueue: &Enqueue) -> u64 {
    match &enqueue.entries[..] {
        [first, others @ ..] if !others.is_empty() && first.session.partition().is_some() => {
            let partitions = others.len().min(PARTITIONS_MAX.into());
            (partitions * enqueue.message.cost_bytes().min(UNPOOLED_BYTES_MAX)) as u64
        }
        _ => 0,
    }
}
