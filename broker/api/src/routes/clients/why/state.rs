//! Describing a client's current state in sentences, each with a code and arguments.

use core::fmt::Display;
use std::collections::BTreeMap;

use serde::Serialize;
use shard_engine::{ClientView, SubscriptionView};
use utoipa::ToSchema;
use wire_message::{FilterTarget, Qos, TopicName, TopicRef};

use crate::request::time;

/// A statement about a client's current state
#[derive(Serialize, ToSchema)]
pub(super) struct ClientFact {
    code: ClientFactCode,
    /// The values that the statement mentions
    args: BTreeMap<String, String>,
    /// For `subscription_matches`: how the subscription delivers
    notes: Vec<SubscriptionNote>,
    /// The statement in English
    pub(super) message: String,
}

/// The kind of a statement. `session_unknown`: no session was found, but a node did not answer
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ClientFactCode {
    Connected,
    NoMatchingSubscription,
    NoSession,
    NoSubscriptions,
    Offline,
    QueueFull,
    Queued,
    QueuedBehindInflight,
    #[allow(dead_code, reason = "set in JSON, when the nodes' answers are merged")]
    SessionUnknown,
    SubscriptionMatches,
}

/// A property of a subscription that affects delivery
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum SubscriptionNote {
    NoLocal,
    NotQueuedOffline,
    QueuedOffline,
    Shared,
}

impl ClientFact {
    fn new(code: ClientFactCode, message: impl Into<String>) -> Self {
        Self {
            code,
            args: BTreeMap::new(),
            notes: Vec::new(),
            message: message.into(),
        }
    }

    fn with(mut self, name: &str, value: &dyn Display) -> Self {
        self.args.insert(name.to_owned(), value.to_string());
        self
    }
}

/// Describes a client, and whether it would receive messages on `topic`.
pub(super) fn facts(
    client: Option<&ClientView>,
    subscriptions: &[SubscriptionView],
    topic: Option<TopicRef<'_>>,
) -> Vec<ClientFact> {
    let Some(client) = client else {
        let gone = "This node has no session for this client: it has not connected, or its session has ended.";
        return vec![ClientFact::new(ClientFactCode::NoSession, gone)];
    };
    let mut lines = vec![describe_connection(client)];
    if client.queued > 0 {
        lines.push(describe_queue(client).with("queued", &client.queued));
    }
    if client.queued >= u64::from(client.queued_max) {
        let text = "Its queue is full: new messages replace older ones, or are dropped.";
        lines.push(ClientFact::new(ClientFactCode::QueueFull, text));
    }
    match topic {
        Some(topic) => lines.extend(describe_matches(client, subscriptions, topic)),
        None if subscriptions.is_empty() => {
            let text = "It has no subscription.";
            lines.push(ClientFact::new(ClientFactCode::NoSubscriptions, text));
        }
        None => {}
    }
    lines
}

fn describe_queue(client: &ClientView) -> ClientFact {
    let waiting = format!("{} messages are queued for it", client.queued);
    let (Ok(connection), 1..) = (&client.connection, client.inflight) else {
        return ClientFact::new(ClientFactCode::Queued, waiting + ".");
    };
    let (inflight, limit) = (client.inflight, connection.inflight_limit);
    let text = format!(
        "{waiting}, behind {inflight} that are in flight and unacknowledged. Its in-flight limit is {limit}."
    );
    ClientFact::new(ClientFactCode::QueuedBehindInflight, text)
        .with("inflight", &inflight)
        .with("limit", &limit)
}

fn describe_connection(client: &ClientView) -> ClientFact {
    match &client.connection {
        Ok(connection) => {
            let since = time::text(connection.since);
            let (peer, listener) = (&connection.peer, &connection.listener);
            let text =
                format!("It has been connected since {since}, from {peer} through {listener}.");
            ClientFact::new(ClientFactCode::Connected, text)
                .with("since", &since)
                .with("peer", peer)
                .with("listener", listener)
        }
        Err(since) => {
            let since = time::text(*since);
            let text = format!("It has been offline since {since}. Its session is kept.");
            ClientFact::new(ClientFactCode::Offline, text).with("since", &since)
        }
    }
}

