//! STOMP 1.0 to 1.2: a destination is an MQTT topic or filter.
//!
//! Frames are handled strictly in order. While the broker's answer is needed to go on, the rest
//! stays in the input buffer and the socket is not read.

mod connect;
mod receipts;
mod requests;
mod subscriptions;
#[cfg(test)]
mod tests;
mod transactions;

use core::mem;
use std::sync::Arc;

use serde_json::{Map, Value};
use wire_message::Instant;
use wire_mqtt::{Packet, ReasonCode};
pub use wire_stomp::Limits;
use wire_stomp::{Command, Decoded, Frame, Version};

use self::connect::HeartBeats;
use self::receipts::Receipts;
use self::subscriptions::Subscriptions;
use self::transactions::Transactions;
use crate::{Context, Counter, Gateway, Translator};

/// The STOMP gateway.
#[derive(Clone, Copy, Debug)]
pub struct Stomp {
    /// What a client's frame may have.
    pub limits: Limits,
    /// Byte limit for all open transactions of a client. Exceeding it sends ERROR and disconnects.
    pub transaction_bytes_max: usize,
}

impl Gateway for Stomp {
    fn translator(self: Arc<Self>) -> Box<dyn Translator> {
        Box::new(Connection {
            settings: self,
            phase: Phase::New,
            version: Version::V12,
            input: Vec::new(),
            wanted: 0,
            heart_beats: HeartBeats::default(),
            receipts: Receipts::default(),
            subscriptions: Subscriptions::default(),
            transactions: Transactions::default(),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    New,
    /// Waits for CONNACK.
    Connecting,
    Connected,
    /// DISCONNECT has come, and waits for the receipts before it.
    Disconnecting,
    Closed,
}

/// Why a frame gets ERROR.
#[derive(Debug)]
enum Refusal {
    /// The connection ends.
    Fatal(String),
    /// The frame is ignored, and the connection goes on.
    Ignored(String),
}

struct Connection {
    settings: Arc<Stomp>,
    phase: Phase,
    version: Version,
    /// Received and not yet handled.
    input: Vec<u8>,
    /// Length of `input` below which it has no whole frame.
    wanted: usize,
    heart_beats: HeartBeats,
    receipts: Receipts,
    subscriptions: Subscriptions,
    transactions: Transactions,
}

impl Translator for Connection {
    fn receive(&mut self, bytes: &[u8], context: &mut Context<'_>) {
        self.heart_beats.heard = context.now;
        if self.input.is_empty() {
            let consumed = self.consume(bytes, context);
            self.input = bytes[consumed..].to_vec();
        } else {
            self.input.extend_from_slice(bytes);
            self.resume(context);
        }
    }

    fn deliver(&mut self, packet: &Packet<'_>, context: &mut Context<'_>) {
        if self.phase == Phase::Closed {
            return;
        }
        match packet {
            Packet::Publish(publish) => {
                return self.subscriptions.deliver(publish, self.version, context);
            }
            Packet::Connack(connack) => self.connected(connack, context),
            Packet::Puback(ack) => self.receipts.answer(ack.packet_id, ack.reason),
            Packet::Suback(ack) => {
                let reason = ack.codes.iter().next().unwrap_or_default();
                self.subscriptions.answer(ack.packet_id, reason);
                self.receipts.answer(ack.packet_id, reason);
            }
            Packet::Unsuback(ack) => self.receipts.answer(ack.packet_id, ReasonCode::Success),
            // A subscription that an operator made may have QoS 2.
            Packet::Pubrel(ack) => {
                let done = wire_mqtt::Ack::new(ack.packet_id, ReasonCode::Success);
                context.mqtt(&Packet::Pubcomp(done));
            }
            Packet::Disconnect(it) => {
                self.fail(&format!("Disconnected: {:?}", it.reason), None, context);
            }
            Packet::Auth(_)
            | Packet::Connect(_)
            | Packet::Pingreq
            | Packet::Pingresp
            | Packet::Pubcomp(_)
            | Packet::Pubrec(_)
            | Packet::Subscribe(_)
            | Packet::Unsubscribe(_) => {}
        }
        self.flush_receipts(context);
        self.resume(context);
    }

    fn disconnected(&mut self, _: &mut Context<'_>) {
        self.phase = Phase::Closed;
    }

    fn is_congested(&self) -> bool {
        match self.phase {
            Phase::Connecting | Phase::Disconnecting => true,
            Phase::Connected => self.receipts.is_full(),
            Phase::New | Phase::Closed => false,
        }
    }

    fn next_timeout(&self) -> Option<Instant> {
        let is_connected = self.phase == Phase::Connected;
        self.heart_beats.next_timeout().filter(|_| is_connected)
    }

    fn handle_timeout(&mut self, context: &mut Context<'_>) {
        if self.phase == Phase::Connected {
            self.heart_beats.handle_timeout(context);
        }
    }

    fn describe(&self, fields: &mut Map<String, Value>) {
        fields.insert("proto_ver".to_owned(), self.version.as_str().into());
    }
}

impl Connection {
    /// Goes on with buffered input.
    fn resume(&mut self, context: &mut Context<'_>) {
        let mut input = mem::take(&mut self.input);
        let consumed = self.consume(&input, context);
        if consumed < input.len() {
            input.drain(..consumed);
            self.input = input;
        }
    }

    /// Handles frames as far as possible, and returns how many bytes are done with.
    fn consume(&mut self, input: &[u8], context: &mut Context<'_>) -> usize {
        let mut rest = input;
        while !self.is_congested() {
            if self.phase == Phase::Closed {
                return input.len();
            }
            if self.replay(context) {
                continue;
            }
            if rest.len() < self.wanted.max(1) {
                break;
            }
            self.wanted = 0;
            match Frame::decode(rest, self.version, &self.settings.limits) {
                Ok(Decoded::Frame(frame, size)) => {
                    let handled = self.handle(&frame, &rest[..size], context);
                    self.conclude(&frame, handled, context);
                    rest = &rest[size..];
                }
                Ok(Decoded::HeartBeats(size)) => rest = &rest[size..],
                Ok(Decoded::More { wanted }) => self.wanted = wanted,
                Err(error) => {
                    context.count(Counter::Malformed);
                    self.fail(&format!("Malformed frame: {error}"), None, context);
                }
            }
        }
        input.len() - rest.len()
    }

    /// Answers a frame that was refused, and sends the receipts that are due.
    fn conclude(
        &mut self,
        frame: &Frame<'_>,
        handled: Result<(), Refusal>,
        context: &mut Context<'_>,
    ) {
        match handled {
            Ok(()) => {}
            Err(Refusal::Fatal(message)) => {
                context.report_refusal(&message);
                self.fail(&message, frame.header("receipt"), context);
            }
            Err(Refusal::Ignored(message)) => {
                self.receipts.refuse(frame.header("receipt"), message);
            }
        }
        self.flush_receipts(context);
    }

    fn flush_receipts(&mut self, context: &mut Context<'_>) {
        if self.phase == Phase::Closed {
            return;
        }
        if self.receipts.flush(self.version, context) && self.phase == Phase::Disconnecting {
            context.mqtt(&Packet::Disconnect(wire_mqtt::Disconnect::new(
                ReasonCode::Success,
            )));
            self.phase = Phase::Closed;
        }
    }

    /// Sends ERROR and ends the connection.
    fn fail(&mut self, message: &str, receipt: Option<&str>, context: &mut Context<'_>) {
        send_error(message, receipt, self.version, context);
        self.phase = Phase::Closed;
        context.close();
    }
}

fn send_error(message: &str, receipt: Option<&str>, version: Version, context: &mut Context<'_>) {
    let headers = [("message", message), ("content-type", "text/plain")];
    let headers = receipt
        .map(|id| ("receipt-id", id))
        .into_iter()
        .chain(headers);
    context
        .send_with(|out| Frame::write(Command::Error, headers, message.as_bytes(), version, out));
}

/// The value of a header that a frame must have.
fn required<'a>(frame: &'a Frame<'_>, name: &str) -> Result<&'a str, Refusal> {
    let missing = || format!("{} has no {name} header", frame.command.as_str());
    frame.header(name).ok_or_else(|| Refusal::Fatal(missing()))
}

/// Whether a header belongs to the protocol, and so is no user property of a message.
fn is_reserved(name: &str) -> bool {
    matches!(
        name,
        "ack"
            | "content-type"
            | "destination"
            | "message-id"
            | "receipt"
            | "subscription"
            | "transaction"
    )
}
