//! Looking at the packets behind the front one, so that a read costs one round trip to other shards instead of one per packet.

use shard_topics::{Prefetch, RouteQuery, TopicKey};
use wire_message::{Instant, Qos, ShardId, TopicRef};
use wire_mqtt::{Frame, Publish, Side, Version, frame};

use crate::clients::{Author, Prefetching, RetainedPacket, Wait, is_within_limits};
use crate::engine::Engine;
use crate::interface::{MemoryPressure, Outputs, Retaining, RingMessage};
use crate::key::ConnectionKey;
use crate::limits::LOOKAHEAD_PACKETS_MAX;
use crate::routing::Request;

/// The whole packets at the start of `input`, with their sizes; `None` for one that is not a valid PUBLISH.
fn packets(
    mut input: &[u8],
    version: Version,
    packet_bytes_max: u32,
) -> impl Iterator<Item = Option<(Publish<'_>, u32)>> {
    let next = move || {
        let Ok(Frame::Whole { size }) = frame(input, packet_bytes_max) else {
            return None;
        };
        let packet;
        (packet, input) = input.split_at(size as usize);
        Some(
            Publish::decode(packet, version, Side::Server)
                .ok()
                .map(|publish| (publish, size)),
        )
    };
    core::iter::from_fn(next).take(LOOKAHEAD_PACKETS_MAX)
}

impl Engine {
    /// If the front packet waits for its route, also requests the routes that the `following` packets will need.
    pub(crate) fn prefetch_routes(
        &mut self,
        key: ConnectionKey,
        following: &[u8],
        out: &mut Outputs,
    ) {
        let connection = self.clients.connections.get(key);
        let connection = connection.filter(|it| it.waiting() == Some(Wait::Route));
        let Some((version, Some(session))) = connection.map(|it| (it.version, it.session)) else {
            return;
        };
        let packet_bytes_max = self.clients.mqtt_at(key).connect.packet_bytes_max;
        let mut routes = Prefetch::default();
        let mut queries: Vec<Option<Box<RouteQuery>>> = Vec::new();
        for topic in packets(following, version, packet_bytes_max).filter_map(|it| it?.0.topic) {
            // The fast path assumes that cached topics are valid.
            if !is_within_limits(topic.as_str(), &self.clients.settings.mqtt) {
                continue;
            }
            let Ok(topic) = self.clients.effective_topic(Author::Client(session), topic) else {
                continue;
            };
            let topic = TopicKey::new(topic.as_ref(), self.info.seed);
            if routes.contains(topic) || self.router.has_route(topic, &self.info) {
                continue;
            }
            let mut pending = self.router.begin_resolving(topic, &self.info);
            self.router.apply_cached_filters(topic, &mut pending);
            let owners = *pending.owners();
            let place = routes.push(topic, pending);
            for owner in owners.iter() {
                queries.resize_with(self.info.shards, || None);
                let query = queries[owner.index()].get_or_insert_default();
                self.router.add_to_query(query, owner, place, topic);
            }
            self.clients.counters.route_misses += u64::from(!owners.is_empty());
        }
        let mut awaited = 0;
        for (owner, query) in (0..=u8::MAX).map(ShardId).zip(queries) {
            let Some(query) = query else { continue };
            awaited += 1;
            let id = self.rings.register(Request::Prefetch(key));
            self.rings
                .push(owner, RingMessage::RouteQuery(id, query), out);
        }
        if let Some(connection) = self.clients.connections.get_mut(key)
            && !routes.is_empty()
        {
            connection.pending_mut().prefetch = Some(Box::new(Prefetching { routes, awaited }));
        }
    }

    /// An owner has answered for its part of those routes.
    pub(crate) fn prefetch_answered(
        &mut self,
        from: ShardId,
        key: ConnectionKey,
        answered: RouteQuery,
        out: &mut Outputs,
    ) {
        let connection = self.clients.connections.get_mut(key);
        let Some(prefetch) = connection.and_then(|it| it.pending_mut().prefetch.as_mut()) else {
            return;
        };
        prefetch.routes.merge(from, answered);
        prefetch.awaited -= 1;
        self.resume_if_routed(key, out);
    }

    /// Retains the messages of consecutive PUBLISH packets at the start of `input`, before the first of them is routed. Does
    /// nothing unless there are several. True if the connection is parked for the owners' replies.
    pub(crate) fn retain_ahead(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let publishes = self.leading_retained(key, input);
        let Some((session, _)) = self.clients.session_of(key) else {
            return false;
        };
        if publishes.len() < 2 {
            return false;
        }
        self.retained_barrier
            .begin_batch(key, &self.clients.connections, now);
        let mut scratch = Vec::new();
        for (publish, bytes) in publishes {
            let Some(topic) = publish.topic else { continue };
            let message = self.message_of(session, &publish, topic, &mut scratch, now);
            let message = (message.to_message().into(), publish.qos, Retaining::Client);
            let packet = RetainedPacket {
                bytes,
                is_forwardable: !publish.payload.is_empty(),
            };
            self.begin_retaining(key, message, packet, now, out);
        }
        self.parks_for_retaining(key)
    }

    /// The leading retained publishes, with their sizes. Stops at a packet that could be rejected for a reason other than the
    /// retained limits.
    fn leading_retained<'p>(
        &mut self,
        key: ConnectionKey,
        input: &'p [u8],
    ) -> Vec<(Publish<'p>, u32)> {
        let clients = &self.clients;
        let connection = clients
            .connections
            .get(key)
            .filter(|it| it.is_free() && !it.mounted);
        let Some((version, Some(session))) = connection.map(|it| (it.version, it.session)) else {
            return Vec::new();
        };
        if !clients.fast
            || clients.memory.pressure() != MemoryPressure::Normal
            || clients.store.journal().holds_publishers()
        {
            return Vec::new();
        }
        let payload_bytes_max = clients.settings.retained.payload_bytes_max as usize;
        let packet_bytes_max = clients.mqtt_at(key).connect.packet_bytes_max;
        // A packet beyond the Receive Maximum is refused, so it must not be retained.
        let quota = clients
            .sessions
            .get(session)
            .map_or(0, |it| it.inbound.quota(&clients.inbound_limits(session)));
        let may_retain = |(publish, _): &(Publish<'p>, u32)| {
            publish.topic.is_some_and(|topic| {
                publish.retain
                    && publish.qos != Qos::ExactlyOnce
                    && publish.properties.topic_alias.is_none()
                    && publish.payload.len() <= payload_bytes_max
                    && self.check_publish(key, publish, topic).is_ok()
                    && self.may_retain_ahead(key, topic, publish.qos)
            })
        };
        packets(input, version, packet_bytes_max)
            .take(quota.into())
            .map_while(core::convert::identity)
            .take_while(may_retain)
            .collect()
    }

    /// Whether the ACL is known to allow a retained publish, and no rule, hook or full queue can hold it back.
    fn may_retain_ahead(&mut self, key: ConnectionKey, topic: TopicRef<'_>, qos: Qos) -> bool {
        let hashed = TopicKey::new(topic, self.info.seed);
        !topic.is_dollar()
            && !self.router.routes().is_tapped(topic)
            && !self.rings.is_behind(hashed.owner(self.info.shards))
            && (qos == Qos::AtMostOnce || self.clients.backpressure.block_of(topic).is_none())
            && self.clients.is_allowed_to_retain(key, hashed, qos)
    }
}
