//! The observations of a client, and its notifications.

use std::collections::VecDeque;
use std::sync::Arc;

use wire_coap::{Block, Code, Kind, Message, Token, option};
use wire_message::{Instant, Qos};
use wire_mqtt::Publish;

use super::Coap;
use super::download::{Download, Notification, Transfer};
use super::endpoint::Endpoint;
use super::limits::{
    DOWNLOADS_MAX, NOTIFICATIONS_MAX, OBSERVATIONS_MAX, UNPROVEN_BYTES_MAX,
    UNPROVEN_NOTIFICATIONS_MAX,
};
use super::reply::response;
use crate::upstream::{BrokerAck, earliest};
use crate::{Context, Counter};

/// The observations of one client, at most one for each topic filter.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    observations: Vec<Observation>,
    downloads: VecDeque<Download>,
    transfer: Option<Box<Transfer>>,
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

impl Subscriptions {
    pub(super) fn is_empty(&self) -> bool {
        self.observations.is_empty()
    }

    pub(super) fn tokens(&self) -> impl Iterator<Item = Token> {
        self.observations.iter().map(|one| one.token)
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
        first.set_uint(option::OBSERVE, next_observe_number(&mut self.sequence));
        first
    }

    pub(super) fn remove(
        &mut self,
        predicate: impl Fn(&Observation) -> bool,
    ) -> Option<Observation> {
        let at = self.observations.iter().position(predicate)?;
        let observation = self.observations.swap_remove(at);
        if let Some(transfer) = &mut self.transfer {
            transfer.is_over |= transfer.id == observation.id;
        }
        Some(observation)
    }

    /// Queues a notification for each observation that a delivery is for.
    pub(super) fn notify(
        &mut self,
        publish: &Publish<'_>,
        endpoint: &mut Endpoint,
        settings: &Coap,
        context: &mut Context<'_>,
    ) {
        let (mut broker_ack, qos) = (BrokerAck::of(publish), publish.qos);
        let room = if context.credit == usize::MAX {
            NOTIFICATIONS_MAX
        } else {
            UNPROVEN_NOTIFICATIONS_MAX
        };
        let mut shared = None;
        let mut ids = publish.properties.subscription_ids.iter().peekable();
        while let Some(id) = ids.next() {
            // Receive Maximum bounds those of QoS 1 and 2.
            let is_full = |transfer: &Transfer| transfer.is_full(context);
            if qos == Qos::AtMostOnce
                && (endpoint.queued() >= room || self.transfer.as_deref().is_some_and(is_full))
            {
                context.count(Counter::MessagesDropped);
                continue;
            }
            // The broker is acknowledged after the last of them.
            let broker_ack = match ids.peek() {
                Some(_) => BrokerAck::default(),
                None => core::mem::take(&mut broker_ack),
            };
            if let Some(transfer) = &mut self.transfer {
                let body = Arc::clone(shared.get_or_insert_with(|| Arc::from(publish.payload)));
                transfer.waiting.push_back(Notification {
                    id,
                    body,
                    qos,
                    broker_ack,
                });
            } else {
                let body = publish.payload;
                self.send(
                    Notification {
                        id,
                        body,
                        qos,
                        broker_ack,
                    },
                    endpoint,
                    settings,
                    context,
                );
            }
        }
        broker_ack.send(context);
    }

