//! What the broker tells about its clients below `$SYS`.

use core::fmt::Write as _;
use core::net::SocketAddr;
use std::sync::Arc;

use shard_session::Negotiated;
use shard_topics::Subscription;
use wire_message::{
    Expiry, FilterRef, FilterTarget, Message, MessageRef, PublisherId, Qos, TopicRef,
};
use wire_mqtt::Version;

use crate::attributes::ClientAttributes;
use crate::connection::{Connection, SessionKey};
use crate::engine::Engine;
use crate::key::ConnectionKey;

impl Engine {
    pub(crate) fn tell_connected(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        terms: &Negotiated<'_>,
    ) {
        if !self.clients.settings.events.connected || !self.has_listeners() {
            return;
        }
        let Some(connection) = self.clients.connections.get(connection) else {
            return;
        };
        let mut fields = self.who(key, connection);
        let _ = write!(
            fields,
            ",\"keepalive\":{},\"clean_start\":{},\"expiry_interval\":{},\"connected_at\":{}",
            terms.keep_alive_s,
            terms.clean_start,
            terms.session_expiry.interval_s(),
            self.unix_s(),
        );
        let session = self.clients.sessions.get(key);
        if let Some(grant) = session.and_then(|session| session.grant())
            && !grant.attributes.is_empty()
        {
            push_attributes(&mut fields, &grant.attributes);
        }
        self.tell(key, "connected", &fields);
    }

    pub(crate) fn tell_disconnected(
        &mut self,
        key: SessionKey,
        connection: &Connection,
        reason: &str,
    ) {
        if !self.clients.settings.events.disconnected || !self.has_listeners() {
            return;
        }
        let mut fields = self.who(key, connection);
        let _ = write!(
            fields,
            ",\"reason\":\"{reason}\",\"disconnected_at\":{}",
            self.unix_s()
        );
        self.tell(key, "disconnected", &fields);
    }

    /// Tells where a client is now, and where it was.
    pub(crate) fn tell_moved(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        before: SocketAddr,
    ) {
        if !self.clients.settings.events.moved || !self.has_listeners() {
            return;
        }
        let Some(connection) = self.clients.connections.get(connection) else {
            return;
        };
        let mut fields = self.who(key, connection);
        let port = SocketAddr::from(connection.peer).port();
        let _ = write!(fields, ",\"port\":{port},\"before\":\"{before}\"");
        self.tell(key, "moved", &fields);
    }

    pub(crate) fn tell_subscribed(&mut self, key: SessionKey, filter: &str, qos: Qos) {
        if !self.clients.settings.events.subscribed || !self.has_listeners() {
            return;
        }
        let mut fields = String::from("\"topic\":");
        push_json(&mut fields, filter);
        let _ = write!(fields, ",\"qos\":{}", qos.bits());
        self.tell(key, "subscribed", &fields);
    }

    pub(crate) fn tell_unsubscribed(&mut self, key: SessionKey, target: FilterTarget<'_>) {
        if !self.clients.settings.events.unsubscribed || !self.has_listeners() {
            return;
        }
        let mut fields = String::from("\"topic\":");
        push_json(&mut fields, &text_of(target));
        self.tell(key, "unsubscribed", &fields);
    }

    /// Whether anybody wants to know. Most brokers have no such client, and most of these messages a
    /// topic of their own, whose route is found for nothing.
    fn has_listeners(&self) -> bool {
        self.place.epochs.has_system()
    }

    /// Tells the other shards whether sessions of this one want to know.
    pub(crate) fn tell_system(&self) {
        self.place
            .epochs
            .set_system(self.place.shard, self.subscriptions_system);
    }

    fn who(&self, key: SessionKey, connection: &Connection) -> String {
        let mut fields = String::from("\"username\":");
        let username = self
            .clients
            .sessions
            .get(key)
            .and_then(|session| session.username())
            .unwrap_or("");
        push_json(&mut fields, username);
        let peer = SocketAddr::from(connection.peer);
        let version = match connection.version {
            Version::V31 => 3,
            Version::V311 => 4,
            Version::V5 => 5,
        };
        let _ = write!(
            fields,
            ",\"ipaddress\":\"{}\",\"proto_ver\":{version}",
            peer.ip()
        );
        fields
    }

    /// Publishes an event, if the client's id can stand in a topic.
    fn tell(&mut self, key: SessionKey, event: &str, fields: &str) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let node = &self.clients.settings.node;
        let client = session.client.as_str();
        let topic = format!("$SYS/brokers/{node}/clients/{client}/{event}");
        let mut payload = String::from("{\"clientid\":");
        push_json(&mut payload, client);
        let _ = write!(payload, ",{fields},\"ts\":{}}}", self.unix_s() * 1000);
        let Ok(topic) = TopicRef::new(&topic) else {
            return;
        };
        let message = broker_message(topic, payload.as_bytes(), self.clients.now);
        self.publish_own(Arc::new(message));
    }

    const fn unix_s(&self) -> u64 {
        self.place.clock.at(self.clients.now).0 / 1000
    }
}

/// Whether what the broker tells about itself can match the filter: wildcards in the first level pass
/// it by, \[v5 4.7.2-1\].
pub(crate) fn is_system(filter: FilterRef<'_>) -> bool {
    filter.as_str().starts_with("$SYS/")
}

/// A message of the broker's own: quality of service 0, not retained.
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
    };
    message.to_message()
}

/// The text that a client subscribes with.
pub(crate) fn text_of(target: FilterTarget<'_>) -> String {
    match target {
        FilterTarget::Exclusive(filter) => format!("$exclusive/{filter}"),
        FilterTarget::Plain(filter) => filter.as_str().into(),
        FilterTarget::Shared(group, filter) if group.as_str() == "$queue" => {
            format!("$queue/{filter}")
        }
        FilterTarget::Shared(group, filter) => format!("$share/{}/{filter}", group.as_str()),
    }
}

/// The same for a subscription in the index, where only its options say that it is exclusive.
pub(crate) fn text_as_indexed(target: FilterTarget<'_>, subscription: &Subscription) -> String {
    if subscription.exclusive {
        text_of(FilterTarget::Exclusive(target.filter()))
    } else {
        text_of(target)
    }
}

/// Appends the field with a client's attributes.
fn push_attributes(fields: &mut String, attributes: &ClientAttributes) {
    fields.push_str(",\"client_attrs\":{");
    for (place, (name, text)) in attributes.iter().enumerate() {
        if place > 0 {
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
