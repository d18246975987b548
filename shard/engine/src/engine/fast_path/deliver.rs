//! Delivers a run to the subscribers of this shard, as one block of bytes where possible.

use core::ops::Range;
use std::sync::Arc;

use shard_session::{Delivery, InflightMetadata, Outbound};
use shard_topics::Subscriber;
use wire_message::{COPIED_AT_ONCE, Instant, Message, MessageRef, Qos, TopicRef, append};
use wire_mqtt::{PacketId, RawPublish, Version};

use super::run::packets;
use crate::clients::Clients;
use crate::interface::{BatchOrigin, Outputs, simple_message};
use crate::key::{ConnectionKey, SessionKey};
use crate::metrics::Traffic;
use crate::persistence::Watermarks;
use crate::routing::{Envelope, Receivers, index};
use crate::streams::Streams;

/// A run, with the progress of its delivery.
pub(super) struct FanOut<'m, 'a> {
    packets: &'a [u8],
    /// The number of publishes in `packets`.
    count: u32,
    first: &'m RawPublish<'a>,
    origin: &'m BatchOrigin,
    topic: TopicRef<'a>,
    topic_hash: u64,
    /// When the run came to this node.
    pub(super) arrived_at: Instant,
    /// The range of `packets` in the output buffer, set on the first verbatim delivery.
    copy: Option<Range<u32>>,
    /// Created when a receiver needs the message re-encoded, queued or kept.
    envelope: Option<Envelope<'a>>,
    has_one_receiver: bool,
    /// The number of verbatim deliveries.
    sent: u64,
}

impl Clients {
    /// Delivers to all receivers. Adds sessions that must be disconnected for a full queue to `refused`.
    pub(super) fn deliver_run(
        &mut self,
        run: &mut FanOut<'_, '_>,
        receivers: Receivers<'_>,
        streams: &mut Streams,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        if receivers.is_empty() {
            return;
        }
        if run.count > 1 {
            self.deliver_block(run, receivers, streams, refused, out);
        } else if let Some(only) = receivers.only() {
            run.has_one_receiver = true;
            if !self.deliver_verbatim::<false>(run, &only, out) {
                self.deliver_encoded(run, &only, streams, refused, out);
            }
        } else {
            self.deliver_to_each(run, receivers, streams, refused, out);
        }
        let counters = &mut self.counters;
        counters.messages_delivered += run.sent;
        counters.packets_sent += run.sent;
        counters.packets_publish_sent += run.sent;
        counters.messages_sent += run.sent;
        *match run.first.qos {
            Qos::AtMostOnce => &mut counters.messages_qos0_sent,
            Qos::AtLeastOnce => &mut counters.messages_qos1_sent,
            Qos::ExactlyOnce => &mut counters.messages_qos2_sent,
        } += run.sent;
    }

    /// Delivers several publishes. Subscribers that cannot take them all verbatim get them one at a time.
    fn deliver_block(
        &mut self,
        run: &mut FanOut<'_, '_>,
        receivers: Receivers<'_>,
        streams: &mut Streams,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        let mut others = core::mem::take(&mut self.unbatched);
        receivers.for_each(|subscriber| {
            if !self.deliver_verbatim::<true>(run, &subscriber, out) {
                others.push(subscriber);
            }
        });
        if !others.is_empty() {
            for (publish, packet) in packets(run.packets, run.origin.version) {
                let mut one = FanOut::new(
                    (packet, 1),
                    &publish,
                    run.origin,
                    (run.topic, run.topic_hash),
                );
                (one.arrived_at, one.has_one_receiver) = (run.arrived_at, others.len() == 1);
                self.deliver_to_each(&mut one, Receivers::Listed(&others), streams, refused, out);
                run.sent += one.sent;
            }
            others.clear();
        }
        self.unbatched = others;
    }

    /// Delivers a run whose receivers include stored sessions. Returns the position of the writes.
    pub(super) fn store_run(
        &mut self,
        run: &FanOut<'_, '_>,
        receivers: Receivers<'_>,
        streams: &mut Streams,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) -> Watermarks {
        let (before, now) = (self.store.journal().operations(), self.now);
        let stored = receivers.persistent_count();
        for (publish, _) in packets(run.packets, run.origin.version) {
            let message = simple_message(&publish, run.topic, run.origin.publisher, now);
            let mut envelope = Envelope::borrowed(message, now);
            self.begin_message(stored);
            receivers.for_each(|it| {
                refused.extend(self.deliver_to(streams, &it, &mut envelope, now, out));
            });
            self.end_message(&mut envelope);
        }
        self.store.waits_since(before)
    }

    /// Delivers one publish.
    fn deliver_to_each(
        &mut self,
        run: &mut FanOut<'_, '_>,
        receivers: Receivers<'_>,
        streams: &mut Streams,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        receivers.for_each(|subscriber| {
            if !self.deliver_verbatim::<false>(run, &subscriber, out) {
                self.deliver_encoded(run, &subscriber, streams, refused, out);
            }
        });
    }

    /// Delivers one publish to a subscriber that needs it re-encoded or queued.
    fn deliver_encoded(
        &mut self,
        run: &mut FanOut<'_, '_>,
        subscriber: &Subscriber,
        streams: &mut Streams,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        let now = self.now;
        refused.extend(self.deliver_to(streams, subscriber, run.envelope(now), now, out));
    }

