//! The fast paths: for simple publishes (no DUP, expiry or shared subscriptions) and plain acknowledgements.
//!
//! They bypass `publish.rs`, `publish/route.rs`, `publish/delivery_ack.rs` and `clients/deliver.rs`, and leave any other packet
//! to those before changing anything. The results of one call are batched: the acknowledgements to the client, and the
//! publishes for each other shard.

mod alias;
mod batch;
mod check;
mod delivery_ack;
mod forward;
mod persistent;
mod publish;
mod transit;

use core::ops::Range;
use std::sync::Arc;

use shard_session::{Delivery, InflightMetadata};
use shard_topics::Subscriber;
use wire_message::{Instant, Message, MessageRef, Qos, TopicRef, append};
use wire_mqtt::{PacketId, RawPublish, Version};

use super::Engine;
use crate::clients::Clients;
use crate::interface::{BatchOrigin, MemoryPressure, Outputs, simple_message};
use crate::key::{ConnectionKey, SessionKey};
use crate::metrics::Traffic;
use crate::routing::{Envelope, Receivers, index};
use crate::settings::Settings;

pub(super) use self::alias::Expanded;

/// A simple publish or a [batch](batch) of them, with the progress of its fan-out.
struct FastPublish<'m, 'a> {
    packet: &'a [u8],
    /// The first publish in `packet`.
    plain: &'m RawPublish<'a>,
    sender: &'m BatchOrigin,
    topic: TopicRef<'a>,
    /// The topic hash.
    hash: u64,
    /// When the message came to this node.
    arrived_at: Instant,
    /// The packet's range in the output buffer, set on the first verbatim delivery.
    copy: Option<Range<u32>>,
    /// Created when a receiver needs the message re-encoded, queued or kept.
    envelope: Option<Envelope<'a>>,
    /// Whether at most one receiver keeps it.
    is_for_one: bool,
    /// The publishes in `packet`.
    count: u32,
    /// Receivers of the copy.
    sent: u64,
}

impl Settings {
    /// Whether these settings are compatible with the fast paths.
    pub(crate) fn allows_fast_path(&self) -> bool {
        let mqtt = &self.mqtt;
        self.rewrite.is_empty()
            && mqtt.message_expiry_max_s.is_none()
            && !mqtt.upgrade_qos
            && !mqtt.ignore_loop_deliver
    }
}

impl Engine {
    /// Handles the first packet of `input` on a fast path and returns the bytes consumed. `None`
    /// leaves it, unapplied, to the general path.
    #[inline]
    pub(super) fn take_fast(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<usize> {
        if self.rings.has_run() {
            let size = self.extend_batch_fast(key, input);
            if size.is_some() {
                return size.map(|size| size as usize);
            }
        }
        let size = match input.first()? {
            0x30..=0x3f => {
                let size = self.publish_fast::<false>(key, input, out);
                size.or_else(|| self.publish_uncommon(key, input, out))
            }
            _ => self.acknowledge_fast(key, input, out),
        };
        size.map(|size| size as usize)
    }

    /// Tries the less common fast paths, which are out of line to keep the common one cheap.
    #[cold]
    fn publish_uncommon(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<u32> {
        let connection = self.clients.connections.get(key)?;
        if connection.pending.is_some() {
            return self.publish_retained(key, input, out);
        }
        if connection.aliases.is_some()
            && let Some(size) = self.publish_aliased(key, input, out)
        {
            return Some(size);
        }
        let is_in_cluster = self.info.epochs.is_in_cluster();
        is_in_cluster.then(|| self.forward_fast(key, input, out))?
    }

    /// Flushes batched publishes and acknowledgements. Must precede any work on the general path.
    #[inline]
    pub(super) fn end_fast(&mut self, key: ConnectionKey, out: &mut Outputs) {
        self.rings.send_packets(out);
        if !self.clients.answers.is_empty() {
            self.clients.flush_acks(key, out);
        }
    }
}

impl Clients {
    /// Turns the fast paths off while anything needs to see every publish.
    pub(crate) fn update_fast_path(&mut self) {
        self.fast = self.settings.allows_fast_path()
            && !self.cluster.has_outbox()
            && self.memory.pressure() < MemoryPressure::Critical
            && !self.authorizer.is_traced()
            && !self.rules.needs_general_path();
    }

    /// Delivers to one subscriber. Returns its session if that must be disconnected for a full
    /// queue.
    ///
    /// With `SEVERAL`, a subscriber that cannot take the batch verbatim is added to a list for
    /// individual delivery instead.
    #[expect(
        clippy::inline_always,
        reason = "the call would take 25 of the thousand instructions of a simple publish"
    )]
    #[inline(always)]
    fn deliver_fast<const SEVERAL: bool>(
        &mut self,
        fast: &mut FastPublish<'_, '_>,
        subscriber: &Subscriber,
        out: &mut Outputs,
    ) -> Option<SessionKey> {
        let subscription = &subscriber.subscription;
        let qos = fast.plain.qos.min(subscription.qos);
        if let Some((_, session)) = self.sessions.at_mut(subscriber.session.0)
            && let Some(connection_key) = session.connection
            && let Some(connection) = self.connections.get_mut(connection_key)
            && connection.plain
            && connection.acks.is_none()
            && !connection.congested
            && session.is_drained()
            && qos == fast.plain.qos
            && !(fast.plain.retain && (subscription.retain_as_published || session.has_replays()))
            && !(subscription.no_local && session.publisher == fast.sender.publisher)
            && have_same_encoding(connection.version, fast.sender.version)
            && (subscription.identifier.is_none() || fast.sender.version != Version::V5)
            && (qos == Qos::AtMostOnce || !session.is_stored() && session.outbound.has_room())
        {
            let outbound = &mut session.outbound;
            let id = if qos == Qos::AtMostOnce {
                None
            } else if outbound.keeps() {
                let delivery = Delivery::new(fast.kept(self.now), qos, false);
                outbound.push(delivery, self.now)
            } else {
                outbound.push_metadata(fast.metadata(), self.now)
            };
            let (bytes, count) = (
                index(fast.packet.len()),
                if SEVERAL { fast.count } else { 1 },
            );
            fast.send(connection_key, id, out);
            if connection.unsent + bytes <= connection.unsent_max {
                connection.unsent += bytes;
                connection.sent.add(bytes, count, 0);
                self.counters.bytes_sent += u64::from(bytes);
            } else {
                self.add_unsent(connection_key, bytes, Traffic::of_messages(count));
            }
            return None;
        }
        if SEVERAL {
            self.apart.push(*subscriber);
            return None;
        }
        self.deliver_on_general_path(fast, subscriber, out)
    }

