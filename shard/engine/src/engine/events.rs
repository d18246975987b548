//! Client and session events. Each is one [`Event`], which goes to the rules and below `$SYS`.

mod emqx;

use core::fmt::Write as _;
use core::net::SocketAddr;
use std::sync::Arc;

use shard_rules::{Client, Event, EventKind};
use shard_session::Negotiated;
use shard_topics::{Subscription, SubscriptionId};
use store_model::{ClientSession, StoredSession};
use wire_message::{
    Expiry, FilterTarget, Message, MessageRef, Provenance, PublisherId, Qos, TopicRef,
};
use wire_mqtt::{Connect, DisconnectProperties, SubscribeProperties, UserProperties};

use super::publish::InternalPublishes;
use crate::clients::{Clients, Connection, EventClient};
use crate::interface::{Cause, SampledDrop};
use crate::key::{ConnectionKey, SessionKey};
use crate::routing::{Router, text_of};
use crate::settings::ShardInfo;

/// A message about a client below `$SYS`: the last level of its topic, and the fields that are particular to it.
type Notice = (&'static str, String);

/// When an event happens, and whether it is formatted as in EMQX.
#[derive(Clone, Copy)]
struct Format {
    now_ms: u64,
    is_emqx: bool,
}

/// Raises client and session events, and queues `$SYS` messages.
pub(crate) struct EventHandler<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) internal: &'a mut InternalPublishes,
    pub(crate) router: &'a Router,
    pub(crate) info: &'a ShardInfo,
}

