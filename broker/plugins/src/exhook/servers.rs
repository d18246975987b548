//! All ExHook servers as one hook of the shards: `message.publish`, and the hooks without a result.

use std::sync::Arc;

use prost::Message as _;
use shard_rules::{
    Client, Connection, Delivery, Evaluation, Event, EventKind, Hook, HookContext, HookInterest,
    HookMessage, Message, PendingVerdict, Reply, Signal, Verdict,
};
use wire_message::{Qos, TopicFilter, TopicName, TopicRef};

use super::point::Registration;
use super::proto::{
    self, Fields, ValuedResponse, client_info, conn_info, connected_info, with_field_1,
};
use super::{Point, Server};
use crate::executor::lock;
use crate::plugins::Node;
use crate::{Extensions, FailedAction};

/// The hook points that are events of rules, too.
const EVENTS: [(Point, EventKind); 8] = [
    (Point::Connack, EventKind::Connack),
    (Point::Connected, EventKind::Connected),
    (Point::Disconnected, EventKind::Disconnected),
    (Point::Subscribed, EventKind::Subscribed),
    (Point::Unsubscribed, EventKind::Unsubscribed),
    (Point::Delivered, EventKind::Delivered),
    (Point::Dropped, EventKind::Dropped),
    (Point::Acked, EventKind::Acked),
];

type Registered = Arc<[(Arc<Server>, Arc<Registration>)]>;

/// The enabled servers in call order, with a snapshot of their registrations.
#[derive(Debug)]
pub(crate) struct Servers {
    registered: Registered,
    interest: HookInterest,
    node: Arc<Node>,
}

impl Servers {
    /// `None` if there are none.
    pub(crate) fn new(extensions: &Extensions, node: &Arc<Node>) -> Option<Self> {
        let servers = extensions.enabled_servers();
        let registered: Registered = servers
            .map(|it| (Arc::clone(it), it.registration()))
            .collect();
        let mut interest = HookInterest::default();
        for (point, filters) in registered.iter().flat_map(|(_, it)| &it.0) {
            if let Some((_, kind)) = EVENTS.iter().find(|(other, _)| other == point) {
                interest.events = interest.events.with(*kind);
            } else if *point == Point::Publish && filters.is_empty() {
                interest.publish.extend(TopicFilter::try_from("#"));
                interest.dollar_topics = true;
            } else if *point == Point::Publish {
                interest.publish.extend_from_slice(filters);
            } else if ![Point::Authenticate, Point::Authorize].contains(point) {
                interest.signals = true;
            }
        }
        (!registered.is_empty()).then(|| Self {
            registered,
            interest,
            node: Arc::clone(node),
        })
    }

    /// Queues a request for each matching server, in order for `client`.
    fn notify(
        &self,
        cx: &mut HookContext,
        (point, client, topic): (Point, &Client<'_>, Option<&str>),
        request: impl Fn() -> Fields,
    ) {
        let topic = topic.and_then(|topic| TopicRef::new(topic).ok());
        for (server, registration) in &*self.registered {
            if registration.wants(point, topic) {
                cx.notifications
                    .extend(server.notification(point, client.id, request()));
            }
        }
    }

    fn notify_delivery(&self, cx: &mut HookContext, point: Point, delivery: &Delivery<'_>) {
        let Delivery {
            publisher,
            client,
            message,
        } = *delivery;
        self.notify(cx, (point, client, Some(message.topic)), || {
            let message = proto::Message::new(&self.node, publisher, message);
            with_field_1(client_info(&self.node, client)).bytes(2, message.encode_to_vec())
        });
    }
}

impl Hook for Servers {
    fn name(&self) -> &'static str {
        "exhook"
    }

    fn interest(&self) -> &HookInterest {
        &self.interest
    }