    /// Delivers on the general path, for a subscriber that needs re-encoding or queueing.
    #[inline(never)]
    fn deliver_on_general_path(
        &mut self,
        fast: &mut FastPublish<'_, '_>,
        subscriber: &Subscriber,
        out: &mut Outputs,
    ) -> Option<SessionKey> {
        let now = self.now;
        self.deliver_to(subscriber, fast.envelope(now), now, out)
    }

    /// Delivers to all receivers, adding sessions that must be disconnected to `refused`.
    #[inline(never)]
    fn deliver_to_all(
        &mut self,
        fast: &mut FastPublish<'_, '_>,
        receivers: Receivers<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        fast.is_for_one = fast.plain.qos != Qos::AtMostOnce && receivers.only().is_some();
        receivers.for_each(|subscriber| {
            refused.extend(self.deliver_fast::<false>(fast, &subscriber, out));
        });
    }

    /// Counts the receivers of a simple publish's copy.
    fn count_fast_deliveries(&mut self, fast: &FastPublish<'_, '_>) {
        let counters = &mut self.counters;
        counters.messages_delivered += fast.sent;
        counters.packets_sent += fast.sent;
        counters.packets_publish_sent += fast.sent;
        counters.messages_sent += fast.sent;
        *match fast.plain.qos {
            Qos::AtMostOnce => &mut counters.messages_qos0_sent,
            Qos::AtLeastOnce => &mut counters.messages_qos1_sent,
            Qos::ExactlyOnce => &mut counters.messages_qos2_sent,
        } += fast.sent;
    }
}

/// Whether two versions encode a simple publish identically.
#[inline]
const fn have_same_encoding(one: Version, other: Version) -> bool {
    one as u8 == other as u8 || !matches!(one, Version::V5) && !matches!(other, Version::V5)
}

impl<'m, 'a> FastPublish<'m, 'a> {
    fn new(
        packet: &'a [u8],
        plain: &'m RawPublish<'a>,
        sender: &'m BatchOrigin,
        (topic, hash): (TopicRef<'a>, u64),
    ) -> Self {
        Self {
            packet,
            plain,
            sender,
            topic,
            hash,
            arrived_at: sender.now,
            copy: None,
            envelope: None,
            is_for_one: false,
            count: 1,
            sent: 0,
        }
    }

    /// Sends the packet verbatim, except for its packet ID and RETAIN flag.
    #[inline]
    fn send(&mut self, connection: ConnectionKey, id: Option<PacketId>, out: &mut Outputs) {
        self.sent += 1;
        let mut patch = self.plain.packet_id.and_then(|(at, _)| Some((at, id?)));
        let range = self.copy.get_or_insert_with(|| {
            let start = out.bytes.len();
            append(&mut out.bytes, self.packet);
            if self.plain.retain {
                RawPublish::clear_retain(&mut out.bytes[start..], self.sender.version);
            }
            // The first receiver has its packet id in the copy itself.
            if let Some((at, id)) = patch.take() {
                let place = start + at as usize;
                out.bytes[place..place + 2].copy_from_slice(&id.value().to_be_bytes());
            }
            index(start)..index(out.bytes.len())
        });
        let range = range.clone();
        out.send(connection, range, patch);
    }

    /// The metadata kept for an in-flight message that will never be resent.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the payload of a simple publish is small"
    )]
    const fn metadata(&self) -> InflightMetadata {
        InflightMetadata {
            topic_hash: self.hash,
            received_at: self.arrived_at,
            payload_bytes: self.plain.payload.len() as u32,
            qos: self.plain.qos,
        }
    }

    const fn message(&self) -> MessageRef<'a> {
        let BatchOrigin { publisher, now, .. } = *self.sender;
        simple_message(self.plain, self.topic, publisher, now)
    }

    /// An owned message for a session that keeps it in flight.
    fn kept(&mut self, now: Instant) -> Arc<Message> {
        if self.is_for_one {
            return Arc::new(self.message().to_message().with_arrival(self.arrived_at));
        }
        self.envelope(now).owned().clone()
    }

    /// The envelope for general path deliveries, created on first use.
    fn envelope(&mut self, now: Instant) -> &mut Envelope<'a> {
        let (message, arrived_at) = (self.message(), self.arrived_at);
        self.envelope
            .get_or_insert_with(|| Envelope::borrowed(message, now).arrived(arrived_at))
    }
}
