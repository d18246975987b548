//! The fast path for publishes to other nodes.
//!
//! The publishes of one call share a frame. Their acknowledgements wait in the connection's ack queue until those nodes have
//! confirmed it, so this path also takes the publishes that follow while that queue exists.

use shard_topics::Route;
use wire_message::{Qos, ShardId, TopicRef};
use wire_mqtt::{AckKind, RawPublish, ReasonCode};

use super::FastPublish;
use super::check::is_special;
use crate::clients::Connection;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::Watermarks;
use crate::routing::Receivers;

impl Engine {
    /// Forwards a simple PUBLISH to other nodes. Returns its size, or `None` if it was not applied.
    #[inline(never)]
    pub(super) fn forward_fast(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<u32> {
        let (clients, info, rings) = (&mut self.clients, &self.info, &mut self.rings);
        let refused = &mut self.refused;
        let is_congested = clients.store.journal().is_congested();
        let has_room = |it: &Connection| !it.acks.as_ref().is_some_and(|acks| acks.is_full());
        let (mut check, plain, packet) = clients.check_fast(key, (input, false), has_room)?;
        let allows = |it: TopicRef<'_>| check.allows(it);
        let (current, index) = self
            .router
            .current(plain.topic, info, (plain.qos, allows))?;
        let (here, route, hash) = (info.shard, current.route, current.hash);
        let is_replicated = self.cluster.is_replicated() && !route.persistent.is_empty();
        let is_held = plain.qos != Qos::AtMostOnce
            && (is_congested || is_replicated || check.is_blocked(&current));
        if is_held
            || !plain.properties.is_empty()
            || !is_for_nodes(route, info.shards)
            || !rings.have_room(&route.shards, here)
        {
            return None;
        }
        // This needs a dedup record, which only the general path writes.
        if plain.qos == Qos::ExactlyOnce && check.session.is_stored() {
            return None;
        }
        let local = if route.shards.contains(here) {
            current.local
        } else {
            &[]
        };
        let receivers = Receivers::of(local, index, &mut self.receivers)?;
        let is_strict = check.is_strict();
        let (session_key, sender, acl_reason) = check.admit(&plain, &current)?;
        clients.counters.count_allowed(acl_reason, 1);
        let mut fast = FastPublish::new(packet, &plain, &sender, (current.topic, hash));
        let goes_on = input.len() > packet.len() && plain.qos == Qos::AtLeastOnce;
        let run = goes_on.then_some((plain.topic, acl_reason));
        let to = (&route.shards, here);
        clients.counters.messages_forward += rings.collect_all(to, sender, packet, run, out);
        let mut waits = Watermarks::NONE;
        let nodes = route.persistent.iter().filter(|_| is_strict);
        nodes.for_each(|node| waits.add(node, rings.await_collected(node)));
        if !receivers.is_empty() {
            clients.deliver_to_all(&mut fast, receivers, refused, out);
        }
        clients.count_fast_publish(&fast);
        clients.count_fast_deliveries(&fast);
        self.acknowledge_forwarded(key, session_key, &plain, waits, out);
        Some(crate::routing::index(packet.len()))
    }

    /// Acknowledges a forwarded publish once `waits` is durable.
    fn acknowledge_forwarded(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        plain: &RawPublish<'_>,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        let Some((_, id)) = plain.packet_id else {
            return;
        };
        let clients = &mut self.clients;
        let is_puback = plain.qos == Qos::AtLeastOnce;
        if is_puback && clients.join_ack_queue(key, &waits, id) {
            return;
        }
        let waits = clients.if_strict(key, waits);
        let connection = clients.connections.get(key);
        if let Some(connection) = connection.filter(|it| waits.is_empty() && it.acks.is_none()) {
            let version = connection.version;
            return clients.acknowledge_fast_publish(session, plain, version);
        }
        if !clients.answers.is_empty() {
            // Earlier acknowledgements go first.
            clients.flush_acks(key, out);
        }
        let kind = if is_puback {
            AckKind::Puback
        } else {
            clients.arm_release(session);
            AckKind::Pubrec
        };
        clients.send_ack_after(key, (kind, id, ReasonCode::Success), waits, out);
    }

    /// Appends a QoS 1 PUBLISH to the open batch for a single node, if it has the same topic.
    /// Returns its size, or `None` if it was not applied.
    #[inline(never)]
    pub(super) fn extend_batch_fast(&mut self, key: ConnectionKey, input: &[u8]) -> Option<u32> {
        let (sender, to) = self.rings.run(input)?;
        let (clients, rings) = (&mut self.clients, &mut self.rings);
        let (plain, size) = RawPublish::parse(input, sender.version)?;
        let (bytes, (_, id)) = (size as usize, plain.packet_id?);
        let connection = clients.connections.get(key)?;
        let mqtt = clients.settings.zone(connection.zone);
        let room = rings.room_in_run(to, plain.topic);
        if is_special(&plain, size, mqtt) || !plain.properties.is_empty() || room < bytes {
            return None;
        }
        let session_key = connection.session?;
        let session = clients.sessions.get_mut(session_key)?;
        let acks = connection.acks.as_ref();
        let has_place = acks.map_or(!connection.strict, |acks| !acks.is_full());
        if !has_place || !session.admits(&plain, connection, mqtt, sender.now) {
            return None;
        }
        if acks.is_none() {
            clients.acknowledge_fast_publish(session_key, &plain, sender.version);
        } else {
            let waits = Watermarks::on(to, rings.await_collected(to));
            if !clients.join_ack_queue(key, &waits, id) {
                return None;
            }
        }
        rings.prolong(to, &input[..bytes]);
        clients.count_batched(key, bytes, 1);
        clients.counters.messages_forward += 1;
        clients.counters.count_allowed(rings.basis(), 1);
        clients.count_fast_publishes(bytes, plain.qos, 1);
        Some(size)
    }
}

/// Whether a route includes another node, and no groups or local persistent sessions.
fn is_for_nodes(route: &Route, shards: usize) -> bool {
    let is_node = |shard: ShardId| shard.index() >= shards;
    route.groups.is_empty()
        && route.persistent.iter().all(is_node)
        && route.shards.iter().any(is_node)
}
