//! Acknowledges runs, and takes the four-byte acknowledgements of deliveries.

use shard_rules::EventKind;
use shard_session::Acknowledged;
use shard_topics::RouteCache;
use wire_message::{Instant, Qos};
use wire_mqtt::{AckKind, PLAIN_ACK_BYTES, PacketId, RawPublish, ReasonCode, Version, plain_ack};

use super::check::Admitted;
use super::run::packets;
use crate::clients::{Clients, Session};
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::PACKETS_PER_TURN_MAX;
use crate::metrics::Counters;
use crate::persistence::Watermarks;

impl Clients {
    /// Appends a run's PUBACKs, or its PUBREC, to the batched acknowledgements.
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

    /// Applies the acknowledgements at the start of `input`. Returns the bytes consumed, and the session if
    /// messages wait for the room that this made in its window.
    pub(super) fn take_acks(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        routes: &RouteCache,
    ) -> Option<(u32, Option<SessionKey>)> {
        let (mut kind, mut id) = plain_ack(input)?;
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
        let (counters, now) = (&mut self.counters, self.now);
        let (mut size, mut backlogged) = (0, None);
        // Measurements take one acknowledgement at a time.
        let is_measured = is_measured || session.outbound.is_measuring();
        if is_measured
            && (kind == AckKind::Puback || kind == AckKind::Pubrec && !connection.congested)
        {
            session.outbound.measure_ack(id, now);
        }
        loop {
            // The general path handles replies to a congested client.
            if connection.congested && matches!(kind, AckKind::Pubrec | AckKind::Pubrel)
                || !session.apply_ack((kind, id), now, counters, &mut self.answers)
            {
                break;
            }
            size += PLAIN_ACK_BYTES;
            if matches!(kind, AckKind::Puback | AckKind::Pubcomp) && session.has_backlog() {
                backlogged = Some(session_key);
                break;
            }
            match plain_ack(&input[size as usize..]) {
                Some(next)
                    if !is_measured
                        && ((size / PLAIN_ACK_BYTES) as usize) < PACKETS_PER_TURN_MAX =>
                {
                    (kind, id) = next;
                }
                _ => break,
            }
        }
        if size == 0 {
            return None;
        }
        connection.pacing.note_progress(now);
        connection.keep_alive.packet_received(now);
        connection.received.add(size, 0, size / PLAIN_ACK_BYTES);
        counters.bytes_received += u64::from(size);
        counters.packets_received += u64::from(size / PLAIN_ACK_BYTES);
        Some((size, backlogged))
    }
}

/// Appends an acknowledgement without reason code, which is the same in all protocol versions.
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

fn encode_pubacks(run: &[u8], version: Version, output: &mut Vec<u8>) {
    for (_, id) in packets(run, version).filter_map(|(it, _)| it.packet_id) {
        encode_success(AckKind::Puback, id, output);
    }
}

impl Session {
    /// Applies and counts an acknowledgement, and appends any reply to `replies`. Returns false if it was not expected.
    fn apply_ack(
        &mut self,
        (kind, id): (AckKind, PacketId),
        now: Instant,
        counters: &mut Counters,
        replies: &mut Vec<u8>,
    ) -> bool {
        match kind {
            AckKind::Puback => {
                let Acknowledged::Done(_) = self.outbound.puback(id) else {
                    return false;
                };
                counters.packets_puback_received += 1;
                counters.messages_acked += 1;
            }
            AckKind::Pubcomp => {
                let Acknowledged::Done(_) = self.outbound.pubcomp(id) else {
                    return false;
                };
                counters.packets_pubcomp_received += 1;
                counters.messages_acked += 1;
            }
            AckKind::Pubrec if self.outbound.pubrec(id, false, now) == Acknowledged::SendPubrel => {
                counters.packets_pubrec_received += 1;
                counters.packets_pubrel_sent += 1;
                encode_success(AckKind::Pubrel, id, replies);
            }
            AckKind::Pubrel if !self.inbound.pubrel(id).is_error() => {
                counters.packets_pubrel_received += 1;
                counters.packets_pubcomp_sent += 1;
                encode_success(AckKind::Pubcomp, id, replies);
            }
            AckKind::Pubrec | AckKind::Pubrel => return false,
        }
        true
    }

    /// Whether something waits for room in the client's window.
    fn has_backlog(&self) -> bool {
        !self.queue.is_empty() || self.has_replays() || self.outbound.has_resends()
    }
}