    fn publish(&self, _cx: &mut HookContext, client: &Client<'_>, message: &Message<'_>) -> Reply {
        let (servers, node) = (Arc::clone(&self.registered), Arc::clone(&self.node));
        let (retain, message) = (message.retain, proto::Message::new(&node, client, message));
        Reply::Later(PendingVerdict(Box::pin(async move {
            let verdict = node
                .executor
                .spawn(call_publish_hooks(servers, message, retain));
            verdict.await.unwrap_or(Verdict::Refuse)
        })))
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others are not in `EVENTS`"
    )]
    fn event(&self, cx: &mut HookContext, evaluation: &mut Evaluation<'_>) {
        let node = &*self.node;
        match *evaluation.event() {
            Event::Connack {
                connection,
                reason_code,
            } => {
                let request = || with_field_1(conn_info(node, connection)).bytes(2, reason_code);
                self.notify(cx, (Point::Connack, connection.client, None), request);
            }
            Event::Connected(connection) => {
                let request = || with_field_1(connected_info(node, connection));
                self.notify(cx, (Point::Connected, connection.client, None), request);
            }
            Event::Disconnected {
                connection, reason, ..
            } => {
                let request = || with_field_1(connected_info(node, connection)).bytes(2, reason);
                self.notify(cx, (Point::Disconnected, connection.client, None), request);
            }
            Event::Subscribed {
                client, topic, qos, ..
            } => {
                let request = || {
                    with_field_1(client_info(node, client))
                        .bytes(2, topic)
                        .bytes(3, proto::options(qos))
                };
                self.notify(cx, (Point::Subscribed, client, None), request);
            }
            Event::Unsubscribed { client, topic, .. } => {
                let request = || with_field_1(client_info(node, client)).bytes(2, topic);
                self.notify(cx, (Point::Unsubscribed, client, None), request);
            }
            Event::Dropped {
                client,
                message,
                reason,
            } => {
                let request = || {
                    with_field_1(proto::Message::new(node, client, message).encode_to_vec())
                        .bytes(2, reason)
                };
                self.notify(cx, (Point::Dropped, client, Some(message.topic)), request);
            }
            Event::Delivered(delivery) => self.notify_delivery(cx, Point::Delivered, &delivery),
            Event::Acked { delivery, .. } => self.notify_delivery(cx, Point::Acked, &delivery),
            _ => {}
        }
    }

    fn signal(&self, cx: &mut HookContext, client: &Client<'_>, signal: Signal<'_>) {
        let point = match signal {
            Signal::Connect(_) => Point::Connect,
            Signal::Subscribe(_) => Point::Subscribe,
            Signal::Unsubscribe(_) => Point::Unsubscribe,
            Signal::Created => Point::Created,
            Signal::Resumed => Point::Resumed,
            Signal::Discarded => Point::Discarded,
            Signal::TakenOver => Point::TakenOver,
            Signal::Terminated => Point::Terminated,
        };
        let about = || with_field_1(client_info(&self.node, client));
        let add = |request: Fields, (name, qos)| request.bytes(3, proto::topic_filter(name, qos));
        self.notify(cx, (point, client, None), || match signal {
            Signal::Connect(connection) => connect(&self.node, connection),
            Signal::Subscribe(filters) => filters.iter().copied().fold(about(), add),
            Signal::Unsubscribe(names) => names
                .iter()
                .map(|name| (*name, Qos::AtMostOnce))
                .fold(about(), add),
            Signal::Terminated => about().bytes(2, "normal"),
            Signal::Created | Signal::Resumed | Signal::Discarded | Signal::TakenOver => about(),
        });
    }
}

/// `ClientConnectRequest`
fn connect(node: &Node, connection: &Connection<'_>) -> Fields {
    let numbers = connection.properties.into_iter().flat_map(|it| {
        [
            ("Session-Expiry-Interval", it.session_expiry_interval_s),
            (
                "Receive-Maximum",
                it.receive_maximum.map(|it| it.get().into()),
            ),
            (
                "Maximum-Packet-Size",
                it.maximum_packet_size.map(Into::into),
            ),
            (
                "Topic-Alias-Maximum",
                it.topic_alias_maximum.map(Into::into),
            ),
        ]
    });
    let properties =
        numbers.filter_map(|(name, value)| Some(with_field_1(name).bytes(2, value?.to_string())));
    properties.fold(with_field_1(conn_info(node, connection)), |request, it| {
        request.bytes(2, it)
    })
}

/// Passes a message through the matching servers.
async fn call_publish_hooks(
    servers: Registered,
    mut message: proto::Message,
    retain: bool,
) -> Verdict {
    let mut verdict = Verdict::Pass;
    for (server, registration) in &*servers {
        if !registration.wants(Point::Publish, TopicRef::new(&message.topic).ok()) {
            continue;
        }
        let read = |response: ValuedResponse| {
            let answer = response
                .message
                .map(|answer| publish_verdict(&message, answer, retain));
            answer.transpose()
        };
        let (topic, request) = (
            TopicRef::new(&message.topic).ok(),
            with_field_1(message.encode_to_vec()),
        );
        let call = server.call_with_result((Point::Publish, topic), request, read);
        let (answer, is_last) = match call.await {
            Ok(Some(answer)) => answer,
            Err(_) if server.settings.failed_action == FailedAction::Deny => {
                return Verdict::Refuse;
            }
            Ok(None) => continue,
            Err(_) => {
                *lock(&server.bypassed_at) = Some(tokio::time::Instant::now());
                continue;
            }
        };
        match answer {
            Verdict::Pass => {}
            Verdict::Change(change) => {
                change.topic.as_str().clone_into(&mut message.topic);
                (message.payload, message.qos) =
                    (change.payload.to_vec(), change.qos.bits().into());
                verdict = Verdict::Change(change);
            }
            Verdict::Drop | Verdict::Refuse => return answer,
        }
        if is_last {
            break;
        }
    }
    verdict
}

/// Derives the verdict by comparing the returned message with the one that was sent.
fn publish_verdict(
    sent: &proto::Message,
    answer: proto::Message,
    retain: bool,
) -> Result<Verdict, String> {
    if answer
        .headers
        .get("allow_publish")
        .is_some_and(|it| it == "false")
    {
        return Ok(Verdict::Drop);
    }
    if (&answer.topic, &answer.payload, answer.qos) == (&sent.topic, &sent.payload, sent.qos) {
        return Ok(Verdict::Pass);
    }
    let topic = TopicName::try_from(answer.topic.as_str());
    let qos = u8::try_from(answer.qos).ok().and_then(Qos::from_bits);
    Ok(Verdict::Change(Box::new(HookMessage {
        topic: topic.map_err(|error| format!("invalid topic: {error}"))?,
        payload: answer.payload.into(),
        qos: qos.ok_or("invalid QoS")?,
        retain,
    })))
}
