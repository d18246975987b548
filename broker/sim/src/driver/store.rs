//! Store requests, store events and recovery.

use shard_engine::Input;
use store_model::{Answer, Batch, Due, Event, Forward, Operation, Read, RequestId};
use wire_message::ShardId;

use super::Driver;
use crate::context::SimContext;
use crate::defect::Defect;
use crate::violation::{Checked, Violation};

impl Driver {
    /// Gives the engines what is on the disk, subject to the injected defect.
    pub(crate) fn restore(drivers: &mut [Self], context: &mut SimContext) {
        let Some(storage) = &context.storage else {
            return;
        };
        if let Some(action) = &mut context.action {
            action.start(storage, context.now, &mut context.stats);
        }
        let (image, seed) = (storage.image().clone(), storage.opened().seed);
        let (clock, now) = (context.system_clock(), context.time());
        let mut engines: Vec<_> = drivers.iter_mut().map(|it| &mut it.engine).collect();
        shard_testkit::restore(&mut engines, &image, clock, seed, now, |session| {
            context.log(format_args!("restored: {session:?}"));
            let is_lost = context.injects(Defect::SessionLost, 200);
            context.stats.defects_injected += u64::from(is_lost);
            context.stats.restored += u64::from(!is_lost);
            !is_lost
        });
    }

    /// Delivers the action's confirmations and the store's events to the engine.
    pub(super) fn poll_store(&mut self, context: &mut SimContext) -> Checked {
        self.poll_action(context)?;
        let now = context.now;
        while let Some(storage) = &mut context.storage
            && let Some(event) = storage.poll(self.shard, now, &mut context.rng)
        {
            context.progress += 1;
            let event = corrupt_event(event, context);
            context.log(format_args!("shard {}: {event:?}", self.shard));
            self.input(Input::Store(event), context)?;
        }
        Ok(())
    }

    /// Submits a batch, subject to the injected defect.
    pub(super) fn submit(&mut self, mut batch: Batch, context: &mut SimContext) -> Checked {
        context.log(format_args!("shard {}: submits {batch:?}", self.shard));
        context.stats.batches += 1;
        if let Some(action) = &mut context.action {
            action.take_batch(&batch, context.now);
        }
        let through = batch.sequence;
        if context.injects(Defect::BatchLost, 50) && !batch.operations.is_empty() {
            context.stats.defects_injected += 1;
            batch.operations.clear();
        }
        if context.injects(Defect::RemovalLost, 500) {
            let before = batch.operations.len();
            let is_removal = |operation: &Operation| matches!(operation, Operation::Remove(_));
            batch.operations.retain(|operation| !is_removal(operation));
            context.stats.defects_injected += u64::from(batch.operations.len() < before);
        }
        if context.injects(Defect::GroupRecordLost, 1_000) {
            let before = batch.operations.len();
            let group = Due::Now(Forward::Group);
            batch
                .operations
                .retain(|it| !matches!(it, Operation::Delay { due, .. } if *due == group));
            context.stats.defects_injected += u64::from(batch.operations.len() < before);
        }
        if context.injects(Defect::DurableEarly, 1_000) {
            context.stats.defects_injected += 1;
            self.forged_inputs
                .push(Input::Store(Event::Durable { through }));
        }
        let storage = context.storage.as_mut().ok_or_else(no_store)?;
        storage.submit(self.shard, batch)
    }

    /// Submits a read to the store.
    pub(super) fn submit_read(
        &mut self,
        request: RequestId,
        read: Read,
        context: &mut SimContext,
    ) -> Checked {
        context.log(format_args!(
            "shard {}: asks {request:?} {read:?}",
            self.shard
        ));
        context.stats.store_reads += 1;
        let storage = context.storage.as_mut().ok_or_else(no_store)?;
        storage.submit_read(self.shard, request, read)
    }

    /// Queues a durability watermark for another shard, unless the defect drops it.
    pub(super) fn send_watermark(&mut self, to: ShardId, through: u64, context: &mut SimContext) {
        if context.injects(Defect::WatermarkLost, 1_000) {
            context.stats.defects_injected += 1;
            return;
        }
        context.stats.watermarks += 1;
        context.rings.set_watermark(self.shard, to, through);
    }
}

/// Applies the injected defect to a store reply.
fn corrupt_event(mut event: Event, context: &mut SimContext) -> Event {
    if let Event::Answer(_, Answer::Measured { groups, .. }) = &mut event
        && context.injects(Defect::FormerGroupLost, 1_000)
    {
        context.stats.defects_injected += u64::from(!core::mem::take(groups).is_empty());
    }
    match event {
        Event::Answer(request, Answer::Flights(flights)) if !flights.is_empty() => {
            if context.injects(Defect::InflightLost, 1_000) {
                context.stats.defects_injected += 1;
                return Event::Answer(request, Answer::Flights(Vec::new()));
            }
            Event::Answer(request, Answer::Flights(flights))
        }
        Event::Answer(request, Answer::Receipts(receipts)) if !receipts.is_empty() => {
            if context.injects(Defect::DedupRecordsLost, 1_000) {
                context.stats.defects_injected += 1;
                return Event::Answer(request, Answer::Receipts(Vec::new()));
            }
            Event::Answer(request, Answer::Receipts(receipts))
        }
        event @ (Event::Answer(..) | Event::Durable { .. } | Event::Space(_) | Event::State(_)) => {
            event
        }
    }
}

fn no_store() -> Violation {
    Violation::new("contract", "an engine without a store uses it".into())
}
