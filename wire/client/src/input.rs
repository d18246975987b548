//! Decodes and dispatches packets from the broker.

use wire_message::Instant;
use wire_mqtt::{
    Ack, AckKind, DecodeError, Frame, Packet, PacketId, PacketType, ReasonCode, Side, frame,
};

use crate::session::WaitsFor;
use crate::{Client, ClientError, Event, State};

impl Client {
    /// Consumes bytes from the transport, which need not end at a packet boundary.
    ///
    /// Calls `events` in packet order and appends responses to `out`. An error closes the
    /// connection and discards the remaining input; earlier events have already been reported.
    ///
    /// # Errors
    ///
    /// [`ClientError`], the first rule that the broker broke.
    pub fn handle_input(
        &mut self,
        bytes: &[u8],
        now: Instant,
        out: &mut Vec<u8>,
        mut events: impl FnMut(Event<'_>),
    ) -> Result<(), ClientError> {
        if self.state == State::Closed {
            return Ok(());
        }
        let start = out.len();
        let result = if self.pending.is_empty() {
            let result = self.handle_packets(bytes, out, &mut events);
            if let Ok(rest) = result {
                self.pending = rest.to_vec();
            }
            result.map(|_| ())
        } else {
            let mut pending = core::mem::take(&mut self.pending);
            pending.extend_from_slice(bytes);
            let rest = self
                .handle_packets(&pending, out, &mut events)
                .map(<[u8]>::len);
            rest.map(|rest| {
                let taken = pending.len() - rest;
                pending.drain(..taken);
                self.pending = if rest == 0 { Vec::new() } else { pending };
            })
        };
        if out.len() > start {
            self.last_sent = now;
        }
        if self.state == State::Closed || result.is_err() {
            self.connection_lost();
        }
        result
    }

    /// Handles the complete packets at the start of `bytes`, and returns the rest.
    fn handle_packets<'a>(
        &mut self,
        mut bytes: &'a [u8],
        out: &mut Vec<u8>,
        events: &mut impl FnMut(Event<'_>),
    ) -> Result<&'a [u8], ClientError> {
        while self.state != State::Closed {
            let Frame::Whole { size } = frame(bytes, self.own_limits.packet_size_max)? else {
                break;
            };
            let Some((packet, rest)) = bytes.split_at_checked(size as usize) else {
                break;
            };
            bytes = rest;
            let packet = match Packet::decode(packet, self.version, Side::Client) {
                Ok(packet) => packet,
                Err(error @ DecodeError::ReasonCode { .. }) if self.tolerates_size_refusals => {
                    decode_too_large_ack(packet).ok_or(error)?
                }
                // A topic may have a control character. Closing would only get the message again.
                Err(DecodeError::Text(wire_message::TextError::Disallowed))
                    if !wire_mqtt::has_zero_packet_id(packet) =>
                {
                    Packet::decode_lenient(packet, self.version, Side::Client)?
                }
                Err(error) => return Err(error.into()),
            };
            self.handle_packet(&packet, out, events)?;
        }
        Ok(bytes)
    }

    fn handle_packet(
        &mut self,
        packet: &Packet<'_>,
        out: &mut Vec<u8>,
        events: &mut impl FnMut(Event<'_>),
    ) -> Result<(), ClientError> {
        // [v5 3.2.0-1] [v5 3.14.0-1]: CONNACK comes before all but AUTH.
        let is_allowed_before_connack = matches!(packet, Packet::Connack(_) | Packet::Auth(_));
        if self.state == State::Connecting && !is_allowed_before_connack {
            return Err(ClientError::OutOfTurn(packet.packet_type()));
        }
        match *packet {
            Packet::Connack(connack) => self.handle_connack(connack, out, events)?,
            Packet::Publish(publish) => self.handle_publish(publish, out, events)?,
            Packet::Puback(ack) => {
                self.handle_final_ack(AckKind::Puback, WaitsFor::Puback, ack, out, events);
            }
            Packet::Pubrec(ack) => self.handle_pubrec(ack, out, events),
            Packet::Pubrel(ack) => self.handle_pubrel(ack, out, events),
            Packet::Pubcomp(ack) => {
                self.handle_final_ack(AckKind::Pubcomp, WaitsFor::Pubcomp, ack, out, events);
            }
            Packet::Suback(suback) => {
                let given = suback.codes.len();
                if self.complete_request(PacketType::Suback, suback.packet_id, given, events)? {
                    events(Event::Subscribed(suback));
                }
            }
            Packet::Unsuback(unsuback) => {
                let given = unsuback.codes.len();
                if self.complete_request(PacketType::Unsuback, unsuback.packet_id, given, events)? {
                    events(Event::Unsubscribed(unsuback));
                }
            }
            Packet::Pingresp => {
                self.pinged = None;
                events(Event::Pong);
            }
            Packet::Disconnect(disconnect) => {
                self.state = State::Closed;
                events(Event::Disconnected(disconnect));
            }
            Packet::Auth(auth) => events(Event::Auth(auth)),
            // The decoder refuses what only clients send.
            Packet::Connect(_)
            | Packet::Subscribe(_)
            | Packet::Unsubscribe(_)
            | Packet::Pingreq => return Err(ClientError::OutOfTurn(packet.packet_type())),
        }
        Ok(())
    }
}

/// `packet`, if it is a PUBACK or a PUBREC with the reason code "packet too large".
fn decode_too_large_ack(packet: &[u8]) -> Option<Packet<'static>> {
    let (&first_byte, rest) = packet.split_first()?;
    let length_bytes = rest.iter().position(|&byte| byte < 0x80)? + 1;
    let &[high, low, code] = rest.get(length_bytes..)?.first_chunk::<3>()?;
    let reason = ReasonCode::PacketTooLarge;
    let ack = Ack::new(PacketId::new(u16::from_be_bytes([high, low]))?, reason);
    match first_byte {
        0x40 if code == reason.byte() => Some(Packet::Puback(ack)),
        0x50 if code == reason.byte() => Some(Packet::Pubrec(ack)),
        _ => None,
    }
}
