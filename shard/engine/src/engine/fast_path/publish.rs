//! The fast path for publishes to non-persistent sessions of this node.

use wire_message::{Qos, ShardId, TopicRef};
use wire_mqtt::{AckKind, RawPublish, ReasonCode, Version, encode_ack};

use super::FastPublish;
use crate::clients::Clients;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::routing::Receivers;

impl Engine {
    /// Handles a simple PUBLISH and any that can be batched with it. Returns the bytes consumed, or
    /// `None` if nothing was applied. `RETAINED` messages must have been stored already.
    #[inline]
    pub(super) fn publish_fast<const RETAINED: bool>(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<u32> {
        let (clients, info, rings) = (&mut self.clients, &self.info, &mut self.rings);
        let refused = &mut self.refused;
        let (mut check, plain, packet) =
            clients.check_fast(key, (input, RETAINED), |it| it.acks.is_none())?;
        let allows = |it: TopicRef<'_>| check.allows(it);
        let (current, index) = self
            .router
            .current(plain.topic, info, (plain.qos, allows))?;
        let (here, hash, route) = (info.shard, current.hash, current.route);
        let alone = info.epochs.is_alone() || route.shards.is_only(here);
        let waits = plain.qos != Qos::AtMostOnce
            && (!route.persistent.is_empty() || check.is_blocked(&current));
        let is_node = |to: ShardId| to.index() >= info.shards;
        let reachable = alone
            || rings.have_room(&route.shards, here)
                && (plain.is_plain() || !route.shards.iter().any(is_node));
        if waits || !route.groups.is_empty() || !reachable {
            return None;
        }
        let local = if alone || route.shards.contains(here) {
            current.local
        } else {
            &[]
        };
        let receivers = Receivers::of(local, index, &mut self.receivers)?;
        if alone && receivers.is_empty() {
            return None;
        }
        let size_max = check.mqtt.connect.packet_bytes_max;
        let (session_key, sender, acl_reason) = check.admit(&plain, &current)?;
        let mut fast = FastPublish::new(packet, &plain, &sender, (current.topic, hash));
        fast.gather(input, size_max);
        clients.counters.count_allowed(acl_reason, fast.count);
        if !alone {
            let others = rings.collect_all((&route.shards, here), sender, fast.packet, None, out);
            clients.counters.messages_forward += others * u64::from(fast.count);
            if current.is_speculative {
                rings.mark_guess(&route.shards);
            }
        }
        if fast.count > 1 {
            return Some(clients.publish_gathered(
                (key, packet.len()),
                fast,
                receivers,
                refused,
                out,
            ));
        }
        clients.deliver_to_few(&mut fast, receivers, refused, out);
        clients.end_fast_publish(session_key, &fast);
        Some(crate::routing::index(packet.len()))
    }

    /// The same for QoS 0 publishes whose retained messages were stored ahead.
    #[inline(never)]
    pub(super) fn publish_retained(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<u32> {
        let connection = self.clients.connections.get_mut(key)?;
        let stored = connection
            .pending
            .as_ref()
            .filter(|it| it.waiting.is_none())?;
        let input = input.get(..stored.retained.forwardable_bytes()?)?;
        let pending = connection.pending.take();
        let size = self.publish_fast::<true>(key, input, out);
        let connection = self.clients.connections.get_mut(key)?;
        connection.pending = pending;
        connection.consume(size?);
        size
    }
}

impl Clients {
    /// Delivers to all receivers, optimized for a single one. Adds sessions that must be
    /// disconnected to `refused`.
    #[expect(
        clippy::inline_always,
        reason = "the call would take a thirtieth of the instructions of a fast publish"
    )]
    #[inline(always)]
    pub(super) fn deliver_to_few(
        &mut self,
        fast: &mut FastPublish<'_, '_>,
        receivers: Receivers<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        if let Some(only) = receivers.only() {
            fast.is_for_one = fast.plain.qos != Qos::AtMostOnce;
            if let Some(session) = self.deliver_fast::<false>(fast, &only, out) {
                refused.push(session);
            }
        } else if !receivers.is_empty() {
            self.deliver_to_all(fast, receivers, refused, out);
        }
    }

    /// Acknowledges a simple publish and updates the counters.
    #[expect(clippy::inline_always, reason = "as above")]
    #[inline(always)]
    fn end_fast_publish(&mut self, session: SessionKey, fast: &FastPublish<'_, '_>) {
        self.acknowledge_fast_publish(session, fast.plain, fast.sender.version);
        self.count_fast_publish(fast);
        self.count_fast_deliveries(fast);
    }

    /// Appends PUBACK or PUBREC to the batched acknowledgements, depending on the QoS.
    #[inline]
    pub(super) fn acknowledge_fast_publish(
        &mut self,
        session: SessionKey,
        plain: &RawPublish<'_>,
        version: Version,
    ) {
        let Some((_, id)) = plain.packet_id else {
            return;
        };
        let kind = if plain.qos == Qos::AtLeastOnce {
            self.counters.packets_puback_sent += 1;
            AckKind::Puback
        } else {
            self.counters.packets_pubrec_sent += 1;
            self.arm_release(session);
            AckKind::Pubrec
        };
        encode_ack(kind, id, ReasonCode::Success, version, &mut self.answers);
    }

    /// Counts a simple publish.
    #[inline]
    pub(super) fn count_fast_publish(&mut self, fast: &FastPublish<'_, '_>) {
        self.count_fast_publishes(fast.packet.len(), fast.plain.qos, 1);
    }

    /// Counts `count` simple publishes with a total size of `bytes`.
    #[inline]
    pub(super) fn count_fast_publishes(&mut self, bytes: usize, qos: Qos, count: u32) {
        let (counters, count) = (&mut self.counters, u64::from(count));
        counters.bytes_received += bytes as u64;
        counters.packets_received += count;
        counters.count_publishes_received(qos, count);
        counters.messages_publish += count;
        counters.route_hits += count;
    }
}
