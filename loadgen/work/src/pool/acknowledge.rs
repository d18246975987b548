//! PUBACK, PUBREC, PUBREL and PUBCOMP.

use wire_message::Instant;
use wire_mqtt::{AckKind, PacketId, ReasonCode, encode_ack};

use super::ClientPool;
use crate::Out;
use crate::inflight::{Sent, WaitsFor};

/// The first byte of a PUBACK.
pub(super) const PUBACK: u8 = 0x40;

impl ClientPool {
    /// Handles an acknowledgement packet from the broker.
    pub(super) fn acknowledged(
        &mut self,
        local: u32,
        kind: AckKind,
        packet_id: PacketId,
        reason: ReasonCode,
        now: Instant,
        out: &mut Out,
    ) {
        let version = self.group_of(local).version;
        let mut send_ack =
            |kind, reason| encode_ack(kind, packet_id, reason, version, &mut out.bytes);
        match kind {
            AckKind::Puback => {
                let sent = self.finish(local, packet_id, WaitsFor::Puback, reason, now);
                if sent.is_none() {
                    self.outbox_acknowledged(local, packet_id, reason);
                }
            }
            AckKind::Pubrec if reason.is_error() => {
                self.finish(local, packet_id, WaitsFor::Pubrec, reason, now);
            }
            AckKind::Pubrec => {
                let publisher = self.members[local as usize].publisher;
                let inflight =
                    publisher.and_then(|at| self.publishers[at as usize].inflight.as_mut());
                let known = inflight.is_some_and(|inflight| inflight.received(packet_id));
                let reason = if known {
                    ReasonCode::Success
                } else {
                    ReasonCode::PacketIdentifierNotFound
                };
                send_ack(AckKind::Pubrel, reason);
            }
            AckKind::Pubrel => {
                self.member(local).awaiting_pubrel.remove(&packet_id);
                send_ack(AckKind::Pubcomp, ReasonCode::Success);
            }
            AckKind::Pubcomp => {
                self.finish(local, packet_id, WaitsFor::Pubcomp, reason, now);
            }
        }
    }

    /// Completes an in-flight publish.
    fn finish(
        &mut self,
        local: u32,
        packet_id: PacketId,
        waits_for: WaitsFor,
        reason: ReasonCode,
        now: Instant,
    ) -> Option<Sent> {
        let at = self.members[local as usize].publisher? as usize;
        let raw = self.plan.target.raw;
        let publisher = &mut self.publishers[at];
        let inflight = publisher.inflight.as_mut()?;
        let sent = if raw {
            inflight.finish_oldest()?
        } else {
            inflight.finish(packet_id, waits_for)?
        };
        let reason = if sent.is_pubrel_repeated && reason == ReasonCode::PacketIdentifierNotFound {
            // The first PUBREL has arrived, and only its PUBCOMP was cut off.
            ReasonCode::Success
        } else {
            reason
        };
        self.record_acknowledged(at, &sent, 1, reason, now);
        Some(sent)
    }

    /// Handles the leading PUBACK packets of `bytes` that complete the oldest batch of messages.
    /// Returns the bytes consumed.
    pub(super) fn acknowledge_batch(
        &mut self,
        local: u32,
        bytes: &[u8],
        now: Instant,
    ) -> Option<usize> {
        let at = self.members[local as usize].publisher? as usize;
        let ids = bytes
            .as_chunks::<4>()
            .0
            .iter()
            .map_while(|packet| match *packet {
                [PUBACK, 2, high, low] => Some(u16::from_be_bytes([high, low])),
                _ => None,
            });
        let (first, count) = self.publishers[at].inflight.as_mut()?.finish_batch(ids)?;
        self.record_acknowledged(at, &first, count, ReasonCode::Success, now);
        Some(4 * usize::from(count))
    }

    /// Accounts for `count` completed messages that start at `first` and share its timestamps.
    fn record_acknowledged(
        &mut self,
        at: usize,
        first: &Sent,
        count: u16,
        reason: ReasonCode,
        now: Instant,
    ) {
        let sequences = first.sequence..first.sequence.saturating_add(count.into());
        let (publisher, count) = (&mut self.publishers[at], u64::from(count));
        self.counters.unacknowledged -= count;
        if reason.is_error() {
            publisher.uncertain.add(sequences.clone());
            self.counters.tally.messages.refused += count;
            self.checker.faults.count_denials(reason, count);
        } else {
            self.counters.tally.messages.acknowledged += count;
            let latency = now.as_nanos().saturating_sub(first.at.as_nanos());
            let tally = self.counters.tally_of(first.intended);
            tally.acknowledged.saturating_record_n(latency, count);
        }
        if !publisher.backlog.is_empty() || publisher.window.is_some() {
            self.queue_send(at);
        }
        self.confirm(at, sequences, 1, now);
    }
}
