//! Raising an [`Event`] for the rules and hooks that select it.

use core::net::SocketAddr;
use std::sync::Arc;

use shard_rules::{Client, Delivery, Event, EventKind};
use shard_session::DropReason;
use shard_table::Slab;
use wire_message::{MessageRef, PublisherId, Qos};
use wire_mqtt::{Connect, ReasonCode, ReasonProperties, Subscribe, Version};

use super::{OwnedProperties, Tap, describe};
use crate::access::{DecisionCounts, Grant};
use crate::clients::Clients;
use crate::clients::connection::Connection;
use crate::clients::pending::Authorization;
use crate::clients::session::Session;
use crate::key::{ConnectionKey, OfConnection, SessionKey};
use crate::rules::{FROM_MESSAGE_EVENT, Publisher};

/// The parts of a [`Client`].
#[derive(Debug)]
pub(crate) struct EventClient<'a> {
    id: &'a str,
    username: Option<&'a str>,
    peer: Option<SocketAddr>,
    attributes: Vec<(&'a str, &'a str)>,
}

impl<'a> EventClient<'a> {
    /// A session's client, with its connection if it has one.
    pub(crate) fn of_session(
        session: &'a Session,
        all: &'a Slab<Connection, OfConnection>,
    ) -> Self {
        Self::new(session, session.connection.and_then(|key| all.get(key)))
    }

    pub(crate) fn new(session: &'a Session, connection: Option<&Connection>) -> Self {
        Self::of(
            (session.client.as_str(), session.username()),
            connection,
            session.grant(),
        )
    }

    fn of(
        (id, username): (&'a str, Option<&'a str>),
        connection: Option<&Connection>,
        grant: Option<&'a Grant>,
    ) -> Self {
        Self {
            id,
            username,
            peer: connection.map(|connection| connection.peer.into()),
            attributes: grant.map_or_else(Vec::new, |grant| grant.attributes.iter().collect()),
        }
    }

    pub(crate) fn client(&self) -> Client<'_> {
        Client {
            id: self.id,
            username: self.username,
            peer: self.peer,
            attributes: &self.attributes,
        }
    }
}

/// Why a delivery was dropped, as the column `reason` says it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dropped(&'static str);

impl Dropped {
    pub(crate) const NO_LOCAL: Self = Self("no_local");
    pub(crate) const TOO_LARGE: Self = Self("frame_too_large");
}

impl From<DropReason> for Dropped {
    fn from(reason: DropReason) -> Self {
        Self(match reason {
            DropReason::Expired => "expired",
            DropReason::Full => "queue_full",
            DropReason::Qos0 => "qos0_msg",
        })
    }
}

/// What happened to a delivery.
#[derive(Clone, Copy)]
enum Outcome<'a> {
    Acked(&'a ReasonProperties<'a>),
    Delivered,
    Dropped(Dropped),
}

impl Tap {
    /// Takes the user properties that [`Clients::raise_subscribe`] kept.
    pub(crate) fn take_subscribe_properties(&mut self, key: SessionKey) -> OwnedProperties {
        self.state
            .subscribe_properties
            .remove(&key)
            .unwrap_or_default()
    }
}

impl Clients {
    /// The bind address of this node's listener; `None` for a Unix socket.
    pub(crate) fn listener_address(&self, name: &str) -> Option<SocketAddr> {
        self.rules.state.set.options.listeners.get(name).copied()
    }

