//! Clients whose transport has several streams.

use shard_session::{Aside, AsideLimits, DropReason, Overflow};
use wire_message::Instant;
use wire_mqtt::{AckKind, PacketId, ReasonCode, Version};

use crate::clients::Clients;
use crate::engine::Engine;
use crate::engine::publish::Shedding;
use crate::interface::{Cause, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::STREAMS_ASIDE_MAX;

/// What a transport must know to make one connection of a client's streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamInfo {
    /// What the client speaks.
    pub version: Version,
    /// Highest alias that it may give to a topic.
    pub topic_alias_max: u16,
    /// Largest packet that it may send.
    pub packet_bytes_max: u32,
    /// How much may wait for streams that it does not read.
    pub aside: AsideLimits,
}

impl Engine {
    /// The client uses several streams from now on, between which nothing keeps an order: it gets whole topics
    /// instead of aliases. `None`: it is not connected yet; ask again when it was sent something.
    pub fn divide(&mut self, connection: ConnectionKey) -> Option<StreamInfo> {
        let limits = &self.clients.mqtt_at(connection).connect;
        let (topic_alias_max, packet_bytes_max) = (limits.topic_alias_max, limits.packet_bytes_max);
        let zone = self.clients.connections.get(connection)?.zone;
        let queue = &self.clients.settings.zone(zone).queue;
        let mut aside = AsideLimits {
            window: 1,
            unsent_bytes_max: 0,
            messages_max: queue.messages_max.min(STREAMS_ASIDE_MAX),
            bytes_max: queue.bytes_max_of(false),
            drops_oldest: queue.overflow.evicts(),
        };
        let connection = self.clients.connections.get_mut(connection)?;
        if connection.session.is_none() || connection.silent {
            return None;
        }
        connection.topic_alias_max = 0;
        aside.unsent_bytes_max = connection.unsent_max;
        let (version, session) = (connection.version, connection.session);
        if let Some(session) = session.and_then(|session| self.clients.sessions.get_mut(session)) {
            // What was under way on a stream that is lost is sent again on another.
            session.outbound.set_keeps(true);
            aside.window = session.outbound.window();
        }
        Some(StreamInfo {
            version,
            topic_alias_max,
            packet_bytes_max,
            aside,
        })
    }

    /// Whether a message that the client has sent under `id` waits for its PUBREL.
    #[must_use]
    pub fn awaits(&self, connection: ConnectionKey, id: PacketId) -> bool {
        let connection = self.clients.connections.get(connection);
        let session = connection.and_then(|connection| connection.session);
        let session = session.and_then(|session| self.clients.sessions.get(session));
        session.is_some_and(|session| session.inbound.awaits(id))
    }

    /// Has a delivery sent that was put aside, when [`crate::Input::Aside`] says so; false if it is over, because the client
    /// has not got it in time.
    pub fn recall(&mut self, key: ConnectionKey, id: PacketId, now: Instant) -> bool {
        self.clients.now = now;
        let Some((session_key, session)) = self.clients.session_of(key) else {
            return false;
        };
        let delivery = session.outbound.delivery(id);
        if delivery.is_some_and(|delivery| delivery.message().expiry().is_past(now)) {
            self.clients
                .drop_aside(session_key, id, DropReason::Expired);
            return false;
        }
        // It may be recalled before the engine has heard that it was put aside.
        session.outbound.put_aside(id);
        session.outbound.recall(id)
    }

    /// Streams of a client take nothing, or take something again: what the others can have is sent.
    pub(crate) fn deliveries_aside(
        &mut self,
        key: ConnectionKey,
        aside: &Aside,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some((session_key, session)) = self.clients.session_of(key) else {
            return;
        };
        let put = aside.put.iter().copied();
        let lost: Vec<_> = put.filter(|id| !session.outbound.put_aside(*id)).collect();
        let overflow = self.clients.mqtt_of(session_key).queue.overflow;
        if overflow == Overflow::Backpressure && lost.len() + aside.dropped.len() > 0 {
            // It must not miss them in silence. They stay in flight, for a session that outlives its connection.
            return self.shed(session_key, Shedding::SlowConsumer, now, out);
        }
        for id in lost.iter().chain(&aside.dropped) {
            self.clients.drop_aside(session_key, *id, DropReason::Full);
        }
        if aside.dropped_once > 0 {
            let count = u64::from(aside.dropped_once);
            self.clients.counters.delivery_dropped += count;
            self.clients.counters.delivery_dropped_queue_full += count;
            self.clients.note(session_key, Cause::QueueFull, None);
        }
        self.pump(session_key, now, out);
    }

    /// Sends again what may have been lost with a stream, as after a connection that was lost,
    /// \[v5 4.4.0-1\].
    pub(crate) fn stream_lost(
        &mut self,
        key: ConnectionKey,
        deliveries: &[PacketId],
        now: Instant,
        out: &mut Outputs,
    ) {
        for id in deliveries {
            let Some((_, session)) = self.clients.session_of(key) else {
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
    fn drop_aside(&mut self, key: SessionKey, id: PacketId, reason: DropReason) {
        let session = self.sessions.get(key);
        let delivery = session.and_then(|session| session.outbound.delivery(id));
        let Some(delivery) = delivery.cloned() else {
            return;
        };
        self.counters.count_drop(reason, delivery.qos());
        let cause = match reason {
            DropReason::Expired => Cause::Expired,
            DropReason::Full | DropReason::Qos0 => Cause::QueueFull,
        };
        self.note(key, cause, Some(delivery.message().topic().as_str()));
        self.raise_delivery_dropped(key, &(**delivery.message()).as_ref(), reason);
        self.give_up(key, id, self.now);
    }
}
