//! Writes and admin replies that wait until other writes are durable.

use crate::clients::Clients;
use crate::interface::{AdminReply, ControlOutput, ControlRequestId, Outputs};
use crate::persistence::{Continuation, DeferredKey, Watermarks};

impl Clients {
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
            Some(Continuation::Write(operations)) => self.store.write_all(operations),
            None => {}
        }
    }
}
