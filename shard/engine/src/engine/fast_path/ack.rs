//! Acknowledges runs, and takes the four-byte acknowledgements of deliveries.

use shard_rules::EventKind;
use shard_session::Acknowledged;
use shard_topics::RouteCache;
use wire_message::Qos;
use wire_mqtt::{AckKind, PLAIN_ACK_BYTES, PacketId, RawPublish, ReasonCode, Version, plain_ack};

use super::check::Admitted;
use super::run::packets;
use crate::clients::{Clients, Session};
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::PACKETS_PER_TURN_MAX;
use crate::persistence::Watermarks;

impl Clients {
    /// Appends a run's PUBACKs, or its PUBREC, to the batched acknowledgements.
    #[expect(
        clippy::inline_always,
        reason = "the call would cost more than the test"
    )]
    #[inline(always)]
    pub(super) fn acknowledge_run(&mut self, run: &Admitted<'_>, first: &RawPublish<'_>) {
        let Some((_, id)) = first.packet_id else {
            return;
        };
        let kind = if first.qos == Qos::AtLeastOnce {
            self.counters.packets_puback_sent += u64::from(run.count);
            AckKind::Puback
        } else {
            self.counters.packets_pubrec_sent += 1;
            self.arm_release(run.session);
            AckKind::Pubrec
        };
        if run.count == 1 {
            encode_success(kind, id, &mut self.answers);
        } else {
            encode_pubacks(run.packets, run.origin.version, &mut self.answers);
        }
    }

    /// Acknowledges a run with `reason`, after all earlier packets and once `waits` is durable.
    #[inline(never)]
    pub(super) fn acknowledge_run_after(
        &mut self,
        run: Admitted<'_>,
        reason: ReasonCode,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        let (key, version) = (run.connection, run.origin.version);
        let first = RawPublish::parse(run.packets, version);
        let Some((first, _)) = first.filter(|(it, _)| it.qos != Qos::AtMostOnce) else {
            return;
        };
        let (waits, is_success) = (self.if_strict(key, waits), reason == ReasonCode::Success);
        if is_success && waits.is_empty() && !run.has_ack_queue {
            return self.acknowledge_run(&run, &first);
        }
        if !self.answers.is_empty() {
            self.flush_acks(key, out);
        }
        for (_, id) in packets(run.packets, version).filter_map(|(it, _)| it.packet_id) {
            if first.qos == Qos::ExactlyOnce {
                self.arm_release(run.session);
                self.send_ack_after(key, (AckKind::Pubrec, id, reason), waits.clone(), out);
            } else if !(is_success && self.join_ack_queue(key, &waits, id)) {
                self.send_ack_after(key, (AckKind::Puback, id, reason), waits.clone(), out);
            }
        }
    }

    /// Applies the acknowledgement at the start of `input`, or several PUBACKs. Returns the bytes consumed, and the session if
    /// messages wait for the room that this made in its window.
    #[inline]
    pub(super) fn take_acks(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        routes: &RouteCache,
    ) -> Option<(u32, Option<SessionKey>)> {
        let (kind, id) = plain_ack(input)?;
        let is_measured = self.diagnostics.slow().is_some();
        if is_measured && matches!(kind, AckKind::Puback | AckKind::Pubrec) {
            self.measure_ack(key, id, routes);
        }
        let connection = self.connections.get_mut(key)?;
        let session_key = connection.session?;
        let session = self.sessions.get_mut(session_key)?;
        if !connection.is_free()
            || connection.acks.is_some()
            || session.is_stored()
            || self.rules.wants(EventKind::Acked)
        {
            return None;
        }
        let (counters, now, mut count) = (&mut self.counters, self.now, 1);
        let reply = match kind {
            AckKind::Puback if matches!(session.outbound.puback(id), Acknowledged::Done(_)) => {
                if input.len() > PLAIN_ACK_BYTES as usize && !is_measured {
                    count += session.take_pubacks(&input[PLAIN_ACK_BYTES as usize..]);
                }
                counters.packets_puback_received += u64::from(count);
                None
            }
            AckKind::Pubcomp => {
                let Acknowledged::Done(_) = session.outbound.pubcomp(id) else {
                    return None;
                };
                counters.packets_pubcomp_received += 1;
                None
            }
            // The general path handles replies to a congested client.
            AckKind::Pubrec | AckKind::Pubrel if connection.congested => return None,
            AckKind::Pubrec
                if matches!(
                    session.outbound.pubrec(id, false, now),
                    Acknowledged::SendPubrel
                ) =>
            {
                counters.packets_pubrec_received += 1;
                counters.packets_pubrel_sent += 1;
                Some(AckKind::Pubrel)
            }
            AckKind::Pubrel if !session.inbound.pubrel(id).is_error() => {
                counters.packets_pubrel_received += 1;
                counters.packets_pubcomp_sent += 1;
                Some(AckKind::Pubcomp)
            }
            AckKind::Puback | AckKind::Pubrec | AckKind::Pubrel => return None,
        };
        let size = count * PLAIN_ACK_BYTES;
        connection.keep_alive.packet_received(now);
        connection.received.add(size, 0, count);
        counters.bytes_received += u64::from(size);
        counters.packets_received += u64::from(count);
        if let Some(reply) = reply {
            encode_success(reply, id, &mut self.answers);
            return Some((size, None));
        }
        counters.messages_acked += u64::from(count);
        Some((size, session.has_backlog().then_some(session_key)))
    }
}

/// Appends an acknowledgement without reason code, which is the same in all protocol versions.
#[inline]
fn encode_success(kind: AckKind, id: PacketId, output: &mut Vec<u8>) {
    let first = match kind {
        AckKind::Puback => 0x40,
        AckKind::Pubrec => 0x50,
        AckKind::Pubrel => 0x62,
        AckKind::Pubcomp => 0x70,
    };
    let [high, low] = id.value().to_be_bytes();
    output.extend_from_slice(&[first, 2, high, low]);
}

#[inline(never)]
fn encode_pubacks(run: &[u8], version: Version, output: &mut Vec<u8>) {
    for (_, id) in packets(run, version).filter_map(|(it, _)| it.packet_id) {
        encode_success(AckKind::Puback, id, output);
    }
}

impl Session {
    /// Applies the PUBACKs at the start of `input`, unless each must make room for a waiting message. Returns their number.
    #[inline(never)]
    fn take_pubacks(&mut self, input: &[u8]) -> u32 {
        let mut count = 0;
        if !self.has_backlog() {
            for packet in input
                .chunks_exact(PLAIN_ACK_BYTES as usize)
                .take(PACKETS_PER_TURN_MAX)
            {
                let Some((AckKind::Puback, id)) = plain_ack(packet) else {
                    break;
                };
                let Acknowledged::Done(_) = self.outbound.puback(id) else {
                    break;
                };
                count += 1;
            }
        }
        count
    }

    /// Whether something waits for room in the client's window.
    fn has_backlog(&self) -> bool {
        !self.queue.is_empty() || self.has_replays() || self.outbound.has_resends()
    }
}
