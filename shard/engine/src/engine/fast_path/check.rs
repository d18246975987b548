//! The admission check that all fast paths share: whether the packet is a simple PUBLISH, and the client may send it now.

use shard_session::{InboundLimits, InboundOutcome};
use shard_topics::{Current, TopicKey};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{RawPublish, Version};

use crate::access::{AclAction, Authorizer, DecisionReason, Permission};
use crate::clients::{Backpressure, Clients, Connection, Listeners, Session, is_within_limits};
use crate::interface::BatchOrigin;
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::SHARED_PAYLOAD_MIN;
use crate::settings::{MqttSettings, Settings};

/// A PUBLISH whose connection and form suit a fast path. The path looks at its route, and then calls [`Self::admit`].
pub(super) struct FastCheck<'a> {
    keys: (ConnectionKey, SessionKey),
    connection: &'a mut Connection,
    pub(super) session: &'a mut Session,
    pub(super) mqtt: &'a MqttSettings,
    settings: &'a Settings,
    listeners: &'a Listeners,
    authorizer: &'a mut Authorizer,
    backpressure: &'a mut Backpressure,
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

impl Clients {
    /// Parses the PUBLISH at the start of `input`, if it is a simple one with this RETAIN flag and the connection `is_ready`.
    /// Changes nothing.
    #[expect(
        clippy::inline_always,
        reason = "the references must stay in registers"
    )]
    #[inline(always)]
    pub(super) fn check_fast<'p>(
        &mut self,
        key: ConnectionKey,
        (input, retain): (&'p [u8], bool),
        is_ready: impl FnOnce(&Connection) -> bool,
    ) -> Option<(FastCheck<'_>, RawPublish<'p>, &'p [u8])> {
        let connection = self.connections.get_mut(key)?;
        let session = connection.session?;
        if !connection.is_free() || !is_ready(connection) || connection.mounted || !self.fast {
            return None;
        }
        let (plain, size) = RawPublish::parse(input, connection.version)?;
        let mqtt = self.settings.zone(connection.zone);
        if plain.retain != retain || is_special(&plain, size, mqtt) {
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
            size,
            now: self.now,
        };
        Some((check, plain, input.get(..size as usize)?))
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

impl FastCheck<'_> {
    /// Whether a topic that is not in the route cache is within the limits on topics.
    pub(super) fn allows(&self, topic: TopicRef<'_>) -> bool {
        is_within_limits(topic.as_str(), &self.settings.mqtt)
    }

    /// Whether a subscriber to the topic blocks publishers.
    #[inline]
    pub(super) fn is_blocked(&mut self, current: &Current<'_>) -> bool {
        self.backpressure.block_of(current.topic).is_some()
    }

    /// Whether acknowledgements wait until the message is durable.
    pub(super) const fn is_strict(&self) -> bool {
        self.connection.strict
    }

    /// Accepts the PUBLISH if the ACL allows it and the receive window has room. The ACL decision is still to be counted.
    #[expect(clippy::inline_always, reason = "as above")]
    #[inline(always)]
    pub(super) fn admit(
        self,
        plain: &RawPublish<'_>,
        current: &Current<'_>,
    ) -> Option<(SessionKey, BatchOrigin, DecisionReason)> {
        let (session, connection, now) = (self.session, self.connection, self.now);
        if !plain.properties.is_empty()
            && (self.mqtt.payload_format_validated || !plain.is_forwardable())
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
            session.may_publish(
                (current.topic, plain.qos, plain.retain),
                connection,
                &mut acl,
                now,
            )?
        } else {
            DecisionReason::Unrestricted
        };
        if !session.admits(plain, connection, self.mqtt, now) {
            return None;
        }
        connection.keep_alive.packet_received(now);
        connection.received.add(self.size, 1, 0);
        let sender = BatchOrigin::new(session.publisher, connection.version, now);
        Some((self.keys.1, sender, acl_reason))
    }
}

/// Whether a publish is too large for the fast path, to a topic of the broker, or by alias.
#[inline]
pub(super) fn is_special(plain: &RawPublish<'_>, size: u32, mqtt: &MqttSettings) -> bool {
    size > mqtt.connect.packet_bytes_max
        || plain.payload.len() >= SHARED_PAYLOAD_MIN
        || plain.topic.first().is_none_or(|first| *first == b'$')
}

impl Connection {
    /// Whether it has neither a parked packet nor a rate limit.
    #[inline]
    pub(crate) const fn is_free(&self) -> bool {
        self.pending.is_none() && self.throttle.is_none()
    }
}

impl Session {
    /// The reason why a publish is allowed. `None` if it is denied or needs the external
    /// authorizer, which the general path handles.
    #[inline(never)]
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
        if let Some(known) = known.filter(|_| !connection.renewed) {
            return (known == Permission::Allow).then_some(DecisionReason::Cached);
        }
        let principal = self.who(connection, acl.listeners);
        match acl.authorizer.policy().evaluate(&principal, &action) {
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

    /// Whether the receive window admits the publish as new. Registers the packet ID for QoS 2.
    #[expect(clippy::inline_always, reason = "as above")]
    #[inline(always)]
    pub(super) fn admits(
        &mut self,
        plain: &RawPublish<'_>,
        connection: &Connection,
        mqtt: &MqttSettings,
        now: Instant,
    ) -> bool {
        let Some((_, id)) = plain.packet_id else {
            return true;
        };
        // The general path handles acknowledgements to a congested client.
        if connection.congested || plain.qos > mqtt.connect.qos_max {
            return false;
        }
        // MQTT 3.x has no Receive Maximum.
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
            // That of a replicated session goes through the outbox.
            self.number.partition().is_none()
                && self.inbound.publish_qos2(id, &limits, now) == InboundOutcome::New
        }
    }
}
