//! The usual publish.

use shard_session::{Arrival, InboundLimits};
use shard_topics::Entry;
use wire_message::{Qos, TopicRef};
use wire_mqtt::{AckKind, PlainPublish, ReasonCode, Version, encode_ack};

use super::FastPublish;
use crate::access::{Access, AclAction, AclCache, DecisionReason, Permission};
use crate::clients::{Clients, Connection, Listeners, Session};
use crate::engine::Engine;
use crate::interface::{BatchOrigin, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::SHARED_PAYLOAD_MIN;
use crate::settings::MqttSettings;

impl Engine {
    /// Takes the PUBLISH at the start of `input` if it is a usual one, with those like it that follow, and gives their size;
    /// `None` if it is not, and nothing was done.
    #[inline]
    pub(super) fn publish_fast(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<u32> {
        let Self {
            clients,
            routes,
            index,
            interest,
            place,
            refused,
            rings,
            ..
        } = self;
        let connection = clients.connections.get_mut(key)?;
        let session_key = connection.session?;
        if !connection.is_usual() || connection.mounted || !clients.fast {
            return None;
        }
        let (version, now) = (connection.version, clients.now);
        let (plain, size) = PlainPublish::parse(input, version)?;
        let mqtt = clients.settings.zone(connection.zone);
        if is_special(&plain, size, mqtt) {
            return None;
        }
        let current = routes.current(plain.topic, &place.epochs, interest, index)?;
        let (hash, route, local) = (current.hash, current.route, current.local);
        if local.len() > 1 {
            return None;
        }
        let here = place.shard;
        let alone = place.epochs.is_alone() || route.shards.is_only(here);
        let filter = (local.first().copied()).filter(|_| alone || route.shards.contains(here));
        let reachable = alone || rings.have_room(&route.shards, here);
        let waits = plain.qos != Qos::AtMostOnce
            && (!route.persistent.is_empty()
                || clients.backpressure.block_of(current.topic).is_some());
        if waits || !route.groups.is_empty() || !reachable || alone && filter.is_none() {
            return None;
        }
        let packet = input.get(..size as usize)?;
        let session = clients.sessions.get_mut(session_key)?;
        let right = clients.restricted.then(|| PublishCheck {
            key,
            hash,
            rules: &*clients.access,
            listeners: &clients.listeners,
            decisions: &mut clients.decisions,
        });
        let basis = session.takes(&plain, current.topic, connection, right, mqtt, now)?;
        connection.keep_alive.packet_received(now);
        let sender = BatchOrigin::new(session.publisher, version, now);
        let mut fast = FastPublish::new(packet, &plain, &sender, (current.topic, hash));
        if input.len() > packet.len()
            && alone
            && plain.qos == Qos::AtMostOnce
            && let Some(filter) = filter
        {
            let input = (input, mqtt.connect.packet_bytes_max);
            let filter = index.filter(filter);
            return Some(clients.publish_several(input, fast, basis, filter, refused, out));
        }
        clients.counters.count_right(basis, 1);
        if !alone {
            let goes_on = input.len() > packet.len() && plain.qos == Qos::AtMostOnce;
            let run = goes_on.then_some((plain.topic, basis));
            let to = (&route.shards, here);
            clients.counters.messages_forward += rings.collect_all(to, sender, packet, run, out);
        }
        if let Some(filter) = filter {
            clients.deliver_to_few(&mut fast, index.filter(filter), refused, out);
        }
        clients.end_fast_publish(session_key, &fast);
        Some(size)
    }
}

/// Whether a publish is too large for the short way, or to a topic of the broker.
#[inline]
pub(super) fn is_special(plain: &PlainPublish<'_>, size: u32, mqtt: &MqttSettings) -> bool {
    size > mqtt.connect.packet_bytes_max
        || plain.payload.len() >= SHARED_PAYLOAD_MIN
        || plain.topic.first() == Some(&b'$')
}

/// Who knows whether a client may publish.
pub(crate) struct PublishCheck<'a> {
    pub(super) key: ConnectionKey,
    /// The topic's.
    pub(super) hash: u64,
    pub(super) rules: &'a dyn Access,
    pub(super) listeners: &'a Listeners,
    /// What others have said lately.
    pub(super) decisions: &'a mut AclCache,
}

impl Connection {
    /// Whether packets need nothing of the connection: no grant, no rate.
    #[inline]
    pub(super) fn is_usual(&self) -> bool {
        self.hold.is_none() && self.throttle.is_none() && self.line.is_none()
    }
}

impl Session {
    /// On what the client's right to a usual publish rests that is taken from it: it has that right, which is still to be
    /// counted, and there is room. Every short way asks this before it does anything. No `right`: everybody may do everything.
    #[expect(
        clippy::inline_always,
        reason = "the call would take a thirtieth of the instructions of a usual publish"
    )]
    #[inline(always)]
    pub(crate) fn takes(
        &mut self,
        plain: &PlainPublish<'_>,
        topic: TopicRef<'_>,
        connection: &Connection,
        right: Option<PublishCheck<'_>>,
        mqtt: &MqttSettings,
        now: wire_message::Instant,
    ) -> Option<DecisionReason> {
        let basis = match right {
            Some(mut right) => self.may_publish(plain, topic, connection, &mut right, now)?,
            None => DecisionReason::Freedom,
        };
        self.admits(plain, connection, mqtt, now).then_some(basis)
    }

    /// On what the client's right to publish a usual message rests; if it has none, or if that has to be
    /// asked, it is no usual one.
    #[inline(never)]
    fn may_publish(
        &self,
        plain: &PlainPublish<'_>,
        topic: TopicRef<'_>,
        connection: &Connection,
        right: &mut PublishCheck<'_>,
        now: wire_message::Instant,
    ) -> Option<DecisionReason> {
        let intent = AclAction::Publish {
            topic: topic.as_str(),
            qos: plain.qos,
            retain: false,
        };
        let whose = (right.key, connection.peer);
        // Others are asked only where the rules say nothing, so their answer spares the rules. It does not if the rules may
        // see another client by now.
        let known = right.decisions.find_hashed(whose, &intent, right.hash, now);
        if let Some(known) = known.filter(|_| !connection.renewed) {
            return (known == Permission::Allow).then_some(DecisionReason::Remembered);
        }
        let who = self.who(connection, right.listeners);
        match right.rules.judge(&who, &intent) {
            (Permission::Allow, _) if who.grant.is_some_and(|grant| grant.superuser) => {
                Some(DecisionReason::Superuser)
            }
            (Permission::Allow, true) => Some(DecisionReason::Rule),
            (Permission::Allow, false) => Some(DecisionReason::NoMatch),
            (Permission::Undecided, _) if known == Some(Permission::Allow) => {
                Some(DecisionReason::Remembered)
            }
            (Permission::Deny | Permission::Disconnect | Permission::Undecided, _) => None,
        }
    }

    /// Whether a usual publish is taken from the client as a new one; a QoS 2 one is awaited from
    /// here on.
    #[expect(clippy::inline_always, reason = "as above")]
    #[inline(always)]
    pub(crate) fn admits(
        &mut self,
        plain: &PlainPublish<'_>,
        connection: &Connection,
        mqtt: &MqttSettings,
        now: wire_message::Instant,
    ) -> bool {
        let Some((_, id)) = plain.packet_id else {
            return true;
        };
        // The answer of a client that takes nothing is not put off here.
        if connection.congested || plain.qos > mqtt.connect.qos_max {
            return false;
        }
        // 3.x knows no Receive Maximum.
        let receive_max = if connection.version == Version::V5 {
            mqtt.inbound.receive_max
        } else {
            u16::MAX
        };
        let limits = InboundLimits {
            receive_max,
            ..mqtt.inbound
        };
        if plain.qos == Qos::AtLeastOnce {
            self.inbound.allows_qos1(&limits)
        } else {
            self.inbound.publish_qos2(id, &limits, now) == Arrival::New
        }
    }
}

