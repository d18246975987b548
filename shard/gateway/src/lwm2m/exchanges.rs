//! The commands of one device on their way: queued, sent, and observed.

use std::collections::VecDeque;

use wire_coap::{Block, Code, Kind, Message, Token, option};
use wire_message::Instant;

use super::command::{Command, Subject, Target, add_uri_path};
use super::limits::{
    BODY_BYTES_MAX, COMMANDS_MAX, EXCHANGES_MAX, OBSERVATIONS_MAX, QUEUE_BYTES_MAX,
};
use super::reports::{Reports, data_of};
use crate::Context;
use crate::coap::endpoint::Endpoint;
use crate::coap::limits::EXCHANGE_LIFETIME;
use crate::upstream::BrokerAck;

/// The commands and observations of a device.
#[derive(Debug, Default)]
pub(super) struct Exchanges {
    queue: VecDeque<Command>,
    open: Vec<Exchange>,
    observations: Vec<(Token, Subject)>,
    /// Whether a command has failed.
    pub(super) has_failed: bool,
    /// Whether the device has answered Bootstrap-Finish.
    pub(super) is_finished: bool,
}

#[derive(Debug)]
struct Exchange {
    command: Command,
    token: Token,
    /// Bytes of the request's body that were sent.
    sent: usize,
    /// Of the next block that is sent or asked for.
    block_size: usize,
    /// The first block of the response, with the payload of all blocks so far.
    received: Option<Message>,
    /// It fetches the further blocks of a notification.
    is_notification: bool,
    ends_at: Instant,
}

/// The state of a device that is borrowed to run its commands.
pub(super) struct Handler<'a> {
    pub(super) exchanges: &'a mut Exchanges,
    pub(super) endpoint: &'a mut Endpoint,
    pub(super) reports: &'a mut Reports,
    pub(super) block_size_max: usize,
    pub(super) target: Target<'a>,
}

impl Exchanges {
    pub(super) fn queued(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.queue.len() >= COMMANDS_MAX
            || self.queue.iter().map(Command::size).sum::<usize>() >= QUEUE_BYTES_MAX
    }

    pub(super) fn push(&mut self, command: Command) {
        self.queue.push_back(command);
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.open.iter().map(|exchange| exchange.ends_at).min()
    }

    fn take(&mut self, token: Token) -> Option<Exchange> {
        let at = self
            .open
            .iter()
            .position(|exchange| exchange.token == token)?;
        Some(self.open.swap_remove(at))
    }
}

