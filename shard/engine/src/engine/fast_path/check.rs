//! The admission check: whether a PUBLISH can be forwarded as received, and the client may send it now.

use shard_session::InboundOutcome;
use shard_topics::{Current, TopicKey};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{PacketId, RawPublish, Version};

use super::run::{RunLimits, may_continue, measure_run};
use crate::access::{AclAction, Authorizer, DecisionReason, Permission};
use crate::clients::{Backpressure, Clients, Connection, Listeners, Session, is_within_limits};
use crate::interface::{BatchOrigin, split_expiry};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{PACKETS_PER_TURN_MAX, SHARED_PAYLOAD_MIN};
use crate::metrics::Counters;
use crate::persistence::Journal;
use crate::routing::index;
use crate::settings::{MqttSettings, Settings};

/// A PUBLISH whose connection and form suit the fast path. The caller looks at its route, and then calls [`Self::admit`].
pub(super) struct FastCheck<'a> {
    keys: (ConnectionKey, SessionKey),
    connection: &'a mut Connection,
    session: &'a mut Session,
    mqtt: &'a MqttSettings,
    settings: &'a Settings,
    listeners: &'a Listeners,
    authorizer: &'a mut Authorizer,
    backpressure: &'a mut Backpressure,
    journal: &'a Journal,
    size: u32,
    now: Instant,
}

/// What the ACL check borrows. One argument, so that the call passes little on the stack.
struct Acl<'a> {
    key: ConnectionKey,
    /// The topic hash.
    hash: u64,
    authorizer: &'a mut Authorizer,
    listeners: &'a Listeners,
}

/// A run that the client may publish.
#[derive(Clone, Copy)]
pub(super) struct Admitted<'a> {
    pub(super) connection: ConnectionKey,
    pub(super) session: SessionKey,
    pub(super) origin: BatchOrigin,
    pub(super) packets: &'a [u8],
    /// The number of publishes in `packets`.
    pub(super) count: u32,
    /// Whether earlier packets to the client wait for durability.
    pub(super) has_ack_queue: bool,
    acl_reason: DecisionReason,
}

impl Admitted<'_> {
    /// Counts the run as received, authorized and looked up.
    pub(super) fn count_in(&self, counters: &mut Counters, qos: Qos) {
        let count = u64::from(self.count);
        counters.count_allowed(self.acl_reason, self.count);
        counters.bytes_received += self.packets.len() as u64;
        counters.packets_received += count;
        counters.count_publishes_received(qos, count);
        counters.route_hits += count;
    }
}

impl Clients {
    /// Parses the PUBLISH at the start of `input`, if it has this RETAIN flag and suits the fast path. Changes nothing.
    pub(super) fn check_fast<'p>(
        &mut self,
        key: ConnectionKey,
        input: &'p [u8],
        retain: bool,
    ) -> Option<(FastCheck<'_>, RawPublish<'p>)> {
        let connection = self.connections.get_mut(key)?;
        let session = connection.session?;
        if !connection.is_free() || connection.mounted || !self.fast {
            return None;
        }
        let (first, size) = RawPublish::parse(input, connection.version)?;
        let mqtt = self
            .generations
            .of(connection.generation)
            .zone(connection.zone);
        if first.retain != retain
            || size > mqtt.connect.packet_bytes_max
            || first.payload.len() >= SHARED_PAYLOAD_MIN
            || first.topic.first().is_none_or(|byte| *byte == b'$')
        {
            return None;
        }
        let check = FastCheck {
            keys: (key, session),
            connection,
            session: self.sessions.get_mut(session)?,
            mqtt,
            settings: &self.settings,
            listeners: &self.listeners,
            authorizer: &mut self.authorizer,
            backpressure: &mut self.backpressure,
            journal: self.store.journal(),
            size,
            now: self.now,
        };
        Some((check, first))
    }

    /// Whether the ACL allows a retained publish without asking the control plane. Nothing is counted.
    pub(crate) fn is_allowed_to_retain(
        &mut self,
        key: ConnectionKey,
        topic: TopicKey<'_>,
        qos: Qos,
    ) -> bool {
        let Some(connection) = self.connections.get(key) else {
            return false;
        };
        let Some(session) = connection.session.and_then(|key| self.sessions.get(key)) else {
            return false;
        };
        let mut acl = Acl {
            key,
            hash: topic.hash(),
            authorizer: &mut self.authorizer,
            listeners: &self.listeners,
        };
        let publish = (topic.topic(), qos, true);
        !acl.authorizer.is_restricted()
            || session
                .may_publish(publish, connection, &mut acl, self.now)
                .is_some()
    }
}

