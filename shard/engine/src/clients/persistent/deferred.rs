//! Writes and admin replies that wait until other writes are durable.

use store_model::Operation;

use crate::clients::Clients;
use crate::interface::{AdminReply, ControlOutput, ControlRequestId, Outputs};
use crate::persistence::{Continuation, DeferredKey, DurableWaiter, Watermarks};

impl Clients {
    /// Writes `operations` once `waits` is durable.
    pub(crate) fn write_after(&mut self, waits: Watermarks, operations: Vec<Operation>) {
        if operations.is_empty() {
            return;
        }
        // This shard's own writes reach the disk in order, except for promised ones.
        let waits = if self.store.journal().has_promises() {
            waits
        } else {
            waits.without(self.here)
        };
        let store = &mut self.store;
        let Some(unmet) = store.unmet(&waits) else {
            return self.write_all(operations);
        };
        let key = store.defer(waits, Continuation::Write(operations));
        store.register(unmet, DurableWaiter::Deferred(key));
    }

    /// Replies to the control plane once `waits` is durable.
    pub(crate) fn answer_when_durable(
        &mut self,
        request: ControlRequestId,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        self.reply_when_durable(request, AdminReply::Done(true), waits, out);
    }

    /// The same with any reply.
    pub(crate) fn reply_when_durable(
        &mut self,
        request: ControlRequestId,
        reply: AdminReply,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        if waits.shards().any(|shard| shard == self.here) {
            self.store.journal_mut().request_sync();
        }
        let then = Continuation::Answer(request, Box::new(reply));
        let key = self.store.defer(waits, then);
        self.write_deferred(key, out);
    }

    /// Runs a deferred continuation if all its watermarks are durable.
    pub(crate) fn write_deferred(&mut self, key: DeferredKey, out: &mut Outputs) {
        match self.store.poll_deferred(key) {
            Some(Continuation::Answer(id, reply)) => {
                out.control(ControlOutput::Reply { id, reply: *reply });
            }
            Some(Continuation::Write(operations)) => self.write_all(operations),
            None => {}
        }
    }

    fn write_all(&mut self, operations: Vec<Operation>) {
        self.store.journal_mut().begin();
        for operation in operations {
            self.store.push(operation);
        }
    }
}
