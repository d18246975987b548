//! Listing a client's queued and in-flight messages.

use std::sync::Arc;

use shard_session::Delivery;

use crate::engine::Engine;
use crate::interface::{MessageView, MessagesOf};
use crate::limits::INQUIRY_ROWS_MAX;

impl Engine {
    /// The next messages of a client, in their order.
    pub(super) fn list_messages(&self, wanted: &MessagesOf) -> Option<Vec<MessageView>> {
        let key = self.clients.find(&wanted.client)?;
        let session = self.clients.sessions.get(key)?;
        let clock = self.info.clock;
        let view = |delivery: &Delivery| MessageView {
            message: Arc::clone(delivery.message()),
            qos: delivery.qos(),
            since: clock.at(delivery.message().received_at()),
            until: clock.expires_at(delivery.message().expiry()),
        };
        Some(if wanted.are_sent {
            let sent = session.outbound.deliveries();
            sent.take(INQUIRY_ROWS_MAX).map(view).collect()
        } else {
            let limits = &self.clients.settings.zone(session.zone).queue;
            let waiting = session.queue.iter(limits);
            waiting.take(INQUIRY_ROWS_MAX).map(view).collect()
        })
    }
}
