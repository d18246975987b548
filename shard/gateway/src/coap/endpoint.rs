//! CoAP's message layer for one peer: deduplication, retransmission and Block1 reassembly.
//!
//! What exceeds the amplification limit waits until the peer has answered a ping.

use core::time::Duration;
use std::collections::VecDeque;

use wire_coap::{Code, Kind, Message, Token, option};
use wire_message::Instant;

use super::limits::{
    ACK_TIMEOUT, EXCHANGE_LIFETIME, EXCHANGES_MAX, RETRANSMISSIONS_MAX, UNPROVEN_BYTES_MAX,
};
use super::reply::{PING_RESERVE, decode, response};
use super::upload::Upload;
use crate::upstream::{BrokerAck, earliest, is_due, random_id};
use crate::{Context, Counter};

/// The critical options that the gateways understand in a request.
const UNDERSTOOD: [u16; 7] = [
    option::URI_HOST,
    option::URI_PORT,
    option::URI_PATH,
    option::URI_QUERY,
    option::ACCEPT,
    option::BLOCK1,
    option::BLOCK2,
];

/// The messages in progress with one peer.
#[derive(Debug, Default)]
pub(crate) struct Endpoint {
    seen: VecDeque<Seen>,
    /// Only the head can be in flight: NSTART is 1.
    queue: VecDeque<Outgoing>,
    flight: Option<InFlight>,
    /// The last message id. Ids start at a random value, so that an acknowledgement validates the
    /// address.
    last_id: Option<u16>,
    upload: Upload,
}

/// What the owner of an endpoint must handle.
#[derive(Debug)]
pub(crate) enum Event {
    /// A new request, for [`Endpoint::respond`].
    Request(Message),
    /// A new response or notification. Unless it is piggybacked, it is for [`Endpoint::confirm`].
    Response(Message),
    /// An empty ACK of the message with this token.
    Acknowledged(Token),
    /// An RST of the message in flight with this token.
    Reset(Token),
    /// An RST of another message id, such as that of a NON.
    Rejected(u16),
    /// The message with this token was never acknowledged; `None` is a ping.
    TimedOut(Option<Token>),
}

/// A received message and its cached reply, for deduplication.
#[derive(Debug)]
struct Seen {
    id: u16,
    token: Token,
    /// The reply is withheld until the peer's address is validated.
    is_held: bool,
    reply: Box<[u8]>,
    ends_at: Instant,
}

#[derive(Debug)]
struct Outgoing {
    kind: Kind,
    id: u16,
    /// `None` is a ping.
    token: Option<Token>,
    broker_ack: BrokerAck,
    datagram: Vec<u8>,
}

/// The retransmission state of the confirmable message in flight.
#[derive(Debug)]
struct InFlight {
    due_at: Instant,
    interval: Duration,
    retransmissions: u8,
}

impl Endpoint {
    pub(crate) fn receive(&mut self, datagram: &[u8], context: &mut Context<'_>) -> Option<Event> {
        let message = decode(datagram, context)?;
        if matches!(message.kind, Kind::Acknowledgement | Kind::Reset) {
            return self.handle_ack_or_reset(message, context);
        }
        self.expire(context.now);
        if let Some(seen) = self.seen.iter().find(|seen| seen.is_of(&message)) {
            context.count(Counter::Duplicates);
            if !seen.is_held {
                context.send(&seen.reply);
            }
            return None;
        }
        if self.seen.len() == EXCHANGES_MAX {
            self.seen.pop_front();
        }
        let (id, token, ends_at) = (message.id, message.token, context.now + EXCHANGE_LIFETIME);
        self.seen.push_back(Seen {
            id,
            token,
            is_held: false,
            reply: Box::default(),
            ends_at,
        });
        if message.code.is_response() {
            Some(Event::Response(message))
        } else if message
            .numbers()
            .any(|number| option::is_critical(number) && !UNDERSTOOD.contains(&number))
        {
            self.respond(&message, response(Code::BAD_OPTION), context);
            None
        } else {
            Some(Event::Request(message))
        }
    }

