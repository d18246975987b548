//! The observations of a client, and the bodies that it fetches block by block.

use std::collections::VecDeque;

use wire_coap::{Block, Code, Kind, Message, Token, option};
use wire_message::{Instant, Qos};
use wire_mqtt::Publish;

use super::Coap;
use super::endpoint::Endpoint;
use super::limits::{
    DOWNLOADS_MAX, EXCHANGE_LIFETIME, NOTIFICATIONS_MAX, OBSERVATIONS_MAX, UNPROVEN_BYTES_MAX,
    UNPROVEN_NOTIFICATIONS_MAX,
};
use super::reply::response;
use crate::upstream::{Receipt, fingerprint};
use crate::{Context, Counter};

/// The observations of one client, at most one for each topic filter.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    observations: Vec<Observation>,
    downloads: VecDeque<Download>,
    last_id: u32,
    /// One Observe number for all, so that it also rises when an observation is renewed.
    sequence: u32,
}

#[derive(Debug)]
pub(super) struct Observation {
    pub(super) filter: Box<str>,
    /// The MQTT subscription identifier.
    pub(super) id: u32,
    pub(super) qos: Qos,
    pub(super) token: Token,
    block_size: usize,
    last_message_id: Option<u16>,
}

#[derive(Debug)]
struct Download {
    filter: Box<str>,
    body: Box<[u8]>,
    tag: [u8; 8],
    ends_at: Instant,
}

impl Subscriptions {
    pub(super) fn is_empty(&self) -> bool {
        self.observations.is_empty()
    }

    pub(super) fn has_room_for(&self, filter: &str) -> bool {
        self.observations.len() < OBSERVATIONS_MAX || self.find(filter).is_some()
    }

    pub(super) fn find(&self, filter: &str) -> Option<&Observation> {
        self.observations.iter().find(|one| &*one.filter == filter)
    }

    /// The subscription identifier for `filter`: that of its observation, or a new one.
    pub(super) fn id_for(&mut self, filter: &str) -> u32 {
        self.last_id = self.last_id % wire_mqtt::VARINT_MAX + 1;
        self.find(filter).map_or(self.last_id, |one| one.id)
    }

    /// Adds or renews an observation, and returns the first response.
    pub(super) fn observe(
        &mut self,
        request: &Message,
        filter: &str,
        id: u32,
        qos: Qos,
        settings: &Coap,
    ) -> Message {
        self.observations.retain(|one| &*one.filter != filter);
        let (token, block_size) = (request.token, block_of(request, settings).size());
        self.observations.push(Observation {
            filter: filter.into(),
            id,
            qos,
            token,
            block_size,
            last_message_id: None,
        });
        let mut first = response(Code::CONTENT);
        first.set_uint(option::OBSERVE, advance(&mut self.sequence));
        first
    }

    pub(super) fn remove(
        &mut self,
        is_meant: impl Fn(&Observation) -> bool,
    ) -> Option<Observation> {
        let at = self.observations.iter().position(is_meant)?;
        Some(self.observations.swap_remove(at))
    }

    /// Queues a notification for each observation that a delivery is for.
    pub(super) fn notify(
        &mut self,
        publish: &Publish<'_>,
        endpoint: &mut Endpoint,
        settings: &Coap,
        context: &mut Context<'_>,
    ) {
        let mut receipt = Receipt::of(publish);
        let room = if context.credit == usize::MAX {
            NOTIFICATIONS_MAX
        } else {
            UNPROVEN_NOTIFICATIONS_MAX
        };
        for id in publish.properties.subscription_ids {
            let Some(observation) = self.observations.iter_mut().find(|one| one.id == id) else {
                continue;
            };
            // Receive Maximum bounds those that carry a receipt.
            if endpoint.queued() >= room && !receipt.is_expected() {
                context.count(Counter::MessagesDropped);
                continue;
            }
            let block = Block::at(0, observation.block_size);
            let mut message = content(
                &mut self.downloads,
                &observation.filter,
                publish.payload,
                block,
                context.now,
            );
            let is_confirmed = settings
                .confirm_notifications
                .unwrap_or(publish.qos != Qos::AtMostOnce);
            message.kind = if is_confirmed {
                Kind::Confirmable
            } else {
                Kind::NonConfirmable
            };
            message.token = observation.token;
            message.set_uint(option::OBSERVE, advance(&mut self.sequence));
            observation.last_message_id =
                Some(endpoint.send(message, std::mem::take(&mut receipt), context));
        }
        receipt.send(context);
    }

    /// The response to a GET whose body is the retained message `body`.
    pub(super) fn respond(
        &mut self,
        request: &Message,
        filter: &str,
        body: &[u8],
        settings: &Coap,
        context: &Context<'_>,
    ) -> Message {
        let block = block_of(request, settings);
        let response = content(&mut self.downloads, filter, body, block, context.now);
        if context.credit != usize::MAX && body.len() > UNPROVEN_BYTES_MAX {
            // The request for the next block reads it again.
            self.downloads.retain(|one| &*one.filter != filter);
        }
        response
    }

    /// A further block of the latest body for `filter`, if that is still here.
    pub(super) fn next_block(
        &mut self,
        request: &Message,
        filter: &str,
        settings: &Coap,
        now: Instant,
    ) -> Option<Message> {
        let block = Some(block_of(request, settings)).filter(|block| block.offset() > 0)?;
        let download = self
            .downloads
            .iter_mut()
            .find(|one| &*one.filter == filter)?;
        download.ends_at = now + EXCHANGE_LIFETIME;
        Some(download.block(block))
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.downloads.iter().map(|one| one.ends_at).min()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.downloads.retain(|one| one.ends_at > now);
    }
}

impl Observation {
    pub(super) fn was_last_sent(&self, message_id: u16) -> bool {
        self.last_message_id == Some(message_id)
    }
}

impl Download {
    fn block(&self, block: Block) -> Message {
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

/// A 2.05 with all of `body`, or with one block of it while the body is kept for the others.
fn content(
    downloads: &mut VecDeque<Download>,
    filter: &str,
    body: &[u8],
    block: Block,
    now: Instant,
) -> Message {
    if block.offset() == 0 && body.len() <= block.size() {
        let mut message = response(Code::CONTENT);
        message.payload = body.to_vec();
        return message;
    }
    let download = Download {
        filter: filter.into(),
        body: body.into(),
        tag: fingerprint(body).to_be_bytes(),
        ends_at: now + EXCHANGE_LIFETIME,
    };
    let message = download.block(block);
    downloads.retain(|one| &*one.filter != filter);
    downloads.truncate(DOWNLOADS_MAX - 1);
    downloads.push_front(download);
    message
}

/// The block that a request asks for, in a size that both sides accept.
fn block_of(request: &Message, settings: &Coap) -> Block {
    match request.uint(option::BLOCK2).and_then(Block::from_value) {
        Some(block) => Block::at(block.offset(), block.size().min(settings.block_size_max)),
        None => Block::at(0, settings.block_size_max),
    }
}

const fn advance(sequence: &mut u32) -> u32 {
    *sequence = (*sequence + 1) & 0xff_ffff;
    *sequence
}
