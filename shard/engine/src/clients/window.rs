//! What a shard does for the adaptive in-flight window: acknowledgements, its timer, and queues at their limit.

use wire_message::Instant;
use wire_mqtt::PacketId;

use super::Clients;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::routing::Envelope;

impl Clients {
    /// Arms the timer that opens a full window for a client that acknowledges in batches.
    pub(crate) fn watch_window(&mut self, key: SessionKey) {
        let session = self.sessions.get_mut(key);
        if let Some(due) = session.and_then(|it| it.outbound.watch(self.now)) {
            self.arm_session(key, due);
        }
    }

    /// Notes a PUBACK, PUBREC or PUBCOMP before it is applied.
    #[inline]
    pub(crate) fn note_ack(&mut self, key: ConnectionKey, id: PacketId, now: Instant) {
        if let Some(connection) = self.connections.get_mut(key)
            && let Some(session) = connection.session.and_then(|it| self.sessions.get_mut(it))
        {
            session.outbound.measure_ack(id, now);
            if connection.congested && session.outbound.contains(id) {
                connection.note_progress(now);
            }
        }
    }

    /// Widens the window of a connected client as far as a new message would take its queue to a limit, so that window
    /// and queue together hold as much as with a fixed window. Returns whether it did.
    pub(super) fn widen_window_for(
        &mut self,
        key: SessionKey,
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let mut has_widened = false;
        while let Some(session) = self.sessions.get_mut(key)
            && session.outbound.reserve() > 0
        {
            let limits = &self.settings.zone(session.zone).queue;
            let cost = envelope.owned().cost_bytes() as u64;
            let (length, bytes) = session.queued();
            let is_at_limit = length + 1 >= u64::from(limits.messages_max)
                || bytes + cost >= limits.bytes_max
                || session.queue.bytes() + cost >= self.memory.bound(limits.memory_bytes_max);
            if !is_at_limit || !session.outbound.widen() {
                break;
            }
            self.pump(key, now, out);
            has_widened = true;
        }
        has_widened
    }
}