    fn handle_ack_or_reset(
        &mut self,
        message: Message,
        context: &mut Context<'_>,
    ) -> Option<Event> {
        if self.flight.is_none() || self.queue.front()?.id != message.id {
            return (message.kind == Kind::Reset).then_some(Event::Rejected(message.id));
        }
        context.prove();
        let token = self.finish(context)?;
        Some(if message.kind == Kind::Reset {
            Event::Reset(token)
        } else if message.code.is_response() && message.token == token {
            Event::Response(message)
        } else {
            Event::Acknowledged(token)
        })
    }

    /// Answers a request: piggybacked for CON, and as NON for NON.
    pub(crate) fn respond(
        &mut self,
        request: &Message,
        mut response: Message,
        context: &mut Context<'_>,
    ) {
        (response.kind, response.id) = match request.kind {
            Kind::Confirmable => (Kind::Acknowledgement, request.id),
            Kind::NonConfirmable | Kind::Acknowledgement | Kind::Reset => {
                (Kind::NonConfirmable, self.next_id(context))
            }
        };
        response.token = request.token;
        if let Some(block) = request
            .uint(option::BLOCK1)
            .filter(|_| response.code.is_success())
        {
            response.set_uint(option::BLOCK1, block);
        }
        let is_uploading =
            response.code == Code::CONTINUE && self.upload.size() >= UNPROVEN_BYTES_MAX;
        let reply = response.encode();
        let is_held = context.credit != usize::MAX
            && (is_uploading || reply.len() + PING_RESERVE > context.credit);
        self.reply(request, reply, is_held, context);
    }

    /// Acknowledges a separate response or notification, or rejects it with RST.
    pub(crate) fn confirm(
        &mut self,
        message: &Message,
        is_wanted: bool,
        context: &mut Context<'_>,
    ) {
        let kind = match (message.kind, is_wanted) {
            (Kind::Confirmable, true) => Kind::Acknowledgement,
            (Kind::Confirmable | Kind::NonConfirmable, false) => Kind::Reset,
            _ => return,
        };
        self.reply(
            message,
            Message::new(kind, Code::EMPTY, message.id).encode(),
            false,
            context,
        );
    }

    fn reply(&mut self, to: &Message, reply: Vec<u8>, is_held: bool, context: &mut Context<'_>) {
        if !is_held {
            context.send(&reply);
        }
        if let Some(seen) = self.seen.iter_mut().rfind(|seen| seen.is_of(to)) {
            (seen.reply, seen.is_held) = (reply.into(), is_held);
        }
    }

    /// Queues a message and returns its id. `broker_ack` is sent when the message leaves the queue.
    pub(crate) fn send(
        &mut self,
        mut message: Message,
        broker_ack: BrokerAck,
        context: &mut Context<'_>,
    ) -> u16 {
        message.id = self.next_id(context);
        let (kind, id, token) = (message.kind, message.id, Some(message.token));
        self.queue.push_back(Outgoing {
            kind,
            id,
            token,
            broker_ack,
            datagram: message.encode(),
        });
        id
    }

    /// Drops the queued messages with this token.
    pub(crate) fn cancel(&mut self, token: Token, context: &mut Context<'_>) {
        if self
            .queue
            .front()
            .is_some_and(|head| head.token == Some(token))
        {
            self.flight = None;
        }
        self.queue.retain(|outgoing| {
            let is_kept = outgoing.token != Some(token);
            if !is_kept {
                outgoing.broker_ack.send(context);
            }
            is_kept
        });
    }

    /// Drops all queued messages, whose MQTT connection has ended. Replies are kept.
    pub(crate) fn clear(&mut self) {
        (self.queue, self.flight, self.upload) = (VecDeque::new(), None, Upload::default());
    }

    pub(crate) fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Sends a CoAP ping, unless a confirmable message is already in flight.
    pub(crate) fn ping(&mut self, context: &mut Context<'_>) {
        if self.flight.is_none() {
            let (kind, id) = (Kind::Confirmable, self.next_id(context));
            let datagram = Message::new(kind, Code::EMPTY, id).encode();
            self.queue.push_front(Outgoing {
                kind,
                id,
                token: None,
                broker_ack: BrokerAck::default(),
                datagram,
            });
            self.transmit_head(context);
        }
    }

