//! The reply ring between two shards, which carries replies to requests and durability watermarks.

use shard_engine::RingReply;
use shard_engine::limits::REQUESTS_PER_PEER_MAX;

use crate::growing_ring::{Consumer, Producer, growing_ring};

/// An item in the reply ring.
#[derive(Debug)]
pub(crate) enum Reply {
    /// The reply to one of the receiver's requests.
    Answer(RingReply),
    /// The writes caused by the receiver's entries are durable up to this position.
    Durable(u64),
}

/// The ring's capacity. One slot per possible request is reserved, so that watermarks never displace a reply.
const SLOTS: usize = 2 * REQUESTS_PER_PEER_MAX;

/// The sending end.
#[derive(Debug)]
pub(crate) struct ReplySender {
    ring: Producer<Reply>,
    /// The latest watermark that did not fit. It supersedes earlier ones.
    pending: Option<u64>,
}

/// Creates a reply ring.
pub(crate) fn ring() -> (ReplySender, Consumer<Reply>) {
    let (ring, consumer) = growing_ring(SLOTS);
    let pending = None;
    (ReplySender { ring, pending }, consumer)
}

impl ReplySender {
    pub(crate) fn reply(&mut self, reply: RingReply) {
        assert!(
            self.ring.push(Reply::Answer(reply)).is_ok(),
            "a slot is reserved for each request"
        );
    }

    /// Sets the pending watermark and calls [`Self::flush_pending`].
    pub(crate) fn durable(&mut self, through: u64) -> bool {
        self.pending = Some(through);
        self.flush_pending()
    }

    /// Sends the pending watermark if an unreserved slot is free. Returns whether it was sent.
    pub(crate) fn flush_pending(&mut self) -> bool {
        let Some(through) = self.pending else {
            return false;
        };
        if self.ring.slots() <= REQUESTS_PER_PEER_MAX {
            return false;
        }
        // Cannot fail: a slot is free, and this is the only producer.
        _ = self.ring.push(Reply::Durable(through));
        self.pending = None;
        true
    }

    /// Whether a watermark is pending and the receiver still exists.
    pub(crate) fn has_pending(&self) -> bool {
        self.pending.is_some() && !self.ring.is_abandoned()
    }
}

#[cfg(test)]
mod tests {
    use shard_engine::RequestId;

    use super::*;

    fn reply(id: u32) -> RingReply {
        RingReply::Applied(RequestId(id))
    }

    #[test]
    fn watermarks_leave_room_for_all_replies() {
        let (mut sender, mut receiver) = ring();
        let mut durable = 0;
        while sender.durable(durable) {
            durable += 1;
            assert!(durable < 10_000, "the ring is bounded");
        }
        assert!(sender.has_pending());
        for id in 0..u32::try_from(REQUESTS_PER_PEER_MAX).unwrap() {
            sender.reply(reply(id));
        }
        for expected in 0..durable {
            assert!(matches!(receiver.pop(), Ok(Reply::Durable(through)) if through == expected));
        }
        assert!(
            !sender.flush_pending(),
            "the remaining slots are reserved for replies"
        );
        assert!(matches!(receiver.pop(), Ok(Reply::Answer(_))));
        assert!(sender.flush_pending() && !sender.has_pending());
        let last = core::iter::from_fn(|| receiver.pop().ok()).last();
        assert!(matches!(last, Some(Reply::Durable(through)) if through == durable));
    }

    #[test]
    fn only_the_latest_pending_watermark_is_sent() {
        let (mut sender, mut receiver) = ring();
        while sender.durable(1) {}
        assert!(!sender.durable(2) && !sender.durable(3));
        while receiver.pop().is_ok() {}
        assert!(sender.flush_pending() && !sender.flush_pending());
        assert!(matches!(receiver.pop(), Ok(Reply::Durable(3))));
        assert!(receiver.pop().is_err());
    }

    #[test]
    fn nothing_is_pending_for_a_stopped_shard() {
        let (mut sender, receiver) = ring();
        while sender.durable(1) {}
        assert!(sender.has_pending());
        drop(receiver);
        assert!(!sender.has_pending());
    }
}
