//! What is so now and may explain something, in sentences.

use shard_engine::{ClientView, SubscriptionView};
use wire_message::{FilterTarget, Qos, TopicName, TopicRef};

use crate::request::time;

/// What is to be said of a client, and of a topic that it may have wanted to get.
pub(super) fn sentences(
    client: Option<&ClientView>,
    subscriptions: &[SubscriptionView],
    topic: Option<TopicRef<'_>>,
) -> Vec<String> {
    let Some(client) = client else {
        let gone = "This node has no session for this client: it has not connected, or its session has ended.";
        return vec![gone.to_owned()];
    };
    let mut said = vec![presence(client)];
    if client.queued > 0 {
        let waiting = format!("{} messages are queued for it", client.queued);
        said.push(match (&client.connection, client.inflight) {
            (Ok(_), 1..) => format!(
                "{waiting}, behind {} that are in flight and unacknowledged.",
                client.inflight
            ),
            _ => format!("{waiting}."),
        });
    }
    if client.queued >= client.queued_max.into() {
        said.push("Its queue is full: new messages replace older ones, or are dropped.".to_owned());
    }
    match topic {
        Some(topic) => said.extend(wishes(client, subscriptions, topic)),
        None if subscriptions.is_empty() => said.push("It has no subscription.".to_owned()),
        None => {}
    }
    said
}

fn presence(client: &ClientView) -> String {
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

/// What its subscriptions say about a topic.
fn wishes(
    client: &ClientView,
    subscriptions: &[SubscriptionView],
    topic: TopicRef<'_>,
) -> Vec<String> {
    // Subscriptions stand there as the broker names them.
    let mounted = format!("{}{topic}", client.mountpoint);
    let Ok(mounted) = TopicName::try_from(mounted.as_str()) else {
        return Vec::new();
    };
    let fits = |it: &&SubscriptionView| {
        let target = FilterTarget::parse(&it.filter);
        target.is_ok_and(|target| target.filter().matches(mounted.as_ref()))
    };
    let mut said: Vec<_> = subscriptions
        .iter()
        .filter(fits)
        .map(|it| wish(client, it))
        .collect();
    if said.is_empty() {
        said.push(format!(
            "None of its {} subscriptions matches the topic.",
            subscriptions.len()
        ));
    }
    said
}

/// What a subscription that matches means for the client.
fn wish(client: &ClientView, wanted: &SubscriptionView) -> String {
    let qos = wanted.subscription.qos;
    let mut text = format!(
        "Its subscription to {} matches, with QoS {}",
        wanted.filter,
        qos.bits()
    );
    if matches!(
        FilterTarget::parse(&wanted.filter),
        Ok(FilterTarget::Shared(..))
    ) {
        text += "; each message goes to one member of the group only";
    }
    if wanted.subscription.no_local {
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

    fn away() -> ClientView {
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

    fn said(topic: &str) -> String {
        let subscriptions = [
            subscription("m/a/+", Qos::AtMostOnce),
            subscription("$share/g/m/b", Qos::AtLeastOnce),
        ];
        let topic = TopicName::try_from(topic).expect("valid");
        sentences(Some(&away()), &subscriptions, Some(topic.as_ref())).join("\n")
    }

    #[test]
    fn what_explains_silence_is_said() {
        assert!(sentences(None, &[], None)[0].contains("no session"));
        let text = said("a/x");
        assert!(
            text.contains("m/a/+ matches, with QoS 0; messages are not queued"),
            "{text}"
        );
        assert!(
            text.contains("5 messages are queued") && text.contains("queue is full"),
            "{text}"
        );
        let text = said("b");
        assert!(
            text.contains("one member of the group only; QoS 1 and 2 messages are queued"),
            "{text}"
        );
        let text = said("m/a/x");
        assert!(
            text.contains("None of its 2 subscriptions matches"),
            "{text}"
        );
        let text = sentences(Some(&away()), &[], None).join("\n");
        assert!(text.contains("no subscription"), "{text}");
    }
}
