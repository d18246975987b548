//! What the broker publishes itself at quality of service 2, delayed messages and wills: stored
//! once by every shard, whatever a crash cuts off.
//!
//! Such a message is on the disk before it is published, under a number of its own. Every shard
//! that stores it for its sessions leaves a receipt under that number, as for a client's message;
//! when all have, the message and its receipts are removed. If a start finds the message, its
//! receipts say who has it.

use std::sync::Arc;

use store_model::{
    Answer, DelayedKey, Home, Number, Operation, Origin, Read, Receipt, StoredReceipt,
    is_fully_stored,
};
use wire_message::{Instant, Message, Qos};

use super::paging::READ_AGAIN;
use crate::clients::TimerId;
use crate::engine::Engine;
use crate::interface::DedupTag;
use crate::key::InternalKey;
use crate::persistence::{DurableWaiter, Reader, Watermarks};

/// A publish of the engine itself that must not be stored twice.
#[derive(Clone, Debug)]
pub(crate) struct InternalDedup {
    number: Number,
    /// Where it was stored before a crash.
    receipts: Vec<StoredReceipt>,
}

impl Engine {
    /// Publishes a message that is stored under `record`, which is removed when everybody has it.
    pub(crate) fn publish_kept(
        &mut self,
        message: Arc<Message>,
        record: DelayedKey,
    ) -> InternalKey {
        let DelayedKey { due, number } = record;
        let gone = vec![Operation::DropDelayed { due, number }];
        if message.qos() != Qos::ExactlyOnce {
            return self.internal.push(message, gone);
        }
        let receipts = Vec::new();
        let once = InternalDedup { number, receipts };
        let key = self.internal.push_once(message, once, gone);
        if self.info.store.is_some_and(|first| number < first) {
            self.ask_receipts(key);
        } else if !self.info.epochs.is_alone() {
            self.publish_when_durable(key);
        } else {
            // What this shard stores for it is on the disk after the message itself, or with it.
            self.internal.make_ready(key);
        }
        key
    }

    /// Other shards and nodes may have it on the disk before this one has: then the next run would not know
    /// under which number.
    fn publish_when_durable(&mut self, key: InternalKey) {
        let written = self.clients.waits_written();
        match self.clients.store.unmet(&written) {
            Some(unmet) if !self.clients.store.journal().has_failed() => {
                self.clients.store.journal_mut().hurry();
                self.clients.store.register(unmet, DurableWaiter::Item(key));
            }
            Some(_) | None => self.internal.make_ready(key),
        }
    }

    /// The disk has failed: nobody waits for it any more, and nothing is stored twice.
    pub(super) fn publish_undurable(&mut self) {
        for key in self.clients.store.waiters_mut().take_items(self.info.shard) {
            self.internal.make_ready(key);
        }
    }

    /// Asks where a message of an earlier run has been stored.
    pub(crate) fn ask_receipts(&mut self, key: InternalKey) {
        if let Some(once) = self.internal.once(key) {
            let origin = once.number;
            self.clients
                .ask_for(Reader::Item(key), Read::Receipts { origin });
        }
    }

    /// The store says it.
    pub(super) fn receipts_told(&mut self, key: InternalKey, answer: Answer, now: Instant) {
        let Answer::Receipts(receipts) = answer else {
            // It has waited for a start; it can wait for the disk.
            let again = TimerId::Item(key).to_bits();
            self.clients.wheel.schedule(now + READ_AGAIN, again);
            return;
        };
        let own = receipts.into_iter();
        let own: Vec<StoredReceipt> = own.filter(|one| one.key.packet_id.is_none()).collect();
        let Some(once) = self.internal.once(key) else {
            return;
        };
        let has_all = is_fully_stored(&own);
        once.receipts = own;
        match has_all.then(|| self.internal.give_up(key)).flatten() {
            Some((once, gone)) => {
                let gone = once.with_receipts(gone, &Watermarks::NONE, self);
                self.write_after(Watermarks::NONE, gone);
            }
            None => self.internal.make_ready(key),
        }
    }
}

impl InternalDedup {
    /// What goes with it to the shards that store it.
    pub(crate) fn taking(&self, engine: &Engine, now: Instant) -> DedupTag {
        let witness = |it| engine.clients.cluster.residencies().witness(it);
        DedupTag {
            origin: self.origin(),
            receipt: Receipt::only(engine.clients.store.clock().at(now)),
            witnesses: self.receipts.iter().map(witness).collect(),
            since: Some(self.number),
            wants_ticket: false,
        }
    }

    /// What is removed when those have it whom `waits` names: `gone`, and then all receipts.
    pub(crate) fn with_receipts(
        self,
        mut gone: Vec<Operation>,
        waits: &Watermarks,
        engine: &Engine,
    ) -> Vec<Operation> {
        let origin = self.origin();
        let mut parts: Vec<Home> = self.receipts.iter().map(|one| one.key.part).collect();
        parts.extend(engine.homes_of(waits));
        parts.sort_unstable();
        parts.dedup();
        let receipts = parts.into_iter();
        gone.extend(receipts.map(|part| Operation::DropReceipt { origin, part }));
        gone
    }

    const fn origin(&self) -> Origin {
        Origin {
            number: self.number,
            packet_id: None,
        }
    }
}