    /// The event fields of a connection that need neither its CONNECT nor its session.
    pub(crate) fn event_connection<'a>(
        &self,
        client: &'a Client<'a>,
        connection: &Connection,
        proxy_address: Option<SocketAddr>,
    ) -> shard_rules::Connection<'a> {
        let listener = &self.listeners.of(connection.listener).name;
        let connected_at = self.store.clock().at(connection.accepted_at);
        let mqtt = if connection.version == Version::V31 {
            "MQIsdp"
        } else {
            "MQTT"
        };
        let gateways = [
            ("stomp:", "STOMP"),
            ("mqttsn:", "MQTT-SN"),
            ("coap:", "CoAP"),
            ("lwm2m:", "LwM2M"),
        ];
        let gateway = gateways
            .iter()
            .find(|(prefix, _)| listener.starts_with(prefix));
        shard_rules::Connection {
            client,
            local: proxy_address.or_else(|| self.listener_address(listener)),
            protocol_name: gateway.map_or(mqtt, |(_, name)| name),
            protocol_version: match connection.version {
                Version::V31 => 3,
                Version::V311 => 4,
                Version::V5 => 5,
            },
            keep_alive_s: 0,
            clean_start: connection.clean_start,
            session_expiry_s: 0,
            receive_maximum: u16::MAX,
            is_bridge: connection.is_bridge,
            mountpoint: None,
            connected_at_ms: connected_at.0.cast_signed(),
            properties: None,
        }
    }

    /// A delivery is sent for the first time.
    pub(crate) fn raise_delivered(
        &mut self,
        key: ConnectionKey,
        message: &MessageRef<'_>,
        (qos, retain): (Qos, bool),
    ) {
        if self.rules.wants(EventKind::Delivered)
            && let Some((session, _)) = self.session_of(key)
        {
            self.raise_delivery(
                session,
                &MessageRef {
                    qos,
                    retain,
                    ..*message
                },
                Outcome::Delivered,
            );
        }
    }

    /// A client has sent PUBACK or PUBREC.
    pub(crate) fn raise_acked(&mut self, key: ConnectionKey, ack: &wire_mqtt::Ack<'_>, qos: Qos) {
        if self.rules.wants(EventKind::Acked)
            && let Some((key, session)) = self.session_of(key)
            && let Some(delivery) = session.outbound.delivery(ack.packet_id).cloned()
            && delivery.qos() == qos
        {
            let message = (**delivery.message()).as_ref();
            let message = MessageRef {
                qos,
                retain: delivery.retain(),
                ..message
            };
            self.raise_delivery(key, &message, Outcome::Acked(&ack.properties));
        }
    }

    /// A message for one session is dropped.
    pub(crate) fn raise_delivery_dropped(
        &mut self,
        key: SessionKey,
        message: &MessageRef<'_>,
        reason: impl Into<Dropped>,
    ) {
        if self.rules.wants(EventKind::DeliveryDropped) {
            self.raise_delivery(key, message, Outcome::Dropped(reason.into()));
        }
    }

    fn raise_delivery(&mut self, key: SessionKey, message: &MessageRef<'_>, outcome: Outcome<'_>) {
        let set = &self.rules.state.set;
        let is_skipped = message.publisher == FROM_MESSAGE_EVENT
            || !set.options.sees_system && message.topic.as_str().starts_with("$SYS/");
        let Some(session) = self.sessions.get(key).filter(|_| !is_skipped) else {
            return;
        };
        let publisher = self.publisher_of(message.publisher);
        let publisher = publisher.as_deref().map(Publisher::client);
        let publisher = publisher.unwrap_or_default();
        let view = EventClient::of_session(session, &self.connections);
        let delivery = Delivery {
            publisher: &publisher,
            client: &view.client(),
            message: &describe(message, self.store.clock(), self.now),
        };
        let event = match outcome {
            Outcome::Acked(properties) => Event::Acked {
                delivery,
                properties: Some(properties),
            },
            Outcome::Delivered => Event::Delivered(delivery),
            Outcome::Dropped(Dropped(reason)) => Event::DeliveryDropped { delivery, reason },
        };
        self.rules
            .raise(&event, view.id, self.store.journal(), self.now);
    }

    /// The client behind a message, if it published on this node lately or has its session on this shard.
    pub(crate) fn publisher_of(&self, hash: PublisherId) -> Option<Arc<Publisher>> {
        let recent = self.rules.state.set.publishers.as_ref();
        recent.and_then(|recent| recent.find(hash)).or_else(|| {
            let key = self
                .find_hashed(hash.0)
                .or_else(|| self.find_hashed(hash.0 & !1))?;
            let session = self.sessions.get(key)?;
            let view = EventClient::of_session(session, &self.connections);
            Some(Arc::new(Publisher::new(hash, &view.client())))
        })
    }

    /// A client has sent PINGREQ.
    pub(crate) fn raise_ping(&mut self, key: ConnectionKey) {
        if self.rules.wants(EventKind::Ping)
            && let Some(connection) = self.connections.get(key)
            && let Some(session) = connection.session.and_then(|key| self.sessions.get(key))
        {
            let view = EventClient::new(session, Some(connection));
            let client = view.client();
            let percent = self
                .generations
                .of(connection.generation)
                .zone(connection.zone)
                .keep_alive_percent;
            let connection = shard_rules::Connection {
                keep_alive_s: connection.keep_alive.interval_s(percent),
                session_expiry_s: self.expiry_of(session).interval_s(),
                ..self.event_connection(&client, connection, self.cluster.proxy_address(key))
            };
            let event = Event::Ping(&connection);
            self.rules
                .raise(&event, view.id, self.store.journal(), self.now);
        }
    }

    /// A CONNECT is answered with `reason`.
    pub(crate) fn raise_connack(
        &mut self,
        key: ConnectionKey,
        (connect, id): (&Connect<'_>, &str),
        reason: ReasonCode,
    ) {
        if self.rules.wants(EventKind::Connack)
            && let Some(connection) = self.connections.get(key)
        {
            let view = EventClient::of((id, connect.username), Some(connection), None);
            let client = view.client();
            let connection = &shard_rules::Connection {
                keep_alive_s: connect.keep_alive_s,
                clean_start: connect.clean_start,
                session_expiry_s: connect.properties.session_expiry_interval_s.unwrap_or(0),
                properties: Some(&connect.properties),
                ..self.event_connection(&client, connection, self.cluster.proxy_address(key))
            };
            let reason_code = &reason_name(reason);
            let event = Event::Connack {
                connection,
                reason_code,
            };
            self.rules.raise(&event, id, self.store.journal(), self.now);
        }
    }

    /// Authentication has ended: with the client's grant and whether it is anonymous, or with a refusal.
    pub(crate) fn raise_authentication(
        &mut self,
        key: ConnectionKey,
        names: (&str, Option<&str>),
        verdict: Result<(Option<&Grant>, bool), ReasonCode>,
    ) {
        if self.rules.wants(EventKind::Authentication) {
            let (grant, is_anonymous) = verdict.unwrap_or((None, false));
            let view = EventClient::of(names, self.connections.get(key), grant);
            let event = Event::Authentication {
                client: &view.client(),
                reason_code: &reason_name(verdict.err().unwrap_or(ReasonCode::Success)),
                is_superuser: grant.is_some_and(|grant| grant.superuser),
                is_anonymous,
            };
            self.rules
                .raise(&event, view.id, self.store.journal(), self.now);
        }
    }

    /// Raises the authorization event for the topic or filter at index `position`, unless the decision
    /// is pending.
    pub(crate) fn raise_authorization(
        &mut self,
        key: SessionKey,
        (action, topic, position): (&str, &str, usize),
        (decisions, decision_counts): (&Authorization, DecisionCounts),
    ) {
        if self.rules.wants(EventKind::Authorization)
            && let Some(session) = self.sessions.get(key)
        {
            let is_allowed = match decisions {
                Authorization::Deferred => return,
                Authorization::Disconnect => false,
                Authorization::Known(verdicts) => verdicts.get(position).is_none_or(Result::is_ok),
            };
            let view = EventClient::of_session(session, &self.connections);
            let event = Event::Authorization {
                client: &view.client(),
                topic,
                action,
                authz_source: decision_counts.source(),
                result: if is_allowed { "allow" } else { "deny" },
            };
            self.rules
                .raise(&event, view.id, self.store.journal(), self.now);
        }
    }

    /// Raises the authorization events of a SUBSCRIBE, unless the decisions are pending.
    pub(crate) fn raise_subscribe(
        &mut self,
        key: SessionKey,
        subscribe: &Subscribe<'_>,
        decisions: (&Authorization, DecisionCounts),
    ) {
        if !self.rules.is_active() {
            return;
        }
        for (position, request) in subscribe.requests.iter().enumerate() {
            self.raise_authorization(key, ("subscribe", request.filter, position), decisions);
        }
        let properties = subscribe.properties.user_properties.iter();
        let properties: OwnedProperties = properties
            .map(|(name, text)| (name.into(), text.into()))
            .collect();
        if self.rules.wants(EventKind::Subscribed) && !properties.is_empty() {
            let state = &mut self.rules.state;
            state.subscribe_properties.insert(key, properties);
        }
    }
}

/// A reason code in snake case, as EMQX names it.
fn reason_name(reason: ReasonCode) -> String {
    let mut name = String::new();
    for letter in format!("{reason:?}")
        .replace("UserName", "Username")
        .chars()
    {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}