impl EventHandler<'_> {
    /// Whether rules want an event, and whether it goes below `$SYS`; `None` if neither is so.
    fn event_targets(&self, kind: EventKind, is_enabled: bool) -> Option<(bool, bool)> {
        let targets = (
            self.clients.rules.wants(kind),
            is_enabled && self.has_system_subscribers(),
        );
        (targets.0 || targets.1).then_some(targets)
    }

    pub(super) fn notify_connected(
        &mut self,
        (connection, key): (ConnectionKey, SessionKey),
        connect: &Connect<'_>,
        negotiated: &Negotiated<'_>,
    ) {
        let is_enabled = self.clients.settings.events.connected;
        let Some((to_rules, to_system)) = self.event_targets(EventKind::Connected, is_enabled)
        else {
            return;
        };
        let (format, clients) = (self.format(), &mut *self.clients);
        let proxy_address = clients.cluster.proxy_address(connection);
        let connection = clients.connections.get(connection);
        let Some((connection, session)) = connection.zip(clients.sessions.get(key)) else {
            return;
        };
        let view = EventClient::new(session, Some(connection));
        let client = view.client();
        let connection = shard_rules::Connection {
            keep_alive_s: negotiated.keep_alive_s,
            session_expiry_s: negotiated.session_expiry.interval_s(),
            receive_maximum: negotiated.window,
            mountpoint: Some(session.mount()).filter(|mount| !mount.is_empty()),
            properties: Some(&connect.properties),
            ..clients.event_connection(&client, connection, proxy_address)
        };
        let event = Event::Connected(&connection);
        if to_rules {
            let journal = clients.store.journal();
            clients.rules.raise(&event, client.id, journal, clients.now);
        }
        let notice = to_system.then(|| notice(&event, format)).flatten();
        self.notify(key, notice);
    }

    pub(super) fn notify_disconnected(
        &mut self,
        key: SessionKey,
        connection: &Connection,
        proxy_address: Option<SocketAddr>,
        reason: &str,
        properties: Option<&DisconnectProperties<'_>>,
    ) {
        self.clients.rules.take_subscribe_properties(key);
        let is_enabled = self.clients.settings.events.disconnected;
        let Some((to_rules, to_system)) = self.event_targets(EventKind::Disconnected, is_enabled)
        else {
            return;
        };
        let (format, clients) = (self.format(), &mut *self.clients);
        let Some(session) = clients.sessions.get(key) else {
            return;
        };
        let view = EventClient::new(session, Some(connection));
        let client = view.client();
        let reason = clients.reason_in_event(connection, reason);
        let connection = &clients.event_connection(&client, connection, proxy_address);
        let event = Event::Disconnected {
            connection,
            reason,
            properties,
        };
        if to_rules {
            let journal = clients.store.journal();
            clients.rules.raise(&event, client.id, journal, clients.now);
        }
        let notice = to_system.then(|| notice(&event, format)).flatten();
        self.notify(key, notice);
    }

    /// Raises the disconnect event that a failed leader could not. Only what is stored is known of the connection.
    pub(super) fn notify_failed_over(
        &mut self,
        key: SessionKey,
        stored: &StoredSession,
        record: &ClientSession,
    ) {
        let is_enabled = self.clients.settings.events.disconnected;
        let Some((to_rules, to_system)) = self.event_targets(EventKind::Disconnected, is_enabled)
        else {
            return;
        };
        let (format, clients) = (self.format(), &mut *self.clients);
        let client = Client {
            id: stored.client.as_str(),
            username: record.username.as_deref(),
            ..Client::default()
        };
        let connection = &shard_rules::Connection {
            client: &client,
            local: None,
            protocol_name: "MQTT",
            protocol_version: 0,
            keep_alive_s: 0,
            clean_start: false,
            session_expiry_s: record.expiry_s,
            receive_maximum: u16::MAX,
            is_bridge: false,
            mountpoint: None,
            connected_at_ms: 0,
            properties: None,
        };
        let event = Event::Disconnected {
            connection,
            reason: Cause::ClusterChange.name(),
            properties: None,
        };
        if to_rules {
            clients
                .rules
                .raise(&event, client.id, clients.store.journal(), clients.now);
        }
        self.notify(key, to_system.then(|| notice(&event, format)).flatten());
    }

    /// Publishes the `$SYS` event for a change of a client's address.
    pub(super) fn notify_moved(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        before: SocketAddr,
    ) {
        if !self.clients.settings.events.moved || !self.has_system_subscribers() {
            return;
        }
        let clients = &*self.clients;
        let proxy_address = clients.cluster.proxy_address(connection);
        let connection = clients.connections.get(connection);
        let Some((connection, session)) = connection.zip(clients.sessions.get(key)) else {
            return;
        };
        let view = EventClient::new(session, Some(connection));
        let mut fields =
            client_fields(&clients.event_connection(&view.client(), connection, proxy_address));
        let port = SocketAddr::from(connection.peer).port();
        let _ = write!(fields, ",\"port\":{port},\"before\":\"{before}\"");
        self.notify(key, Some(("moved", fields)));
    }

    pub(super) fn notify_subscribed(
        &mut self,
        key: SessionKey,
        topic: &str,
        subscription: Subscription,
        properties: &[(&str, &str)],
    ) {
        let is_enabled = self.clients.settings.events.subscribed;
        if let Some(targets) = self.event_targets(EventKind::Subscribed, is_enabled) {
            let properties = SubscribeProperties {
                subscription_id: subscription.identifier.map(Into::into),
                user_properties: UserProperties::new(properties),
            };
            let event = Event::Subscribed {
                client: &Client::default(),
                topic,
                qos: subscription.qos,
                properties: Some(&properties),
            };
            self.notify_session(key, event, Some(subscription), targets);
        }
    }

    pub(super) fn notify_unsubscribed(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        (topic, properties): (FilterTarget<'_>, UserProperties<'_>),
    ) {
        let is_enabled = self.clients.settings.events.unsubscribed;
        if let Some(targets) = self.event_targets(EventKind::Unsubscribed, is_enabled) {
            let qos = self.router.subscription(id, key).unwrap_or_default().qos;
            let event = Event::Unsubscribed {
                client: &Client::default(),
                topic: &text_of(topic),
                qos,
                properties,
            };
            self.notify_session(key, event, None, targets);
        }
    }

    /// Raises a subscription event, with the session's client in place of the event's.
    fn notify_session(
        &mut self,
        key: SessionKey,
        event: Event<'_>,
        begun: Option<Subscription>,
        (to_rules, to_system): (bool, bool),
    ) {
        let (format, clients) = (self.format(), &mut *self.clients);
        if to_rules && let Some(session) = clients.sessions.get(key) {
            let view = EventClient::of_session(session, &clients.connections);
            let (own, mut event) = (view.client(), event);
            if let Event::Subscribed { client, .. } | Event::Unsubscribed { client, .. } =
                &mut event
            {
                *client = &own;
            }
            let journal = clients.store.journal();
            clients.rules.raise(&event, own.id, journal, clients.now);
        }
        let mut notice = to_system.then(|| notice(&event, format)).flatten();
        if let Some((_, fields)) = notice.as_mut().filter(|_| format.is_emqx) {
            let username = clients.sessions.get(key).and_then(|it| it.username());
            emqx::extend_subscription(fields, username, begun);
        }
        self.notify(key, notice);
    }

    /// Whether `$SYS` has subscribers. Usually it has none, and each event would cost a route
    /// lookup for a unique topic.
    fn has_system_subscribers(&self) -> bool {
        self.info.versions.has_system()
    }

    /// Publishes a `$SYS` event, unless the client ID is invalid in a topic.
    fn notify(&mut self, key: SessionKey, notice: Option<Notice>) {
        let (Some((event, fields)), Some(session)) = (notice, self.clients.sessions.get(key))
        else {
            return;
        };
        let node = &self.clients.settings.node;
        let client = session.client.as_str();
        let topic = format!("$SYS/brokers/{node}/clients/{client}/{event}");
        let mut payload = String::from("{\"clientid\":");
        push_json(&mut payload, client);
        let Format { now_ms, is_emqx } = self.format();
        let _ = if is_emqx {
            write!(payload, ",{fields},\"protocol\":\"mqtt\",\"ts\":{now_ms}}}")
        } else {
            write!(payload, ",{fields},\"ts\":{}}}", now_ms / 1000 * 1000)
        };
        let Ok(topic) = TopicRef::new(&topic) else {
            return;
        };
        let message = broker_message(topic, payload.as_bytes(), self.clients.now);
        self.publish(Arc::new(message));
    }

    fn format(&self) -> Format {
        Format {
            now_ms: self.info.clock.at(self.clients.now).0,
            is_emqx: self.clients.settings.emqx_compatibility,
        }
    }

    /// Queues an internal publish, or drops and counts it if the queue is full.
    pub(crate) fn publish(&mut self, message: Arc<Message>) {
        if self.internal.has_room() {
            self.internal.push(message, Vec::new());
        } else {
            self.clients.counters.messages_dropped += 1;
            self.clients.counters.messages_dropped_backlog_full += 1;
            let topic = message.topic().as_str().as_bytes();
            self.clients
                .sample_drop(SampledDrop::BacklogFull, message.publisher(), topic);
        }
    }
}

