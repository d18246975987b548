//! Frames the bytes from the broker and dispatches packets by type.

use wire_message::{Instant, Qos};
use wire_mqtt::{
    AckKind, DecodeError, Frame, PLAIN_ACK_BYTES, Packet, PacketId, PacketType, PlainPublish,
    Publish, ReasonCode, Side, encode_ack, frame, plain_ack,
};

use super::ClientPool;
use super::batch::Batch;
use super::connect::Accepted;
use super::delayed_acks::DelayedAck;
use super::deliver::Delivery;
use super::member::{Flags, Phase};
use super::raw::ACCEPTED;
use crate::Out;
use crate::limits::PACKET_BYTES_MAX;

/// A protocol violation by the broker; the connection must be closed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProtocolViolation;

impl From<DecodeError> for ProtocolViolation {
    fn from(_: DecodeError) -> Self {
        Self
    }
}

impl ClientPool {
    pub(super) fn receive(&mut self, local: u32, bytes: &[u8], now: Instant, out: &mut Out) {
        let member = &mut self.members[local as usize];
        if matches!(
            member.phase,
            Phase::Offline | Phase::Opening | Phase::Closing
        ) {
            return;
        }
        let pending = core::mem::take(&mut member.pending);
        let slow = !self.slow.is_empty() || !self.group_of(local).is_measured;
        if slow {
            if self.message_time(local).is_some() {
                self.member(local).pending = [&pending[..], bytes].concat();
                return self.run_device(local, false, now, out);
            }
            self.read_slowly(local, bytes.len(), now, out);
        }
        let result = if pending.is_empty() {
            let taken = self.process(local, bytes, now, out);
            taken.map(|taken| bytes[taken..].to_vec())
        } else {
            self.handle_partial(local, pending, bytes, now, out)
        };
        let Ok(rest) = result else {
            out.discard();
            self.lost(local, out);
            return;
        };
        let member = self.member(local);
        if member.phase != Phase::Closing {
            member.pending = rest;
        }
        self.emit_send(local, now, out);
    }

