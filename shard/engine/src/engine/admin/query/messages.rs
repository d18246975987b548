//! Listing a client's queued and in-flight messages.

use shard_session::Unacked;
use store_model::Number;

use super::QueryHandler;
use crate::clients::topic_of;
use crate::interface::{MessageView, MessagesOf, MessagesPage};
use crate::limits::ADMIN_ROWS_MAX;

impl QueryHandler<'_> {
    /// The next messages of a client, in their order.
    pub(super) fn list_messages(&self, request: &MessagesOf) -> Option<MessagesPage> {
        let key = self.clients.find(&request.client)?;
        let session = self.clients.sessions.get(key)?;
        let rows_max = request.rows_max.min(ADMIN_ROWS_MAX);
        let view = |message| self.message_view(message);
        let mut rows: Vec<MessageView> = if request.are_sent {
            let sent = session.outbound.unacked().skip(request.skip);
            sent.take(rows_max + 1).map(view).collect()
        } else {
            let limits = &self.clients.settings.zone(session.zone).queue;
            let waiting = session
                .queue
                .iter(limits)
                .skip(request.skip)
                .map(Unacked::Kept);
            waiting.take(rows_max + 1).map(view).collect()
        };
        let has_more = rows.len() > rows_max;
        rows.truncate(rows_max);
        let disk = session.disk.as_ref();
        // A loaded session has all its in-flight messages in memory.
        let is_unloaded = session.connection.is_none() && self.clients.must_load(key);
        Some(MessagesPage {
            rows,
            has_more,
            stored: self.clients.sessions.stored(key),
            is_paged: is_unloaded || (!request.are_sent && disk.is_some_and(|disk| disk.more)),
            after: disk.and_then(|disk| disk.after()),
        })
    }

    fn message_view(&self, message: Unacked<'_>) -> MessageView {
        let clock = self.info.clock;
        match message {
            Unacked::Kept(delivery) => MessageView {
                stored_as: delivery.record().map(|it| (it.priority, Number(it.number))),
                ..MessageView::new(delivery.message(), delivery.qos(), clock)
            },
            // A delivery with an expiry always holds its message, so this one has no expiry.
            Unacked::Metadata(metadata) => MessageView {
                topic: topic_of(self.router.routes(), message).to_owned(),
                payload_bytes: metadata.payload_bytes as usize,
                qos: metadata.qos,
                since: clock.at(metadata.received_at),
                until: None,
                message: None,
                stored_as: None,
            },
        }
    }
}