    /// Sends withheld replies and queued messages, within the amplification limit. Call it after
    /// each event.
    pub(crate) fn flush(&mut self, context: &mut Context<'_>) {
        if context.credit == usize::MAX {
            for seen in self.seen.iter_mut().filter(|seen| seen.is_held) {
                seen.is_held = false;
                context.send(&seen.reply);
            }
        } else if self.seen.iter().any(|seen| seen.is_held) {
            self.ping(context);
        }
        while self.flight.is_none()
            && let Some(head) = self.queue.front()
        {
            if head.datagram.len() + PING_RESERVE > context.credit {
                self.ping(context);
            } else if head.kind == Kind::Confirmable {
                self.transmit_head(context);
            } else {
                context.send(&head.datagram);
                self.finish(context);
            }
        }
    }

    fn transmit_head(&mut self, context: &mut Context<'_>) {
        context.send(&self.queue[0].datagram);
        let interval = ACK_TIMEOUT + Duration::from_millis(context.random() % 1000);
        self.flight = Some(InFlight {
            due_at: context.now + interval,
            interval,
            retransmissions: 0,
        });
    }

    /// Removes the head of the queue, acknowledges it to the broker, and returns its token.
    fn finish(&mut self, context: &mut Context<'_>) -> Option<Token> {
        self.flight = None;
        let head = self.queue.pop_front()?;
        head.broker_ack.send(context);
        head.token
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        earliest([
            self.flight.as_ref().map(|flight| flight.due_at),
            self.seen.back().map(|seen| seen.ends_at),
            self.upload.next_timeout(),
        ])
    }

    pub(crate) fn handle_timeout(&mut self, context: &mut Context<'_>) -> Option<Event> {
        self.expire(context.now);
        self.upload.handle_timeout(context.now);
        if self.seen.is_empty() && self.queue.is_empty() {
            (self.seen, self.queue) = (VecDeque::new(), VecDeque::new());
        }
        let flight = self
            .flight
            .as_mut()
            .filter(|flight| is_due(Some(flight.due_at), context.now))?;
        if flight.retransmissions == RETRANSMISSIONS_MAX {
            self.seen.retain(|seen| !seen.is_held);
            self.flight = None;
            // No acknowledgement to the broker: the message did not arrive.
            return self
                .queue
                .pop_front()
                .map(|head| Event::TimedOut(head.token));
        }
        let head = &self.queue[0];
        if head.token.is_some() && head.datagram.len() + PING_RESERVE > context.credit {
            // The next flush pings first.
            self.flight = None;
            return None;
        }
        flight.retransmissions += 1;
        flight.interval *= 2;
        flight.due_at = context.now + flight.interval;
        context.count(Counter::Retransmissions);
        context.send(&self.queue[0].datagram);
        None
    }

    fn expire(&mut self, now: Instant) {
        let count = self.seen.partition_point(|seen| seen.ends_at <= now);
        self.seen.drain(..count);
    }

    /// The request with its whole body, or `None` if it was answered here. One body at a time.
    pub(crate) fn reassemble(
        &mut self,
        mut request: Message,
        size_max: usize,
        context: &mut Context<'_>,
    ) -> Option<Message> {
        let Err(code) = self.upload.append(&mut request, size_max, context.now) else {
            return Some(request);
        };
        let mut answer = response(code);
        if code == Code::REQUEST_ENTITY_TOO_LARGE {
            answer.set_uint(option::SIZE1, u32::try_from(size_max).unwrap_or(u32::MAX));
        }
        self.respond(&request, answer, context);
        None
    }

    fn next_id(&mut self, context: &mut Context<'_>) -> u16 {
        let id = self
            .last_id
            .unwrap_or_else(|| random_id(context))
            .wrapping_add(1);
        self.last_id = Some(id);
        id
    }
}

impl Seen {
    /// The token tells apart the messages of a client that has restarted with the same ids.
    fn is_of(&self, message: &Message) -> bool {
        self.id == message.id && self.token == message.token
    }
}
