//! Encodes the operations of replicated sessions as log entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::writes::WriteBuffer;
use crate::limits::UNPOOLED_BYTES_MAX;
use crate::{
    BodyDigest, Enqueue, Number, Operation, PooledBody, PutSequence, Recipients, WallClock, Writer,
};

/// Encodes operations on a partition's leader, so that all replicas store the same bytes.
///
/// It caches no reference counts, because an entry may never be committed. Each replica sweeps its own bodies.
#[derive(Debug)]
pub struct LogEncoder {
    writer: Writer,
    /// The pooled messages of the last entries.
    pooled: BTreeMap<BodyDigest, PooledBody>,
}

impl LogEncoder {
    /// An encoder that converts timestamps with `clock`.
    #[must_use]
    pub const fn new(clock: WallClock) -> Self {
        Self {
            writer: Writer::new(clock, Number(0), 0),
            pooled: BTreeMap::new(),
        }
    }

    /// Sets the clock for subsequent timestamps.
    pub const fn set_clock(&mut self, clock: WallClock) {
        self.writer.set_clock(clock);
    }

    /// Takes the messages that the encoded entries link to.
    pub fn take_pooled(&mut self) -> Option<BTreeMap<BodyDigest, PooledBody>> {
        (!self.pooled.is_empty()).then(|| core::mem::take(&mut self.pooled))
    }

    /// Moves the local operations to `local`, and encodes the others into one entry per partition, in ascending
    /// order of partitions. Each entry also holds `next`, which must be above all numbers allocated so far.
    pub fn encode(
        &mut self,
        operations: Vec<Operation>,
        next: Number,
        local: &mut Vec<Operation>,
    ) -> Vec<(u16, Bytes)> {
        let mut buffers = BTreeMap::new();
        for operation in operations {
            if let Operation::Enqueue(enqueue) = &operation
                && is_pooled(enqueue)
            {
                let body = self.writer.enqueue_pooled(enqueue, next, &mut buffers);
                self.pooled.insert(body.digest, body);
                continue;
            }
            let mut route = |operation| match partition_of(&operation) {
                Some(partition) => {
                    let buffer = buffers
                        .entry(partition)
                        .or_insert_with(|| WriteBuffer::new(next));
                    self.writer.apply(&operation, buffer);
                }
                None => local.push(operation),
            };
            if let Operation::Enqueue(enqueue) = &operation
                && spans_partitions(enqueue)
            {
                split(enqueue).for_each(&mut route);
            } else if let Operation::PutSequence(put) = &operation
                && put.partitions.len() != 1
            {
                for &partition in &put.partitions {
                    route(Operation::PutSequence(Box::new(PutSequence {
                        partitions: vec![partition],
                        ..**put
                    })));
                }
            } else {
                route(operation);
            }
        }
        buffers
            .into_iter()
            .map(|(partition, buffer)| (partition, buffer.finish()))
            .collect()
    }
}

fn partition_of(operation: &Operation) -> Option<u16> {
    match operation {
        Operation::DropFlight { session, .. }
        | Operation::DropSession { session }
        | Operation::DropSubscription { session, .. }
        | Operation::DropWill { session }
        | Operation::Stream(session, _)
        | Operation::PutFlight { session, .. } => session.partition(),
        Operation::DropReceipt { origin, .. } | Operation::PutReceipt { origin, .. } => {
            origin.number.partition()
        }
        Operation::Enqueue(enqueue) => partitions(enqueue).next()?,
        Operation::Delay { number, .. } | Operation::DropDelayed { number, .. } => {
            number.partition()
        }
        Operation::PutSequence(put) => put.partitions.first().copied(),
        Operation::PutSession(put) => put.session.partition(),
        Operation::PutSubscription(put) => put.session.partition(),
        Operation::PutWill(put) => put.session.partition(),
        Operation::AppendAt(position, _) => position.partition(),
        Operation::Release(release) => release.positions.first()?.partition(),
        Operation::Remove(place) => place.session.partition(),
        Operation::Append(_)
        | Operation::ApplyLog { .. }
        | Operation::DropRetained(_)
        | Operation::PutReplica { .. }
        | Operation::PutRetained(_)
        | Operation::BeginSnapshot { .. }
        | Operation::ClearPartition { .. }
        | Operation::FinishSnapshot { .. }
        | Operation::TrimLog { .. }
        | Operation::WriteLog(_)
        | Operation::WriteSnapshot(..) => None,
    }
}

/// The partition of each queue entry, and of the dedup record.
fn partitions(enqueue: &Enqueue) -> impl Iterator<Item = Option<u16>> {
    let sessions = enqueue.entries.iter().map(|queued| queued.session);
    let origin = enqueue.receipt.map(|(origin, ..)| origin.number);
    sessions.chain(origin).map(Number::partition)
}

fn is_pooled(enqueue: &Enqueue) -> bool {
    enqueue.entries.len() > 1
        && enqueue.message.cost_bytes() > UNPOOLED_BYTES_MAX
        && enqueue.receipt.is_none()
        && spans_partitions(enqueue)
        && partitions(enqueue).all(|it| it.is_some())
}

fn spans_partitions(enqueue: &Enqueue) -> bool {
    let mut partitions = partitions(enqueue);
    let first = partitions.next();
    partitions.any(|other| Some(other) != first)
}

/// One operation per partition, and one for the dedup record.
///
/// An entry that is alone in its partition is stored inline, although the shard may remove it as shared. That leaves
/// a negative reference count without a body, which the next sweep deletes.
fn split(enqueue: &Enqueue) -> impl Iterator<Item = Operation> {
    let mut groups = BTreeMap::<_, Recipients>::new();
    for queued in &enqueue.entries {
        let group = groups.entry(queued.session.partition()).or_default();
        group.push(queued.clone());
    }
    let parts = groups.into_values().map(|entries| {
        Operation::Enqueue(Box::new(Enqueue {
            number: enqueue.number,
            message: Arc::clone(&enqueue.message),
            entries,
            receipt: None,
        }))
    });
    let put = |(origin, part, receipt)| Operation::PutReceipt {
        origin,
        part,
        receipt,
    };
    parts.chain(enqueue.receipt.map(put))
}