impl Handler<'_> {
    /// Starts the next command once the previous one is acknowledged or, in a bootstrap, has its
    /// response.
    pub(super) fn start(&mut self, context: &mut Context<'_>) {
        let open_max = if self.target.is_bootstrap {
            1
        } else {
            EXCHANGES_MAX
        };
        while self.endpoint.queued() == 0
            && self.exchanges.open.len() < open_max
            && let Some(command) = self.exchanges.queue.pop_front()
        {
            let observations = &mut self.exchanges.observations;
            let mut token = Token::from(context.random());
            if let Some(observe) = command.request.uint(option::OBSERVE) {
                // Renewing or cancelling an observation takes its token.
                if let Some(at) = observations
                    .iter()
                    .position(|(_, one)| one.path == command.subject.path)
                {
                    token = observations.swap_remove(at).0;
                } else if observe == 0 && observations.len() >= OBSERVATIONS_MAX {
                    self.reports.refusal(
                        &command.subject,
                        Code::TOO_MANY_REQUESTS,
                        "too many observations",
                        context.now,
                    );
                    command.broker_ack.send(context);
                    continue;
                }
            }
            let exchange = Exchange {
                command,
                token,
                sent: 0,
                block_size: self.block_size_max,
                received: None,
                is_notification: false,
                ends_at: context.now,
            };
            self.send(exchange, context);
        }
        if self.exchanges.queue.is_empty() && self.exchanges.open.is_empty() {
            (self.exchanges.queue, self.exchanges.open) = (VecDeque::new(), Vec::new());
        }
    }

    /// Sends the request: with the next block of its body, or for the next block of the response.
    fn send(&mut self, mut exchange: Exchange, context: &mut Context<'_>) {
        let body = std::mem::take(&mut exchange.command.request.payload);
        let (mut request, block_size) = (exchange.command.request.clone(), exchange.block_size);
        if let Some(received) = &exchange.received {
            request.remove(option::OBSERVE);
            // Without Observe, a device may prefer another format.
            if let Some(format) = received.uint(option::CONTENT_FORMAT) {
                request.set_uint(option::ACCEPT, format);
            }
            request.set_uint(
                option::BLOCK2,
                Block::at(received.payload.len(), block_size).value(),
            );
            exchange.token = context.random().into();
        } else if let Some((block, part)) = Block::at(exchange.sent, block_size).cut(&body) {
            if part.len() < body.len() {
                request.set_uint(option::BLOCK1, block.value());
                request.set_uint(option::SIZE1, u32::try_from(body.len()).unwrap_or(u32::MAX));
            }
            request.payload = part.to_vec();
            exchange.sent += part.len();
        }
        exchange.command.request.payload = body;
        exchange.ends_at = context.now + EXCHANGE_LIFETIME;
        request.token = exchange.token;
        self.endpoint.send(request, BrokerAck::default(), context);
        self.exchanges.open.push(exchange);
    }

    /// Handles a response or a notification from the device.
    pub(super) fn response(&mut self, response: Message, context: &mut Context<'_>) {
        if let Some(exchange) = self.exchanges.take(response.token) {
            self.endpoint.confirm(&response, true, context);
            // A separate response may overtake its ACK.
            self.endpoint.cancel(response.token, context);
            return self.advance(exchange, response, context);
        }
        let observations = &mut self.exchanges.observations;
        let at = observations
            .iter()
            .position(|(token, _)| *token == response.token);
        self.endpoint.confirm(&response, at.is_some(), context);
        let Some(at) = at else {
            return;
        };
        let subject = observations[at].1.clone();
        if !response.code.is_success() || response.uint(option::OBSERVE).is_none() {
            observations.swap_remove(at);
        }
        // A newer notification replaces one whose blocks are still being fetched.
        let is_older =
            |one: &&Exchange| one.is_notification && one.command.subject.path == subject.path;
        if let Some(token) = self
            .exchanges
            .open
            .iter()
            .find(is_older)
            .map(|one| one.token)
        {
            self.endpoint.cancel(token, context);
            self.exchanges.take(token);
        }
        let mut request = Message::new(Kind::Confirmable, Code::GET, 0);
        add_uri_path(&mut request, &self.target.registration.root, subject.path);
        let command = Command {
            subject,
            request,
            broker_ack: BrokerAck::default(),
        };
        let exchange = Exchange {
            command,
            token: response.token,
            sent: 0,
            block_size: self.block_size_max,
            received: None,
            is_notification: true,
            ends_at: context.now,
        };
        self.advance(exchange, response, context);
    }

    /// Continues a block-wise transfer after `response`, or completes the exchange.
    fn advance(
        &mut self,
        mut exchange: Exchange,
        mut response: Message,
        context: &mut Context<'_>,
    ) {
        let block_of = |number| response.uint(number).and_then(Block::from_value);
        let (block1, block2) = (block_of(option::BLOCK1), block_of(option::BLOCK2));
        let body_size = exchange.command.request.payload.len();
        let wanted_size = block1.map_or(usize::MAX, Block::size);
        if response.code == Code::REQUEST_ENTITY_TOO_LARGE
            && exchange.received.is_none()
            && wanted_size < exchange.block_size.min(body_size)
        {
            // RFC 7959 section 2.9.3.
            (exchange.sent, exchange.block_size) = (0, wanted_size);
            return self.send(exchange, context);
        }
        if !response.code.is_success() {
            return self.finish(&exchange, &response, context);
        }
        if exchange.sent < body_size {
            exchange.block_size = exchange.block_size.min(wanted_size);
            return self.send(exchange, context);
        }
        let is_observing = exchange.command.request.uint(option::OBSERVE) == Some(0)
            && exchange.received.is_none();
        if is_observing && response.uint(option::OBSERVE).is_some() {
            let observations = &mut self.exchanges.observations;
            observations.retain(|(_, one)| one.path != exchange.command.subject.path);
            observations.push((exchange.token, exchange.command.subject.clone()));
        }
        let Some(block) = block2 else {
            return self.finish(&exchange, &response, context);
        };
        let offset = exchange
            .received
            .as_ref()
            .map_or(0, |first| first.payload.len());
        let is_same = exchange
            .received
            .as_ref()
            .is_none_or(|first| is_same_body(first, &response));
        if !is_same
            || block.offset() != offset
            || (block.more && response.payload.len() != block.size())
        {
            return self.fail(
                &exchange,
                "the blocks of the response do not fit together",
                context,
            );
        }
        if offset + response.payload.len() > BODY_BYTES_MAX {
            return self.fail(&exchange, "the response is larger than 1 MiB", context);
        }
        if let Some(mut first) = exchange.received.take() {
            first.payload.append(&mut response.payload);
            response = first;
        }
        if block.more {
            (exchange.received, exchange.block_size) = (Some(response), block.size());
            self.send(exchange, context);
        } else {
            self.finish(&exchange, &response, context);
        }
    }

    fn finish(&mut self, exchange: &Exchange, response: &Message, context: &mut Context<'_>) {
        let subject = &exchange.command.subject;
        let data = data_of(response, subject.path, self.target.objects);
        if exchange.is_notification {
            self.reports
                .notification(subject, response.uint(option::OBSERVE), data);
        } else {
            self.reports.response(subject, data, context.now);
        }
        self.exchanges.has_failed |= !response.code.is_success();
        self.exchanges.is_finished |= &*subject.operation == "bootstrap-finish";
        exchange.command.broker_ack.send(context);
    }

    fn fail(&mut self, exchange: &Exchange, cause: &str, context: &mut Context<'_>) {
        self.reports.refusal(
            &exchange.command.subject,
            Code::BAD_GATEWAY,
            cause,
            context.now,
        );
        self.exchanges.has_failed = true;
        exchange.command.broker_ack.send(context);
    }

    /// Handles an empty ACK: the response will follow.
    pub(super) fn acknowledged(&mut self, token: Token) {
        if let Some(exchange) = self
            .exchanges
            .open
            .iter()
            .find(|one| one.token == token && !one.is_notification)
        {
            self.reports.event(&exchange.command.subject, "ack");
        }
    }

    /// Ends an exchange that gets no response; `kind` is the `msgType` that says why.
    pub(super) fn abandon(&mut self, token: Token, kind: &str, context: &mut Context<'_>) {
        if let Some(exchange) = self.exchanges.take(token) {
            self.endpoint.cancel(token, context);
            self.reports.event(&exchange.command.subject, kind);
            self.exchanges.has_failed = true;
            exchange.command.broker_ack.send(context);
        }
    }

    pub(super) fn handle_timeout(&mut self, context: &mut Context<'_>) {
        while let Some(token) = self
            .exchanges
            .open
            .iter()
            .find(|one| one.ends_at <= context.now)
            .map(|one| one.token)
        {
            self.abandon(token, "coap_timeout", context);
        }
    }
}

/// Whether two blocks are of one representation. Some devices name the format only in the first.
fn is_same_body(first: &Message, next: &Message) -> bool {
    let format = |block: &Message| block.uint(option::CONTENT_FORMAT);
    first.values(option::ETAG).eq(next.values(option::ETAG))
        && (format(next).is_none() || format(next) == format(first))
}