impl Clients {
    /// Delivers to all subscribers to a filter, which most often is one; those whose sessions are to go are `refused`.
    #[expect(clippy::inline_always, reason = "as above")]
    #[inline(always)]
    fn deliver_to_few(
        &mut self,
        fast: &mut FastPublish<'_, '_>,
        filter: Entry<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        if let Some(only) = filter.only_subscriber() {
            fast.is_for_one = fast.plain.qos != Qos::AtMostOnce;
            if let Some(session) = self.deliver_fast::<false>(fast, &only, out) {
                refused.push(session);
            }
        } else {
            self.deliver_to_filter(fast, filter, refused, out);
        }
    }

    /// Answers a usual publish, and counts it and what became of it.
    #[expect(clippy::inline_always, reason = "as above")]
    #[inline(always)]
    fn end_fast_publish(&mut self, session: SessionKey, fast: &FastPublish<'_, '_>) {
        self.answer_fast_publish(session, fast.plain, fast.sender.version);
        self.count_fast_publish(fast);
        self.count_fast_deliveries(fast);
    }

    /// Puts PUBACK or PUBREC to the answers, as the quality of service demands.
    #[inline]
    pub(super) fn answer_fast_publish(
        &mut self,
        session: SessionKey,
        plain: &PlainPublish<'_>,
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

    /// Counts a usual publish.
    #[inline]
    pub(super) fn count_fast_publish(&mut self, fast: &FastPublish<'_, '_>) {
        self.count_fast_transit(fast.packet.len(), fast.plain.qos, 1);
    }

    /// Counts so many usual publishes, which have so many bytes.
    #[inline]
    pub(super) fn count_fast_transit(&mut self, bytes: usize, qos: Qos, count: u32) {
        let (counters, count) = (&mut self.counters, u64::from(count));
        counters.bytes_received += bytes as u64;
        counters.packets_received += count;
        counters.count_publishes_received(qos, count);
        counters.messages_publish += count;
        counters.route_hits += count;
    }
}