    /// Sends the packets as received, except for packet ID and RETAIN flag. Returns false if the subscriber cannot take them so.
    fn deliver_verbatim<const SEVERAL: bool>(
        &mut self,
        run: &mut FanOut<'_, '_>,
        subscriber: &Subscriber,
        out: &mut Outputs,
    ) -> bool {
        let (options, qos) = (&subscriber.subscription, run.first.qos);
        let Some((_, session)) = self.sessions.at_mut(subscriber.session.0) else {
            return false;
        };
        let Some(key) = session.connection else {
            return false;
        };
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        let is_ready = connection.acks.is_none() && !connection.congested && session.is_drained();
        let is_v5 = run.origin.version == Version::V5;
        let has_same_encoding = connection.plain
            && options.qos >= qos
            && is_v5 == (connection.version == Version::V5)
            && (options.identifier.is_none() || !is_v5);
        if !is_ready
            || !has_same_encoding
            || run.first.retain && (options.retain_as_published || session.has_replays())
            || options.no_local && session.publisher == run.origin.publisher
        {
            return false;
        }
        let count = if SEVERAL { run.count } else { 1 };
        let (is_stored, outbound) = (session.is_stored(), &mut session.outbound);
        if qos == Qos::AtMostOnce {
            run.send(key, None, out);
        } else if is_stored || !outbound.has_room() {
            return false;
        } else if !SEVERAL {
            let id = if outbound.keeps() {
                outbound.push(Delivery::new(run.owned(self.now), qos, false), self.now)
            } else {
                outbound.push_metadata(run.metadata(run.first), self.now)
            };
            run.send(key, id, out);
        } else if !outbound.keeps() && outbound.has_room_for(count as usize) {
            run.send_numbered(key, outbound, self.now, out);
        } else {
            return false;
        }
        run.sent += u64::from(count);
        let bytes = index(run.packets.len());
        if connection.unsent + bytes <= connection.unsent_max {
            connection.unsent += bytes;
            connection.sent.add(bytes, count, 0);
            self.counters.bytes_sent += u64::from(bytes);
        } else {
            self.add_unsent(key, bytes, Traffic::of_messages(count));
        }
        true
    }
}

impl<'m, 'a> FanOut<'m, 'a> {
    pub(super) const fn new(
        (packets, count): (&'a [u8], u32),
        first: &'m RawPublish<'a>,
        origin: &'m BatchOrigin,
        (topic, topic_hash): (TopicRef<'a>, u64),
    ) -> Self {
        Self {
            packets,
            count,
            first,
            origin,
            topic,
            topic_hash,
            arrived_at: origin.now,
            copy: None,
            envelope: None,
            has_one_receiver: false,
            sent: 0,
        }
    }

    /// The packets' range in the output buffer, and whether this call copied them there. The first receiver may write its packet
    /// IDs into the copy; for the others, the driver replaces them.
    fn copy(&mut self, out: &mut Outputs) -> (Range<u32>, bool) {
        if let Some(range) = &self.copy {
            return (range.clone(), false);
        }
        let start = out.bytes.len();
        // Saves a call for small packets.
        if self.packets.len() <= COPIED_AT_ONCE {
            out.bytes.extend_from_slice(self.packets);
        } else {
            append(&mut out.bytes, self.packets);
        }
        if self.first.retain {
            RawPublish::clear_retain(&mut out.bytes[start..], self.origin.version);
        }
        (
            self.copy
                .insert(index(start)..index(out.bytes.len()))
                .clone(),
            true,
        )
    }

    /// Sends one publish with its packet ID, or any number at QoS 0.
    fn send(&mut self, connection: ConnectionKey, id: Option<PacketId>, out: &mut Outputs) {
        let mut patch = id.and_then(|id| Some((self.first.packet_id?.0, id)));
        let (range, is_first) = self.copy(out);
        if let Some((at, id)) = patch.take_if(|_| is_first) {
            write_id(out, range.start + at, id);
        }
        out.send(connection, range, patch);
    }

    /// Puts each publish in flight and sends it with its packet ID.
    fn send_numbered(
        &mut self,
        connection: ConnectionKey,
        outbound: &mut Outbound,
        now: Instant,
        out: &mut Outputs,
    ) {
        let (range, is_first) = self.copy(out);
        let mut start = range.start;
        for (publish, packet) in packets(self.packets, self.origin.version) {
            let id = outbound.push_metadata(self.metadata(&publish), now);
            let patch = publish.packet_id.map(|(at, _)| at).zip(id);
            let end = start + index(packet.len());
            match patch {
                Some((at, id)) if is_first => write_id(out, start + at, id),
                _ => out.send(connection, start..end, patch),
            }
            start = end;
        }
        if is_first {
            out.send(connection, range, None);
        }
    }

    /// What the window records of a message that will never be resent.
    #[expect(clippy::cast_possible_truncation, reason = "the payload is small")]
    const fn metadata(&self, publish: &RawPublish<'_>) -> InflightMetadata {
        InflightMetadata {
            topic_hash: self.topic_hash,
            received_at: self.arrived_at,
            payload_bytes: publish.payload.len() as u32,
            qos: publish.qos,
        }
    }

    fn message(&self) -> MessageRef<'a> {
        simple_message(
            self.first,
            self.topic,
            self.origin.publisher,
            self.origin.now,
        )
    }

    /// The message for a session that keeps it in flight.
    fn owned(&mut self, now: Instant) -> Arc<Message> {
        if self.has_one_receiver {
            return Arc::new(self.message().to_message().with_arrival(self.arrived_at));
        }
        self.envelope(now).owned().clone()
    }

    fn envelope(&mut self, now: Instant) -> &mut Envelope<'a> {
        let (message, arrived_at) = (self.message(), self.arrived_at);
        self.envelope
            .get_or_insert_with(|| Envelope::borrowed(message, now).arrived(arrived_at))
    }
}

fn write_id(out: &mut Outputs, offset: u32, id: PacketId) {
    out.bytes[offset as usize..][..2].copy_from_slice(&id.value().to_be_bytes());
}
