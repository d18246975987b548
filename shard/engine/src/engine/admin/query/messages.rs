//! Listing a client's queued and in-flight messages.

use shard_session::Untaken;

use crate::clients::topic_of;
use crate::engine::Engine;
use crate::interface::{MessageView, MessagesOf};
use crate::limits::INQUIRY_ROWS_MAX;

impl Engine {
    /// The next messages of a client, in their order.
    pub(super) fn list_messages(&self, wanted: &MessagesOf) -> Option<Vec<MessageView>> {
        let key = self.clients.find(&wanted.client)?;
        let session = self.clients.sessions.get(key)?;
        let view = |message| self.message_view(message);
        Some(if wanted.are_sent {
            let sent = session.outbound.untaken();
            sent.take(INQUIRY_ROWS_MAX).map(view).collect()
        } else {
            let limits = &self.clients.settings.zone(session.zone).queue;
            let waiting = session.queue.iter(limits).map(Untaken::Kept);
            waiting.take(INQUIRY_ROWS_MAX).map(view).collect()
        })
    }

    fn message_view(&self, message: Untaken<'_>) -> MessageView {
        let clock = self.info.clock;
        let topic = topic_of(self.router.routes(), message).to_owned();
        match message {
            Untaken::Kept(delivery) => MessageView {
                topic,
                payload_bytes: delivery.message().payload().len(),
                qos: delivery.qos(),
                since: clock.at(delivery.message().received_at()),
                until: clock.expires_at(delivery.message().expiry()),
            },
            // Messages that expire are always kept.
            Untaken::Seen(sight) => MessageView {
                topic,
                payload_bytes: sight.payload_bytes as usize,
                qos: sight.qos,
                since: clock.at(sight.received_at),
                until: None,
            },
        }
    }
}
