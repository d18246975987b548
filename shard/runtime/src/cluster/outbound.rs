//! The outbound link to one node.

use shard_uring::Driver;
use wire_message::Instant;

use super::SecureChannel;
use crate::limits::{NODE_SEND_BYTES, NODE_UNSENT_MAX};

/// The sending end of a link, with its channel. [`shard_engine::OutboundLink`] defines the behaviour while
/// disconnected.
#[derive(Debug)]
pub(crate) struct OutboundLink {
    pub(crate) link: shard_engine::OutboundLink,
    pub(crate) channel: Option<SecureChannel>,
}

impl OutboundLink {
    pub(crate) const fn new(link: shard_engine::OutboundLink) -> Self {
        Self {
            link,
            channel: None,
        }
    }

    /// Installs a new channel and sends the link's hello.
    pub(crate) fn connect(&mut self, channel: SecureChannel, driver: &mut Driver) {
        let link = &mut self.link;
        let channel = self.channel.insert(channel);
        channel.send_with(driver, 0, |out| link.connect(out));
    }

    /// Marks the link as disconnected and returns the channel for closing.
    pub(crate) fn disconnect(&mut self, now: Instant) -> Option<SecureChannel> {
        self.link.disconnect(now);
        self.channel.take()
    }

    /// Whether it has no work after the engine has served it, until a frame is pushed or its socket becomes readable.
    pub(crate) fn is_idle(&self) -> bool {
        let channel = self.channel.as_ref();
        self.link.bytes() == 0 && channel.map_or(self.link.is_away(), |it| !it.is_readable())
    }

    /// Sends pending frames, up to the flow control window and the socket's queue limit.
    pub(crate) fn flush(&mut self, driver: &mut Driver) {
        let Some(channel) = &mut self.channel else {
            return;
        };
        let link = &mut self.link;
        let record = channel.record_bytes();
        let (mut due, mut queued) = (link.due_bytes(), driver.queued_bytes(channel.socket));
        while due > 0 && queued < NODE_UNSENT_MAX {
            let expected = due.min(NODE_SEND_BYTES);
            channel.send_with(driver, expected, |out| link.write(record, out));
            (due, queued) = (link.due_bytes(), driver.queued_bytes(channel.socket));
            if due > 0 && queued >= NODE_SEND_BYTES {
                driver.flush_socket(channel.socket);
                queued = driver.queued_bytes(channel.socket);
            }
        }
    }
}
