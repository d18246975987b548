//! PUBACK, PUBREC, PUBREL and PUBCOMP.

use wire_message::Instant;
use wire_mqtt::{AckKind, PacketId, ReasonCode, encode_ack};

use super::ClientPool;
use crate::Out;
use crate::inflight::{Sent, WaitsFor};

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
                    self.response_acknowledged(local, out);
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
                self.member(local).unreleased.remove(&packet_id);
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
        self.counters.unacknowledged -= 1;
        let backlog_len = publisher.backlog_len() > 0;
        if reason.is_error() {
            let next = sent.sequence.saturating_add(1);
            publisher.uncertain.add(sent.sequence..next);
            self.counters.tally.messages.refused += 1;
        } else {
            self.counters.tally.messages.acknowledged += 1;
            let waited = now.as_nanos().saturating_sub(sent.at.as_nanos());
            let tally = self.counters.tally_of(sent.intended);
            tally.acknowledged.saturating_record(waited);
        }
        let closed = publisher.window.is_some();
        self.confirm(at, sent.sequence..sent.sequence.saturating_add(1), 1, now);
        if backlog_len || closed {
            self.queue_send(at);
        }
        Some(sent)
    }
}
