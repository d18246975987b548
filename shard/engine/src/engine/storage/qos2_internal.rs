//! Exactly-once storage of QoS 2 wills, delayed messages and redispatched messages across crashes.
//!
//! The message is stored under its own number before it is published. Each shard that queues it
//! writes a dedup record (a receipt) under that number, as for a client's message. Once all have,
//! the message and the records are removed. After a crash, the records show which shards have it.

use std::sync::Arc;

use store_model::{
    Answer, DelayedKey, Home, Number, Operation, Origin, Read, Receipt, StoredReceipt,
    is_fully_stored,
};
use wire_message::{Instant, Message, Qos};

use super::load::READ_RETRY_DELAY;
use crate::clients::{TimerId, Timers};
use crate::engine::publish::{InternalPublishes, Scope};
use crate::interface::DedupTag;
use crate::key::InternalKey;
use crate::persistence::{DurableWaiter, Persistence, Reader, Watermarks};
use crate::settings::ShardInfo;

/// The deduplication state of an internal QoS 2 publish.
#[derive(Clone, Debug)]
pub(crate) struct InternalDedup {
    number: Number,
    /// Dedup records from before a crash.
    receipts: Vec<StoredReceipt>,
}

/// Publishes stored wills, delayed messages and redispatched messages.
pub(crate) struct StoredPublisher<'a> {
    pub(crate) info: &'a ShardInfo,
    pub(crate) store: &'a mut Persistence,
    pub(crate) timers: &'a mut Timers,
    pub(crate) internal: &'a mut InternalPublishes,
}

impl StoredPublisher<'_> {
    /// Publishes a stored message, and removes `record` once all deliveries are durable.
    pub(crate) fn publish_stored(
        &mut self,
        message: Arc<Message>,
        record: DelayedKey,
        scope: Scope,
    ) -> InternalKey {
        let DelayedKey { due, number } = record;
        let cleanup = vec![Operation::DropDelayed { due, number }];
        let is_qos2 = message.qos() == Qos::ExactlyOnce;
        // A cluster withdraws a member's filter only after a commit. Until then its messages would return at once.
        if !is_qos2 && number.partition().is_none() {
            return self.internal.push_to(scope, message, cleanup);
        }
        let receipts = Vec::new();
        let dedup = is_qos2.then_some(InternalDedup { number, receipts });
        let key = self.internal.insert_waiting(scope, message, dedup, cleanup);
        if is_qos2 && self.info.store.is_some_and(|first| number < first) {
            self.read_dedup_records(key);
        } else {
            self.publish_when_durable(key);
        }
        key
    }

    /// Defers a publish until its record is durable. Otherwise another shard or node could store it
    /// first, and recovery would not know its number.
    fn publish_when_durable(&mut self, key: InternalKey) {
        if self.info.versions.is_alone() {
            // On a single shard, the deliveries cannot become durable before the message.
            return self.internal.make_ready(key);
        }
        let written = self.store.waits_written();
        match self.store.unmet(&written) {
            Some(unmet) if !self.store.journal().has_failed() => {
                self.store.journal_mut().request_sync();
                self.store.register(unmet, DurableWaiter::Internal(key));
            }
            Some(_) | None => self.internal.make_ready(key),
        }
    }

    /// Releases the deferred publishes after a store failure. Nothing can be stored twice then.
    pub(super) fn release_after_store_failure(&mut self) {
        for key in self
            .store
            .waiters_mut()
            .take_internal_publishes(self.info.shard)
        {
            self.internal.make_ready(key);
        }
    }

    /// Reads the dedup records of a recovered message.
    pub(crate) fn read_dedup_records(&mut self, key: InternalKey) {
        if let Some(dedup) = self.internal.dedup(key) {
            let origin = dedup.number;
            self.store
                .queue_read(Reader::Internal(key), Read::Receipts { origin });
        }
    }

    /// Handles those records, and publishes the message unless it is fully delivered.
    pub(super) fn handle_dedup_records(&mut self, key: InternalKey, answer: Answer, now: Instant) {
        let Answer::Receipts(receipts) = answer else {
            // Retry the read. A recovered message is late already.
            self.timers
                .schedule(now + READ_RETRY_DELAY, TimerId::Internal(key));
            return;
        };
        let own = receipts.into_iter();
        let own: Vec<StoredReceipt> = own.filter(|one| one.key.packet_id.is_none()).collect();
        let Some(dedup) = self.internal.dedup(key) else {
            return;
        };
        let has_all = is_fully_stored(&own);
        dedup.receipts = own;
        match has_all.then(|| self.internal.take_delivered(key)).flatten() {
            Some((dedup, cleanup)) => {
                let cleanup = dedup.with_dedup_cleanup(cleanup, &Watermarks::NONE, self.store);
                self.store.write_after(Watermarks::NONE, cleanup);
            }
            None => self.internal.make_ready(key),
        }
    }
}

impl InternalDedup {
    /// The dedup tag that accompanies the message.
    pub(crate) fn tag(&self, store: &Persistence, now: Instant) -> DedupTag {
        DedupTag {
            origin: self.origin(),
            receipt: Receipt::only(store.clock().at(now)),
            earlier_records: self.receipts.clone(),
        }
    }

    /// Appends the removal of all dedup records, recovered or written by the shards in `waits`, to
    /// `cleanup`.
    pub(crate) fn with_dedup_cleanup(
        self,
        mut cleanup: Vec<Operation>,
        waits: &Watermarks,
        store: &Persistence,
    ) -> Vec<Operation> {
        let origin = self.origin();
        let mut parts: Vec<Home> = self.receipts.iter().map(|one| one.key.part).collect();
        parts.extend(store.local_homes(waits));
        parts.sort_unstable();
        parts.dedup();
        let receipts = parts.into_iter();
        cleanup.extend(receipts.map(|part| Operation::DropReceipt { origin, part }));
        cleanup
    }

    const fn origin(&self) -> Origin {
        Origin {
            number: self.number,
            packet_id: None,
        }
    }
}
