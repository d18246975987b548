//! Listing delayed messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use wire_message::{Instant, Message};

use super::QueryHandler;
use crate::interface::{AdminReply, DelayedId, DelayedView};
use crate::limits::ADMIN_ROWS_MAX;

impl QueryHandler<'_> {
    /// Lists delayed messages by due time. A page shorter than [`ADMIN_ROWS_MAX`] is the last.
    pub(super) fn list_delayed(&self, after: DelayedId) -> Vec<DelayedView> {
        let clock = self.info.clock;
        let view = |((due, number), message): ((Instant, u64), &Arc<Message>)| DelayedView {
            id: DelayedId { due, number },
            message: Arc::clone(message),
            since: clock.at(message.received_at()),
            due: clock.at(due),
        };
        let position = (after.due, after.number);
        let later = self.delayed.due_from(after.due);
        let later = later.filter(|(it, _)| *it > position);
        later.take(ADMIN_ROWS_MAX).map(view).collect()
    }

    /// The publisher that the messages of each of these clients have.
    pub(super) fn publishers(&self, ids: &BTreeSet<Box<str>>) -> AdminReply {
        AdminReply::Publishers(ids.iter().map(|id| self.clients.publisher_id(id)).collect())
    }
}