    /// Sends a notification, or the first block of one, which begins a transfer.
    fn send(
        &mut self,
        notification: Notification<impl AsRef<[u8]> + Into<Arc<[u8]>>>,
        endpoint: &mut Endpoint,
        settings: &Coap,
        context: &mut Context<'_>,
    ) {
        let Notification {
            id,
            body,
            qos,
            broker_ack,
        } = notification;
        let Some(observation) = self.observations.iter_mut().find(|one| one.id == id) else {
            return broker_ack.send(context);
        };
        let (mut message, broker_ack) = if body.as_ref().len() <= observation.block_size {
            (content_response(body.as_ref()), broker_ack)
        } else {
            let first = Notification {
                id,
                body: body.into(),
                qos,
                broker_ack,
            };
            let transfer = Transfer::new(&observation.filter, first, context.now);
            let block = Block::at(0, observation.block_size);
            let message = self
                .transfer
                .insert(Box::new(transfer))
                .block(block, context.now);
            (message, BrokerAck::default())
        };
        let is_confirmed = settings
            .confirm_notifications
            .unwrap_or(qos != Qos::AtMostOnce);
        message.kind = if is_confirmed {
            Kind::Confirmable
        } else {
            Kind::NonConfirmable
        };
        message.token = observation.token;
        message.set_uint(option::OBSERVE, next_observe_number(&mut self.sequence));
        observation.last_message_id = Some(endpoint.send(message, broker_ack, context));
    }

    /// If the transfer is over, acknowledges it and sends what has waited, up to the next transfer.
    pub(super) fn resume(
        &mut self,
        endpoint: &mut Endpoint,
        settings: &Coap,
        context: &mut Context<'_>,
    ) {
        let Some(mut over) = self.transfer.take_if(|transfer| transfer.is_over) else {
            return;
        };
        over.broker_ack.send(context);
        while let Some(next) = over.waiting.pop_front() {
            self.send(next, endpoint, settings, context);
            if let Some(transfer) = &mut self.transfer {
                transfer.waiting = core::mem::take(&mut over.waiting);
            }
        }
        self.keep(over.download);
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
        if block.offset() == 0 && body.len() <= block.size() {
            return content_response(body);
        }
        let mut download = Download::new(filter, body.into(), context.now);
        let response = download.block(block, context.now);
        self.keep(download);
        if context.credit != usize::MAX && body.len() > UNPROVEN_BYTES_MAX {
            // The request for the next block reads it again.
            self.downloads.pop_front();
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
        let transfer = self.transfer.as_mut();
        if let Some(transfer) = transfer.filter(|one| &*one.download.filter == filter) {
            return Some(transfer.block(block, now));
        }
        let download = self
            .downloads
            .iter_mut()
            .find(|one| &*one.filter == filter)?;
        Some(download.block(block, now))
    }

    /// Caches a body for further block requests, evicting the oldest if necessary.
    fn keep(&mut self, download: Download) {
        self.downloads.retain(|one| one.filter != download.filter);
        self.downloads.truncate(DOWNLOADS_MAX - 1);
        self.downloads.push_front(download);
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        earliest([
            self.downloads.iter().map(|one| one.ends_at).min(),
            self.transfer.as_ref().map(|transfer| transfer.ends_at),
        ])
    }

    pub(super) fn handle_timeout(&mut self, endpoint: &Endpoint, context: &mut Context<'_>) {
        let now = context.now;
        self.downloads.retain(|one| one.ends_at > now);
        match self.transfer.as_mut().filter(|one| one.ends_at <= now) {
            // The first block is still being retransmitted.
            Some(transfer) if endpoint.queued() > 0 => transfer.extend(now),
            Some(transfer) => transfer.abandon(context),
            None => {}
        }
    }
}

impl Observation {
    pub(super) fn was_last_sent(&self, message_id: u16) -> bool {
        self.last_message_id == Some(message_id)
    }
}

/// A 2.05 with all of `body`.
fn content_response(body: &[u8]) -> Message {
    let mut message = response(Code::CONTENT);
    message.payload = body.to_vec();
    message
}

/// The block that a request asks for, in a size that both sides accept.
fn block_of(request: &Message, settings: &Coap) -> Block {
    match request.uint(option::BLOCK2).and_then(Block::from_value) {
        Some(block) => Block::at(block.offset(), block.size().min(settings.block_size_max)),
        None => Block::at(0, settings.block_size_max),
    }
}

const fn next_observe_number(sequence: &mut u32) -> u32 {
    *sequence = (*sequence + 1) & 0xff_ffff;
    *sequence
}
