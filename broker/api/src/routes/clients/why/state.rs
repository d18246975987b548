//! Describing a client's current state in sentences.

use shard_engine::{ClientView, SubscriptionView};
use wire_message::{FilterTarget, Qos, TopicName, TopicRef};

use crate::request::time;

/// Describes a client, and whether it would receive messages on `topic`.
pub(super) fn sentences(
    client: Option<&ClientView>,
    subscriptions: &[SubscriptionView],
    topic: Option<TopicRef<'_>>,
) -> Vec<String> {
    let Some(client) = client else {
        let gone = "This node has no session for this client: it has not connected, or its session has ended.";
        return vec![gone.to_owned()];
    };
    let mut lines = vec![describe_connection(client)];
    if client.queued > 0 {
        let waiting = format!("{} messages are queued for it", client.queued);
        lines.push(match (&client.connection, client.inflight) {
            (Ok(_), 1..) => format!(
                "{waiting}, behind {} that are in flight and unacknowledged.",
                client.inflight
            ),
            _ => format!("{waiting}."),
        });
    }
    if client.queued >= client.queued_max.into() {
        lines
            .push("Its queue is full: new messages replace older ones, or are dropped.".to_owned());
    }
    match topic {
        Some(topic) => lines.extend(describe_matches(client, subscriptions, topic)),
        None if subscriptions.is_empty() => lines.push("It has no subscription.".to_owned()),
        None => {}
    }
    lines
}

fn describe_connection(client: &ClientView) -> String {
    match &client.connection {
        Ok(connection) => format!(
            "It has been connected since {}, from {} through {}.",
            time::text(connection.since),
            connection.peer,
            connection.listener
        ),
        Err(since) => format!(
            "It has been offline since {}. Its session is kept.",
            time::text(*since)
        ),
    }
}

/// Describes the subscriptions that match a topic.
fn describe_matches(
    client: &ClientView,
    subscriptions: &[SubscriptionView],
    topic: TopicRef<'_>,
) -> Vec<String> {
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
        lines.push(format!(
            "None of its {} subscriptions matches the topic.",
            subscriptions.len()
        ));
    }
    lines
}

/// Describes how a matching subscription delivers messages.
fn describe_subscription(client: &ClientView, view: &SubscriptionView) -> String {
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
        text += "; each message goes to one member of the group only";
    }
    if view.subscription.no_local {
        text += "; it does not get its own messages (No Local)";
    }
    if client.connection.is_err() {
        text += if qos == Qos::AtMostOnce {
            "; messages are not queued with this QoS while it is offline"
        } else {
            "; QoS 1 and 2 messages are queued for it"
        };
    }
    text + "."
}

#[cfg(test)]
mod tests {
    use shard_engine::ClientAttributes;
    use shard_topics::Subscription;
    use store_model::UnixMillis;
    use wire_message::ClientId;

    use super::*;

    fn offline_client() -> ClientView {
        ClientView {
            client: ClientId::new("c"),
            username: None,
            attributes: ClientAttributes::default(),
            mountpoint: "m/".into(),
            connection: Err(UnixMillis(0)),
            created_at: UnixMillis(0),
            expiry_s: 60,
            is_stored: true,
            subscriptions: 2,
            subscriptions_max: u32::MAX,
            inflight: 0,
            inflight_max: 10,
            queued: 5,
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