/// Formats an event for `$SYS`.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others are for rules only"
)]
fn notice(event: &Event<'_>, format: Format) -> Option<Notice> {
    if format.is_emqx
        && let Some(notice) = emqx::connection_notice(event, format.now_ms)
    {
        return Some(notice);
    }
    let now_s = format.now_ms / 1000;
    let topic_field = |topic| {
        let mut fields = String::from("\"topic\":");
        push_json(&mut fields, topic);
        fields
    };
    Some(match *event {
        Event::Connected(connection) => {
            let shard_rules::Connection {
                keep_alive_s,
                clean_start,
                session_expiry_s,
                ..
            } = connection;
            let mut fields = client_fields(connection);
            let _ = write!(
                fields,
                ",\"keepalive\":{keep_alive_s},\"clean_start\":{clean_start},\
                 \"expiry_interval\":{session_expiry_s},\"connected_at\":{now_s}"
            );
            if !connection.client.attributes.is_empty() {
                push_attributes(&mut fields, connection.client.attributes);
            }
            ("connected", fields)
        }
        Event::Disconnected {
            connection, reason, ..
        } => {
            let fields = client_fields(connection);
            (
                "disconnected",
                format!("{fields},\"reason\":\"{reason}\",\"disconnected_at\":{now_s}"),
            )
        }
        Event::Subscribed { topic, qos, .. } => (
            "subscribed",
            format!("{},\"qos\":{}", topic_field(topic), qos.bits()),
        ),
        Event::Unsubscribed { topic, .. } => ("unsubscribed", topic_field(topic)),
        _ => return None,
    })
}

fn client_fields(connection: &shard_rules::Connection<'_>) -> String {
    let mut fields = String::from("\"username\":");
    push_json(&mut fields, connection.client.username.unwrap_or(""));
    if let Some(peer) = connection.client.peer {
        let _ = write!(fields, ",\"ipaddress\":\"{}\"", peer.ip());
    }
    let _ = write!(fields, ",\"proto_ver\":{}", connection.protocol_version);
    fields
}

/// Builds a non-retained QoS 0 message from the broker.
fn broker_message(topic: TopicRef<'_>, payload: &[u8], now: wire_message::Instant) -> Message {
    let message = MessageRef {
        topic,
        payload,
        properties: &[],
        qos: Qos::AtMostOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: now,
        publisher: PublisherId::BROKER,
        provenance: Provenance::NONE,
    };
    message.to_message()
}

/// Appends the field with a client's attributes.
fn push_attributes(fields: &mut String, attributes: &[(&str, &str)]) {
    fields.push_str(",\"client_attrs\":{");
    for (position, (name, text)) in attributes.iter().enumerate() {
        if position > 0 {
            fields.push(',');
        }
        push_json(fields, name);
        fields.push(':');
        push_json(fields, text);
    }
    fields.push('}');
}

/// Appends a JSON string. Names from tokens and backends may hold control characters.
fn push_json(json: &mut String, text: &str) {
    json.push('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => json.extend(['\\', character]),
            _ if character.is_control() => _ = write!(json, "\\u{:04x}", u32::from(character)),
            _ => json.push(character),
        }
    }
    json.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let mut json = String::new();
        push_json(&mut json, "a\n\x1b\0\u{9b}ü");
        assert_eq!(json, r#""a\u000a\u001b\u0000\u009bü""#);
    }

    #[test]
    fn text_is_escaped() {
        let mut json = String::new();
        push_json(&mut json, "a\"b\\c");
        assert_eq!(json, "\"a\\\"b\\\\c\"");
    }
}
