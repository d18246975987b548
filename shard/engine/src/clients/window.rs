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
    pub(crate) fn note_ack(&mut self, key: ConnectionKey, id: PacketId, now: Instant) {
        if let Some(connection) = self.connections.get_mut(key)
            && let Some(session) = connection.session.and_then(|it| self.sessions.get_mut(it))
        {
            session.outbound.measure_ack(id, now);
            if connection.congested && session.outbound.contains(id) {
                connection.pacing.note_progress(now);
            }
        }
    }

    /// Widens the window and the send limit of a connected client as far as a new message would take its queue to a limit, so that
    /// they and the queue together hold as much as at their largest. Returns whether it did.
    pub(super) fn widen_window_for(
        &mut self,
        key: SessionKey,
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let mut has_widened = false;
        while let Some(session) = self.sessions.get_mut(key)
            && let Some(connection) = session.connection
        {
            let limits = &self.settings.zone(session.zone).queue;
            let cost = envelope.owned().cost_bytes() as u64;
            let (length, bytes) = session.queued();
            let is_full =
                length + 1 >= u64::from(limits.messages_max) || bytes + cost >= limits.bytes_max;
            let is_at_limit = is_full
                || session.queue.bytes() + cost >= self.memory.bound(limits.memory_bytes_max);
            // Unsent bytes take memory too, so the bound on memory does not raise their limit.
            let widens = is_at_limit && session.outbound.widen()
                || is_full && self.raise_send_limit(connection, out);
            if !widens {
                break;
            }
            self.pump(key, now, out);
            has_widened = true;
        }
        has_widened
    }
}
