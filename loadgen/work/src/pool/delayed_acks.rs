//! Clients that acknowledge each message a fixed time after it has arrived, and keep reading meanwhile.

use std::collections::BTreeMap;

use wire_message::Instant;
use wire_mqtt::{AckKind, PacketId, ReasonCode, encode_ack};

use super::ClientPool;
use crate::Out;
use crate::limits::DELAYED_ACKS_MAX;

/// The acknowledgements that are not yet due.
#[derive(Debug, Default)]
pub(super) struct DelayedAcks {
    /// By due time, and then in the order of arrival.
    queue: BTreeMap<(Instant, u64), DelayedAck>,
    arrivals: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct DelayedAck {
    pub(super) local: u32,
    pub(super) kind: AckKind,
    pub(super) packet_id: PacketId,
}

impl DelayedAcks {
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.queue.first_key_value().map(|((due, _), _)| *due)
    }

    pub(super) fn push(&mut self, due: Instant, ack: DelayedAck) {
        self.arrivals += 1;
        self.queue.insert((due, self.arrivals), ack);
    }

    /// Drops those of a connection that has ended.
    pub(super) fn forget(&mut self, local: u32) {
        self.queue.retain(|_, ack| ack.local != local);
    }

    fn pop_due(&mut self, now: Instant) -> Option<DelayedAck> {
        let is_due = self.next()? <= now || self.len() > DELAYED_ACKS_MAX;
        Some(is_due.then(|| self.queue.pop_first())??.1)
    }
}

impl ClientPool {
    /// Sends the acknowledgements that are due. Consecutive ones of a client share a write.
    pub(super) fn send_delayed_acks(&mut self, now: Instant, out: &mut Out) {
        let mut next = self.delayed_acks.pop_due(now);
        while let Some(ack) = next {
            let (version, reason) = (self.group_of(ack.local).version, ReasonCode::Success);
            encode_ack(ack.kind, ack.packet_id, reason, version, &mut out.bytes);
            next = self.delayed_acks.pop_due(now);
            if next.is_none_or(|next| next.local != ack.local) {
                self.emit_send(ack.local, now, out);
            }
        }
    }
}