    /// Completes a partial packet from `bytes`, processes the rest in place, and returns the remainder.
    fn handle_partial(
        &mut self,
        local: u32,
        mut pending: Vec<u8>,
        mut bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> Result<Vec<u8>, ProtocolViolation> {
        while let Frame::More { wanted } = frame(&pending, PACKET_BYTES_MAX)? {
            if bytes.is_empty() {
                return Ok(pending);
            }
            let missing = wanted as usize - pending.len();
            let (part, rest) = bytes.split_at(missing.min(bytes.len()));
            pending.reserve(missing);
            pending.extend_from_slice(part);
            bytes = rest;
        }
        self.process(local, &pending, now, out)?;
        let taken = self.process(local, bytes, now, out)?;
        if taken == bytes.len() {
            return Ok(Vec::new());
        }
        pending.clear();
        pending.extend_from_slice(&bytes[taken..]);
        Ok(pending)
    }

    /// Processes the complete packets in `bytes` and returns the number of bytes consumed.
    pub(super) fn process(
        &mut self,
        local: u32,
        bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> Result<usize, ProtocolViolation> {
        let mut batch = Batch::default();
        let taken = self.handle_packets(local, bytes, &mut batch, now, out);
        self.end_batch(&mut batch, now);
        self.flush_outbox(local, out);
        taken
    }

    fn handle_packets<'a>(
        &mut self,
        local: u32,
        bytes: &'a [u8],
        batch: &mut Batch<'a>,
        now: Instant,
        out: &mut Out,
    ) -> Result<usize, ProtocolViolation> {
        let version = self.group_of(local).version;
        let mut rest = bytes;
        while !rest.is_empty() {
            match self.members[local as usize].phase {
                Phase::Subscribing | Phase::Ready => {
                    if let Some((plain, size)) = PlainPublish::parse(rest, version) {
                        let (packet, tail) = rest.split_at(size as usize);
                        rest = tail;
                        let is_first = plain.packet_id.is_none_or(|(_, id)| {
                            self.acknowledge_delivery(local, plain.qos, id, false, now, out)
                        });
                        if is_first {
                            self.deliver(local, &Delivery::plain(&plain, size), batch, now);
                        }
                        if self.may_batch(local, plain.qos) {
                            let last = (packet, plain.payload);
                            rest = &rest[self.extend_batch_from_bytes(batch, last, tail, out)..];
                        }
                        continue;
                    }
                    if let Some(taken) = self.acknowledge_batch(local, rest, now) {
                        rest = &rest[taken..];
                        continue;
                    }
                    if let Some((kind, packet_id)) = plain_ack(rest) {
                        rest = &rest[PLAIN_ACK_BYTES as usize..];
                        let reason = ReasonCode::Success;
                        self.acknowledged(local, kind, packet_id, reason, now, out);
                        continue;
                    }
                }
                Phase::Connecting if self.plan.target.raw => {
                    if rest[0] != ACCEPTED {
                        return Err(ProtocolViolation);
                    }
                    rest = &rest[1..];
                    self.accepted(local, Accepted::RAW, now, out);
                    continue;
                }
                Phase::Connecting => {}
                // Discard input after the connection is closed.
                Phase::Closing | Phase::Offline | Phase::Opening => return Ok(bytes.len()),
            }
            let Frame::Whole { size } = frame(rest, PACKET_BYTES_MAX)? else {
                break;
            };
            let (packet, tail) = rest.split_at(size as usize);
            rest = &tail[self.handle_packet(local, (packet, tail), batch, now, out)?..];
        }
        Ok(bytes.len() - rest.len())
    }

    /// Decodes and handles `packet`. Returns how many of the `following` bytes joined its batch.
    fn handle_packet<'a>(
        &mut self,
        local: u32,
        (packet, following): (&'a [u8], &[u8]),
        batch: &mut Batch<'a>,
        now: Instant,
        out: &mut Out,
    ) -> Result<usize, ProtocolViolation> {
        let version = self.group_of(local).version;
        let is_connected = self.members[local as usize].phase.is_connected();
        let kind = match PacketType::of(packet[0]).filter(|_| is_connected) {
            Some(PacketType::Publish) => {
                let publish = Publish::decode(packet, version, Side::Client)?;
                let size = u32::try_from(packet.len()).unwrap_or(u32::MAX);
                self.handle_publish(local, size, &publish, batch, now, out)?;
                if !self.may_batch(local, publish.qos)
                    || publish.properties.response_topic.is_some()
                {
                    return Ok(0);
                }
                let last = (packet, publish.payload);
                return Ok(self.extend_batch_from_bytes(batch, last, following, out));
            }
            Some(PacketType::Puback) => AckKind::Puback,
            Some(PacketType::Pubrec) => AckKind::Pubrec,
            Some(PacketType::Pubrel) => AckKind::Pubrel,
            Some(PacketType::Pubcomp) => AckKind::Pubcomp,
            _ => {
                let is_valid = self.handle_control(local, packet, now, out);
                return is_valid.then_some(0).ok_or(ProtocolViolation);
            }
        };
        if let Packet::Puback(ack)
        | Packet::Pubrec(ack)
        | Packet::Pubrel(ack)
        | Packet::Pubcomp(ack) = Packet::decode(packet, version, Side::Client)?
        {
            self.acknowledged(local, kind, ack.packet_id, ack.reason, now, out);
        }
        Ok(0)
    }

    /// Whether the successors of a message may be acknowledged without being decoded.
    fn may_batch(&self, local: u32, qos: Qos) -> bool {
        qos != Qos::ExactlyOnce && self.group_of(local).ack_delay.is_zero()
    }

    /// Acknowledges a QoS 1 or 2 message. Returns `false` for a QoS 2 retransmission.
    fn acknowledge_delivery(
        &mut self,
        local: u32,
        qos: Qos,
        packet_id: PacketId,
        dup: bool,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        if self.plan.target.raw {
            return true;
        }
        let (kind, is_first) = if qos == Qos::ExactlyOnce {
            let member = self.member(local);
            let is_first = member.awaiting_pubrel.insert(packet_id);
            if !is_first {
                // A broker may retransmit only after a reconnect [v5 4.4.0-1].
                let may_repeat = dup && member.epoch > u16::from(member.flags.has(Flags::LATE));
                let (client, _) = self.number(local);
                self.checker.record_retransmission(client, may_repeat);
            }
            (AckKind::Pubrec, is_first)
        } else {
            (AckKind::Puback, true)
        };
        let group = self.group_of(local);
        if group.ack_delay.is_zero() {
            encode_ack(
                kind,
                packet_id,
                ReasonCode::Success,
                group.version,
                &mut out.bytes,
            );
        } else {
            let due = now + group.ack_delay;
            self.delayed_acks.push(
                due,
                DelayedAck {
                    local,
                    kind,
                    packet_id,
                },
            );
        }
        is_first
    }

    /// Handles a PUBLISH that needs the full decoder.
    fn handle_publish<'a>(
        &mut self,
        local: u32,
        bytes: u32,
        publish: &Publish<'a>,
        batch: &mut Batch<'a>,
        now: Instant,
        out: &mut Out,
    ) -> Result<(), ProtocolViolation> {
        // CONNECT did not allow topic aliases.
        let topic = publish
            .topic
            .filter(|_| publish.properties.topic_alias.is_none());
        let topic = topic.ok_or(ProtocolViolation)?;
        let is_first = publish.packet_id.is_none_or(|id| {
            self.acknowledge_delivery(local, publish.qos, id, publish.dup, now, out)
        });
        if is_first {
            let delivery = Delivery {
                topic: topic.as_str().as_bytes(),
                payload: publish.payload,
                bytes,
                qos: publish.qos,
                dup: publish.dup,
                retain: publish.retain,
                is_request: publish.properties.response_topic.is_some(),
                correlation: publish.properties.correlation_data,
            };
            let is_valid = self.deliver(local, &delivery, batch, now);
            if is_valid {
                self.respond(local, publish, out);
            }
        }
        Ok(())
    }
}
