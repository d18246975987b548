//! Per-connection driver state.

use shard_testkit::{ReadBuffer, ReadState};
use wire_message::Instant;

use crate::context::SimContext;
use crate::links::LinkId;

/// A connection of this shard.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) link: LinkId,
    pub(super) unread: ReadBuffer,
    /// Bytes to send.
    pub(super) unsent: Vec<u8>,
    /// Bytes sent and not yet reported to the engine.
    pub(super) unreported: u32,
}

impl Connection {
    /// A connection of which nothing was read.
    pub(super) fn new(link: LinkId) -> Self {
        Self {
            link,
            unread: ReadBuffer::default(),
            unsent: Vec::new(),
            unreported: 0,
        }
    }

    /// Writes as many bytes as the transport accepts.
    pub(super) fn flush(&mut self, context: &mut SimContext) {
        let sent = send(self.link, &mut self.unsent, context);
        self.unreported += u32::try_from(sent).expect("a transport takes little at once");
    }

    /// Whether no work is pending.
    pub(super) fn has_no_work(&self) -> bool {
        self.unread.state == ReadState::Reading && self.unsent.is_empty() && self.unreported == 0
    }
}

/// A connection closed by the engine that still has bytes to flush.
#[derive(Debug)]
pub(super) struct Closing {
    pub(super) link: LinkId,
    /// The last bytes.
    pub(super) unsent: Vec<u8>,
    /// Deadline after which it is aborted.
    pub(super) until: Instant,
}

impl Closing {
    /// Writes as many bytes as the transport accepts. Returns true once closed.
    pub(super) fn flush(&mut self, context: &mut SimContext) -> bool {
        send(self.link, &mut self.unsent, context);
        let now = context.now;
        if self.unsent.is_empty() {
            context
                .links
                .close_by_broker(self.link, now, &mut context.rng);
        } else if self.until <= now {
            context
                .links
                .close_by_broker(self.link, now, &mut context.rng);
            context.links[self.link].abort(now);
        } else {
            return false;
        }
        context.progress += 1;
        true
    }
}

fn send(link: LinkId, unsent: &mut Vec<u8>, context: &mut SimContext) -> usize {
    if unsent.is_empty() {
        return 0;
    }
    let sent = context.links[link]
        .down
        .write(unsent, context.now, &mut context.rng);
    unsent.drain(..sent);
    context.progress += sent as u64;
    sent
}
