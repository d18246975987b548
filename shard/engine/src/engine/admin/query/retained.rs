//! Listing retained messages.

use std::sync::Arc;

use wire_message::{Instant, Message};

use super::QueryHandler;
use crate::interface::{RetainedPage, RetainedQuery, RetainedView};

impl QueryHandler<'_> {
    pub(super) fn list_retained(&self, query: RetainedQuery, now: Instant) -> RetainedPage {
        let clock = self.info.clock;
        let chunk = self.retained.chunk(query, now);
        let view = |message: Arc<Message>| RetainedView {
            since: clock.at(message.received_at()),
            until: clock.expires_at(message.expiry()),
            message,
        };
        RetainedPage {
            rows: chunk.messages.into_iter().map(view).collect(),
            next: chunk.after,
        }
    }
}
