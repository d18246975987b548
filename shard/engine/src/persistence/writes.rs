//! Writes and reads that belong to no session, and what to wait for after a write.

use std::sync::Arc;

use store_model::{Append, DelayedKey, Due, Operation, Read, SharedAppend};
use wire_message::{Instant, Message};

use super::{Continuation, DurableWaiter, Persistence, Reader, Watermarks};

impl Persistence {
    /// The watermark that covers all writes so far.
    pub(crate) fn waits_written(&self) -> Watermarks {
        Watermarks::on(self.shard, self.journal().written().0)
    }

    /// The watermarks of this shard's writes since the journal's operation count was `before`.
    pub(crate) fn waits_since(&self, before: u64) -> Watermarks {
        if self.journal().operations() == before {
            Watermarks::NONE
        } else {
            self.waits_written()
        }
    }

    /// Writes a delayed message, if persistence is enabled.
    pub(crate) fn write_delayed(
        &mut self,
        due: Instant,
        message: &Arc<Message>,
    ) -> Option<DelayedKey> {
        if !self.journal().is_on() {
            return None;
        }
        let due = Due::At(self.clock().at(due));
        let number = self.journal_mut().take_number();
        self.push(Operation::Delay {
            number,
            due,
            message: Arc::clone(message),
        });
        Some(DelayedKey { due, number })
    }

    /// Writes an entry of an action buffer. One that `is_offered` also goes to its action at once, and needs no write if
    /// that confirms it in time.
    pub(crate) fn write_entry(&mut self, append: Append, is_offered: bool) {
        let is_offered = is_offered && self.journal().can_write();
        let entry = Arc::new(SharedAppend::new(append, is_offered.then_some(self.shard)));
        if is_offered {
            self.offers.push(Arc::clone(&entry));
        }
        self.journal.push_entry(entry);
    }

    /// Writes `operations` once `waits` is durable.
    pub(crate) fn write_after(&mut self, waits: Watermarks, operations: Vec<Operation>) {
        if operations.is_empty() {
            return;
        }
        // This shard's own writes reach the disk in order, except for promised ones.
        let waits = if self.journal().has_promises() {
            waits
        } else {
            waits.without(self.shard)
        };
        let Some(unmet) = self.unmet(&waits) else {
            return self.write_all(operations);
        };
        let key = self.defer(waits, Continuation::Write(operations));
        self.register(unmet, DurableWaiter::Deferred(key));
    }

    pub(crate) fn write_all(&mut self, operations: Vec<Operation>) {
        self.journal_mut().begin();
        for operation in operations {
            self.push(operation);
        }
    }

    /// Queues a store read for any reader.
    pub(crate) fn queue_read(&mut self, reader: Reader, read: Read) {
        self.reads_mut().push(reader, read);
    }
}
