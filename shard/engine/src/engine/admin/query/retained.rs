//! Listing retained messages.

use std::sync::Arc;

use shard_topics::BranchQuery;
use wire_message::{Instant, Message};

use super::QueryHandler;
use crate::interface::{AdminReply, RetainedPage, RetainedQuery, RetainedView};
use crate::limits::ADMIN_BRANCH_ENTRIES_MAX;

impl QueryHandler<'_> {
    pub(super) fn count_branches(&self, query: &BranchQuery, now: Instant) -> AdminReply {
        let messages = self.retained.messages();
        AdminReply::Branches(messages.branches(query, ADMIN_BRANCH_ENTRIES_MAX, now))
    }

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