impl<'a> FastCheck<'a> {
    /// The test whether a topic that is not in the route cache is within the limits on topics. It does not borrow `self`,
    /// which would then have to be kept in memory.
    pub(super) fn topic_limits(&self) -> impl FnOnce(TopicRef<'_>) -> bool + use<'a> {
        let mqtt = &self.settings.mqtt;
        move |topic| is_within_limits(topic.as_str(), mqtt)
    }

    /// Whether a message for stored sessions can be written now. QoS 2 may need a dedup record, which only the general path writes.
    pub(super) fn can_store(&self, qos: Qos) -> bool {
        qos == Qos::AtLeastOnce && !self.journal.holds_publishers()
    }

    /// Admits the run that begins with `first`, as far as the ACL and flow control allow. Changes nothing, except that it
    /// registers the packet ID of a QoS 2 publish.
    pub(super) fn admit<'p>(
        &mut self,
        input: &'p [u8],
        first: &RawPublish<'_>,
        current: &Current<'_>,
    ) -> Option<Admitted<'p>> {
        if !first.properties.is_empty()
            && (self.mqtt.payload_format_validated || !is_forwardable(*first))
        {
            return None;
        }
        let acl_reason = if self.authorizer.is_restricted() {
            let mut acl = Acl {
                key: self.keys.0,
                hash: current.hash,
                authorizer: self.authorizer,
                listeners: self.listeners,
            };
            let publish = (current.topic, first.qos, first.retain);
            self.session
                .may_publish(publish, self.connection, &mut acl, self.now)?
        } else {
            DecisionReason::Unrestricted
        };
        let packets_max = match first.packet_id {
            None => PACKETS_PER_TURN_MAX,
            Some((_, id)) => self.receive_quota(current.topic, first.qos, id)?,
        };
        let version = self.connection.version;
        let ((mut packets, next), mut count) = (input.split_at_checked(self.size as usize)?, 1);
        if may_continue(first, next) {
            let packet_bytes_max = self.mqtt.connect.packet_bytes_max;
            let limits = RunLimits {
                packets_max,
                packet_bytes_max,
            };
            let (size, all) = measure_run(input, version, &limits);
            (packets, count) = (&input[..size], all);
        }
        Some(Admitted {
            connection: self.keys.0,
            session: self.keys.1,
            origin: BatchOrigin::new(self.session.publisher, version, self.now),
            packets,
            count,
            has_ack_queue: self.connection.acks.is_some(),
            acl_reason,
        })
    }

    /// How many QoS 1 or 2 publishes on `topic` can be accepted now, or `None` for none.
    fn receive_quota(&mut self, topic: TopicRef<'_>, qos: Qos, id: PacketId) -> Option<usize> {
        let (connection, session, mqtt) = (&*self.connection, &mut *self.session, self.mqtt);
        let acks = connection.acks.as_ref();
        let room = acks.map_or(PACKETS_PER_TURN_MAX, |it| {
            it.room().min(PACKETS_PER_TURN_MAX)
        });
        if room == 0
            || connection.congested
            || qos > mqtt.connect.qos_max
            || self.backpressure.block_of(topic).is_some()
        {
            return None;
        }
        let mut limits = mqtt.inbound;
        if connection.version != Version::V5 {
            // MQTT 3.x has no Receive Maximum.
            limits.receive_max = u16::MAX;
        }
        if qos == Qos::AtLeastOnce {
            let quota = usize::from(session.inbound.quota(&limits));
            return (quota > 0).then_some(quota.min(room));
        }
        // A QoS 2 publish of a replicated session goes through the outbox.
        let is_new = session.number.partition().is_none()
            && session.inbound.publish_qos2(id, &limits, self.now) == InboundOutcome::New;
        is_new.then_some(1)
    }

    /// Counts the whole run as traffic of the connection.
    pub(super) fn count_received(self, run: &Admitted<'_>) {
        self.connection.count_run(run);
    }
}

/// Whether the properties are valid, and subscribers get them unchanged as long as the message does not wait.
fn is_forwardable(publish: RawPublish<'_>) -> bool {
    let (interval_s, properties) = split_expiry(publish.properties);
    interval_s != Some(0)
        && RawPublish {
            properties,
            ..publish
        }
        .is_forwardable()
}

impl Connection {
    /// Whether it has neither a parked packet nor a rate limit.
    pub(crate) const fn is_free(&self) -> bool {
        self.pending.is_none() && self.throttle.is_none()
    }

    /// Counts a run as traffic, and as activity for keep-alive.
    pub(super) fn count_run(&mut self, run: &Admitted<'_>) {
        self.keep_alive.packet_received(run.origin.now);
        self.received.add(index(run.packets.len()), run.count, 0);
    }
}

impl Session {
    /// The reason why a publish is allowed. `None` if it is denied or needs the external
    /// authorizer, which the general path handles.
    fn may_publish(
        &self,
        (topic, qos, retain): (TopicRef<'_>, Qos, bool),
        connection: &Connection,
        acl: &mut Acl<'_>,
        now: Instant,
    ) -> Option<DecisionReason> {
        let action = AclAction::Publish {
            topic: topic.as_str(),
            qos,
            retain,
        };
        let cache_key = (acl.key, connection.peer);
        // A cached external decision implies that no local rule matched, so the rules can be
        // skipped, unless re-authentication may have changed the identity.
        let known = acl.authorizer.cache_mut();
        let known = known.find_hashed(cache_key, &action, acl.hash, now);
        if let Some(known) = known.filter(|_| !connection.reauthenticated) {
            return (known == Permission::Allow).then_some(DecisionReason::Cached);
        }
        self.evaluate(&action, known, connection, acl)
    }

    /// The rest of [`Self::may_publish`], apart from it so that a cached decision does not pay for reading the identity.
    fn evaluate(
        &self,
        action: &AclAction<'_>,
        known: Option<Permission>,
        connection: &Connection,
        acl: &Acl<'_>,
    ) -> Option<DecisionReason> {
        let principal = self.who(connection, acl.listeners);
        match acl.authorizer.policy().evaluate(&principal, action) {
            (Permission::Allow, _) if principal.grant.is_some_and(|grant| grant.superuser) => {
                Some(DecisionReason::Superuser)
            }
            (Permission::Allow, true) => Some(DecisionReason::Rule),
            (Permission::Allow, false) => Some(DecisionReason::NoMatch),
            (Permission::Undecided, _) if known == Some(Permission::Allow) => {
                Some(DecisionReason::Cached)
            }
            (Permission::Deny | Permission::Disconnect | Permission::Undecided, _) => None,
        }
    }
}
