//! Clients whose transport has several streams.

use shard_session::{BlockedLimits, DropReason, Overflow, StreamReport};
use wire_message::Instant;
use wire_mqtt::{AckKind, PacketId, ReasonCode, Version};

use crate::clients::Clients;
use crate::engine::Engine;
use crate::engine::cluster::TransportEvent;
use crate::engine::publish::Shedding;
use crate::interface::{Cause, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::STREAM_BLOCKED_MAX;

/// The parameters that a transport needs to multiplex a client's streams into one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamInfo {
    /// The protocol version.
    pub version: Version,
    /// The highest topic alias that the client may use.
    pub topic_alias_max: u16,
    /// Largest packet that it may send.
    pub packet_bytes_max: u32,
    /// Limits on the deliveries buffered for blocked streams.
    pub blocked_limits: BlockedLimits,
}

impl Engine {
    /// Switches a connection to multi-stream mode.
    ///
    /// Streams are not ordered with each other, so outbound topic aliases are disabled. Returns
    /// `None` before CONNACK; retry after the next output to the client.
    pub fn enable_multi_stream(&mut self, connection: ConnectionKey) -> Option<StreamInfo> {
        if self.clients.connections.get(connection)?.connack_queued {
            return None;
        }
        let proxied = self.cluster.proxied_state(connection);
        if let Some(info) = proxied.and_then(|it| it.stream_info) {
            // Any report tells the leader that the client uses several streams.
            let report = StreamReport::default();
            self.forward_event(connection, TransportEvent::StreamReport(&report));
            return Some(info);
        }
        self.clients.stop_pacing(connection);
        self.switch_to_multi_stream(connection)
    }

    /// Prepares a connection with a session on this shard for several streams, even if its CONNACK is still queued.
    pub(crate) fn switch_to_multi_stream(
        &mut self,
        connection: ConnectionKey,
    ) -> Option<StreamInfo> {
        let limits = &self.clients.mqtt_at(connection).connect;
        let (topic_alias_max, packet_bytes_max) = (limits.topic_alias_max, limits.packet_bytes_max);
        let zone = self.clients.connections.get(connection)?.zone;
        let queue = &self.clients.settings.zone(zone).queue;
        let mut blocked_limits = BlockedLimits {
            window: 1,
            unsent_bytes_max: 0,
            messages_max: queue.messages_max.min(STREAM_BLOCKED_MAX),
            bytes_max: queue.bytes_max_of(false),
            drops_oldest: queue.overflow.evicts(),
        };
        let connection = self.clients.connections.get_mut(connection)?;
        let (version, session) = (connection.version, connection.session?);
        connection.topic_alias_max = 0;
        let listener = self.clients.listeners.of(connection.listener);
        blocked_limits.unsent_bytes_max = listener.unsent_bytes_max;
        if let Some(session) = self.clients.sessions.get_mut(session) {
            // Keep in-flight messages, to resend them if their stream is lost.
            session.outbound.set_keeps(true);
            blocked_limits.window = session.outbound.window();
        }
        Some(StreamInfo {
            version,
            topic_alias_max,
            packet_bytes_max,
            blocked_limits,
        })
    }

    /// Whether a message that the client has sent under `id` waits for its PUBREL.
    #[must_use]
    pub fn awaits(&self, connection: ConnectionKey, id: PacketId) -> bool {
        let proxied = self.cluster.proxied_state(connection);
        if proxied
            .and_then(|it| it.awaited)
            .is_some_and(|it| it.contains(&id))
        {
            return true;
        }
        let connection = self.clients.connections.get(connection);
        let session = connection.and_then(|connection| connection.session);
        let session = session.and_then(|session| self.clients.sessions.get(session));
        session.is_some_and(|session| session.inbound.awaits(id))
    }

    /// Returns a delivery that [`crate::Input::StreamReport`] reported as blocked to the in-flight window.
    /// False means that it must not be sent, as when it has expired.
    pub fn recall(&mut self, key: ConnectionKey, id: PacketId, now: Instant) -> bool {
        self.clients.now = now;
        let Some((session_key, session)) = self.clients.session_of(key) else {
            return self.forward_event(key, TransportEvent::Recall(id));
        };
        let delivery = session.outbound.delivery(id);
        if delivery.is_some_and(|delivery| delivery.message().expiry().is_past(now)) {
            self.clients
                .drop_blocked_delivery(session_key, id, DropReason::Expired);
            return false;
        }
        // The recall may arrive before the report that the stream was blocked.
        session.outbound.mark_blocked(id);
        session.outbound.recall(id)
    }

    /// Handles streams becoming blocked or writable, and continues delivery on the writable ones.
    pub(crate) fn handle_blocked_streams(
        &mut self,
        key: ConnectionKey,
        report: &StreamReport,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.clients.stop_pacing(key);
        let Some((session_key, session)) = self.clients.session_of(key) else {
            self.forward_event(key, TransportEvent::StreamReport(report));
            return;
        };
        let blocked = report.blocked.iter().copied();
        let lost: Vec<_> = blocked
            .filter(|id| !session.outbound.mark_blocked(*id))
            .collect();
        let overflow = self.clients.mqtt_of(session_key).queue.overflow;
        if overflow == Overflow::Backpressure && lost.len() + report.dropped.len() > 0 {
            // This policy forbids silent drops. A persistent session keeps the messages in flight.
            return self.shed(session_key, Shedding::SlowConsumer, now, out);
        }
        for id in lost.iter().chain(&report.dropped) {
            self.clients
                .drop_blocked_delivery(session_key, *id, DropReason::Full);
        }
        if report.dropped_qos0 > 0 {
            let count = u64::from(report.dropped_qos0);
            self.clients.counters.delivery_dropped += count;
            self.clients.counters.delivery_dropped_queue_full += count;
            self.clients.note(session_key, Cause::QueueFull, None);
        }
        self.pump(session_key, now, out);
    }

    /// Resends the in-flight packets of a lost stream, as after a reconnect, \[v5 4.4.0-1\].
    pub(crate) fn stream_lost(
        &mut self,
        key: ConnectionKey,
        deliveries: &[PacketId],
        now: Instant,
        out: &mut Outputs,
    ) {
        for id in deliveries {
            let Some((_, session)) = self.clients.session_of(key) else {
                self.forward_event(key, TransportEvent::StreamLost(deliveries));
                return;
            };
            let released = session.outbound.is_released(*id);
            if let Some(delivery) = session.outbound.delivery(*id).cloned() {
                self.clients.send_again(key, *id, &delivery, now, out);
            } else if released {
                let success = ReasonCode::Success;
                self.clients
                    .send_ack(key, AckKind::Pubrel, *id, success, out);
            }
        }
    }
}

impl Clients {
    /// Drops a delivery that its client has not been sent.
    fn drop_blocked_delivery(&mut self, key: SessionKey, id: PacketId, reason: DropReason) {
        let session = self.sessions.get(key);
        let delivery = session.and_then(|session| session.outbound.delivery(id));
        let Some(delivery) = delivery.cloned() else {
            return;
        };
        self.count_drop(key, reason, delivery.qos());
        let cause = match reason {
            DropReason::Expired => Cause::Expired,
            DropReason::Full | DropReason::Qos0 => Cause::QueueFull,
        };
        self.note(key, cause, Some(delivery.message().topic().as_str()));
        self.raise_delivery_dropped(key, &(**delivery.message()).as_ref(), reason);
        self.discard_inflight(key, id, self.now);
    }
}
