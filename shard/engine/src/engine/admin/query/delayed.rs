//! Listing and cancelling delayed messages.

use std::sync::Arc;

use store_model::{DelayedKey, Operation};
use wire_message::{Instant, Message};

use crate::engine::Engine;
use crate::interface::{AdminReply, ControlRequestId, DelayedId, DelayedView, Outputs};
use crate::limits::ADMIN_ROWS_MAX;

impl Engine {
    /// Lists delayed messages by due time. A page shorter than [`ADMIN_ROWS_MAX`] is the last.
    pub(super) fn list_delayed(&self, behind: DelayedId) -> Vec<DelayedView> {
        let clock = self.info.clock;
        let view = |((due, number), message): ((Instant, u64), &Arc<Message>)| DelayedView {
            id: DelayedId { due, number },
            message: Arc::clone(message),
            since: clock.at(message.received_at()),
            due: clock.at(due),
        };
        let place = (behind.due, behind.number);
        let later = self.delayed.due_from(behind.due);
        let later = later.filter(|(it, _)| *it > place);
        later.take(ADMIN_ROWS_MAX).map(view).collect()
    }

    /// Cancels a delayed message. For a replicated one, the reply follows the commit.
    pub(super) fn cancel_delayed(
        &mut self,
        question: ControlRequestId,
        id: DelayedId,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let place = (id.due, id.number);
        let is_pending = self.delayed.get(place).is_some();
        if let Some(DelayedKey { due, number }) = self.delayed.take(place) {
            self.clients
                .store
                .push(Operation::DropDelayed { due, number });
            if number.partition().is_some() {
                self.answer_when_durable(question, self.clients.waits_written(), out);
                return None;
            }
        }
        Some(AdminReply::Done(is_pending))
    }
}
