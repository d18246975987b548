//! Bodies that a client fetches block by block, and the notifications that wait for one.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use wire_coap::{Block, Code, Message, option};
use wire_message::{Instant, Qos};

use super::limits::{
    BLOCK_WAIT, EXCHANGE_LIFETIME, NOTIFICATIONS_MAX, QOS_0_BLOCK_WAIT, UNPROVEN_BYTES_MAX,
    WAITING_BYTES_MAX,
};
use super::reply::response;
use crate::upstream::{BrokerAck, fingerprint};
use crate::{Context, Counter};

/// A body that is kept for its further blocks.
#[derive(Debug)]
pub(super) struct Download {
    pub(super) filter: Box<str>,
    body: Arc<[u8]>,
    /// The value of the `ETag` option.
    tag: [u8; 8],
    pub(super) ends_at: Instant,
}

/// A delivery for one observation.
#[derive(Debug)]
pub(super) struct Notification<B> {
    /// The MQTT subscription identifier.
    pub(super) id: u32,
    pub(super) body: B,
    pub(super) qos: Qos,
    pub(super) broker_ack: BrokerAck,
}

/// A block-wise notification. Its acknowledgement to the broker and all later notifications wait
/// until the last block is fetched.
#[derive(Debug)]
pub(super) struct Transfer {
    /// The MQTT subscription identifier.
    pub(super) id: u32,
    pub(super) download: Download,
    pub(super) broker_ack: BrokerAck,
    pub(super) is_over: bool,
    pub(super) waiting: VecDeque<Notification<Arc<[u8]>>>,
    pause_max: Duration,
    pub(super) ends_at: Instant,
}

impl Download {
    pub(super) fn new(filter: &str, body: Arc<[u8]>, now: Instant) -> Self {
        Self {
            filter: filter.into(),
            tag: fingerprint(&body).to_be_bytes(),
            body,
            ends_at: now + EXCHANGE_LIFETIME,
        }
    }

    pub(super) fn block(&mut self, block: Block, now: Instant) -> Message {
        self.ends_at = now + EXCHANGE_LIFETIME;
        let Some((block, part)) = block.cut(&self.body) else {
            return response(Code::BAD_OPTION);
        };
        let mut message = response(Code::CONTENT);
        message.add(option::ETAG, self.tag);
        message.set_uint(option::BLOCK2, block.value());
        message.set_uint(
            option::SIZE2,
            u32::try_from(self.body.len()).unwrap_or(u32::MAX),
        );
        message.payload = part.to_vec();
        message
    }
}

impl Transfer {
    pub(super) fn new(filter: &str, first: Notification<Arc<[u8]>>, now: Instant) -> Self {
        let pause_max = match first.qos {
            Qos::AtMostOnce => QOS_0_BLOCK_WAIT,
            Qos::AtLeastOnce | Qos::ExactlyOnce => BLOCK_WAIT,
        };
        Self {
            id: first.id,
            download: Download::new(filter, first.body, now),
            broker_ack: first.broker_ack,
            is_over: false,
            waiting: VecDeque::new(),
            pause_max,
            ends_at: now + pause_max,
        }
    }

    pub(super) fn block(&mut self, block: Block, now: Instant) -> Message {
        let cut = block.cut(&self.download.body);
        self.is_over |= cut.is_some_and(|(block, _)| !block.more);
        self.extend(now);
        self.download.block(block, now)
    }

    /// Restarts the timeout for the client's next block request.
    pub(super) fn extend(&mut self, now: Instant) {
        self.ends_at = now + self.pause_max;
    }

    /// Gives up on a client that fetches no more.
    pub(super) fn abandon(&mut self, context: &mut Context<'_>) {
        context.count(Counter::MessagesDropped);
        core::mem::take(&mut self.broker_ack).refuse(context);
        self.is_over = true;
    }

    /// Whether a further notification of QoS 0 must be dropped. Receive Maximum bounds the others.
    pub(super) fn is_full(&self, context: &Context<'_>) -> bool {
        let bytes_max = if context.credit == usize::MAX {
            WAITING_BYTES_MAX
        } else {
            UNPROVEN_BYTES_MAX
        };
        let bytes = self.waiting.iter().map(|one| one.body.len());
        self.waiting.len() >= NOTIFICATIONS_MAX || bytes.sum::<usize>() >= bytes_max
    }
}