/// Describes the subscriptions that match a topic.
fn describe_matches(
    client: &ClientView,
    subscriptions: &[SubscriptionView],
    topic: TopicRef<'_>,
) -> Vec<ClientFact> {
    // Stored filters include the mount point.
    let mounted = format!("{}{topic}", client.mountpoint);
    let Ok(mounted) = TopicName::try_from(mounted.as_str()) else {
        return Vec::new();
    };
    let is_match = |it: &&SubscriptionView| {
        let target = FilterTarget::parse(&it.filter);
        target.is_ok_and(|target| target.filter().matches(mounted.as_ref()))
    };
    let mut lines: Vec<_> = subscriptions
        .iter()
        .filter(is_match)
        .map(|it| describe_subscription(client, it))
        .collect();
    if lines.is_empty() {
        let count = subscriptions.len();
        let text = format!("None of its {count} subscriptions matches the topic.");
        let fact = ClientFact::new(ClientFactCode::NoMatchingSubscription, text);
        lines.push(fact.with("subscriptions", &count));
    }
    lines
}

/// Describes how a matching subscription delivers messages.
fn describe_subscription(client: &ClientView, view: &SubscriptionView) -> ClientFact {
    let mut notes = Vec::new();
    let qos = view.subscription.qos;
    let mut text = format!(
        "Its subscription to {} matches, with QoS {}",
        view.filter,
        qos.bits()
    );
    if matches!(
        FilterTarget::parse(&view.filter),
        Ok(FilterTarget::Shared(..))
    ) {
        notes.push(SubscriptionNote::Shared);
        text += "; each message goes to one member of the group only";
    }
    if view.subscription.no_local {
        notes.push(SubscriptionNote::NoLocal);
        text += "; it does not get its own messages (No Local)";
    }
    if client.connection.is_err() {
        text += if qos == Qos::AtMostOnce {
            notes.push(SubscriptionNote::NotQueuedOffline);
            "; messages are not queued with this QoS while it is offline"
        } else {
            notes.push(SubscriptionNote::QueuedOffline);
            "; QoS 1 and 2 messages are queued for it"
        };
    }
    let mut fact = ClientFact::new(ClientFactCode::SubscriptionMatches, text + ".");
    fact.notes = notes;
    fact.with("filter", &view.filter).with("qos", &qos.bits())
}

#[cfg(test)]
mod tests {
    use shard_engine::ClientAttributes;
    use shard_topics::Subscription;
    use store_model::UnixMillis;
    use wire_message::ClientId;

    use super::*;

    fn sentences(
        client: Option<&ClientView>,
        subscriptions: &[SubscriptionView],
        topic: Option<TopicRef<'_>>,
    ) -> Vec<String> {
        let all = facts(client, subscriptions, topic);
        all.into_iter().map(|fact| fact.message).collect()
    }

    fn offline_client() -> ClientView {
        ClientView {
            is_imported: false,
            client: ClientId::new("c"),
            username: None,
            attributes: ClientAttributes::default(),
            mountpoint: "m/".into(),
            connection: Err(UnixMillis(0)),
            last_address: None,
            created_at: UnixMillis(0),
            expiry_s: 60,
            is_stored: true,
            subscriptions: 2,
            subscriptions_max: u32::MAX,
            inflight: 0,
            inflight_max: 10,
            queued: 5,
            unmeasured: None,
            queued_max: 5,
            awaiting_release: 0,
            awaiting_release_max: 10,
        }
    }

    fn subscription(filter: &str, qos: Qos) -> SubscriptionView {
        SubscriptionView {
            client: ClientId::new("c"),
            filter: filter.into(),
            subscription: Subscription {
                qos,
                ..Subscription::default()
            },
        }
    }

    fn describe(topic: &str) -> String {
        let subscriptions = [
            subscription("m/a/+", Qos::AtMostOnce),
            subscription("$share/g/m/b", Qos::AtLeastOnce),
        ];
        let topic = TopicName::try_from(topic).expect("valid");
        sentences(
            Some(&offline_client()),
            &subscriptions,
            Some(topic.as_ref()),
        )
        .join("\n")
    }

    #[test]
    fn reasons_for_missing_messages_are_described() {
        assert!(sentences(None, &[], None)[0].contains("no session"));
        let text = describe("a/x");
        assert!(
            text.contains("m/a/+ matches, with QoS 0; messages are not queued"),
            "{text}"
        );
        assert!(
            text.contains("5 messages are queued") && text.contains("queue is full"),
            "{text}"
        );
        let text = describe("b");
        assert!(
            text.contains("one member of the group only; QoS 1 and 2 messages are queued"),
            "{text}"
        );
        let text = describe("m/a/x");
        assert!(
            text.contains("None of its 2 subscriptions matches"),
            "{text}"
        );
        let text = sentences(Some(&offline_client()), &[], None).join("\n");
        assert!(text.contains("no subscription"), "{text}");
    }
}
