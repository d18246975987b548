//! The MQTT client behind `/request` and `/subscribe`: a clean session with one subscription.

use core::fmt::Display;
use core::time::Duration;
use std::collections::VecDeque;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::value::Interval;
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;
use utoipa::ToSchema;
use wire_client::{Client, Delivery, Event, Settings};
use wire_message::{FilterTarget, Instant, Qos};
use wire_mqtt::{
    Connect, Disconnect, FilterRequest, Publish, ReasonCode, RetainHandling, SubscribeProperties,
    UserProperties, Version,
};

use super::publish::Encoding;
use crate::auth::{Namespace, random};
use crate::request::Problem;
use crate::routes::context::Context;
use crate::routes::local_client;

/// The size of one read. Nothing more is read until its packets have been taken.
const CHUNK_BYTES: usize = 16 << 10;

/// Tells the messages of the subscription from those of `auto_subscribe`.
const SUBSCRIPTION_ID: u32 = 1;

/// A received message
#[derive(Serialize, ToSchema)]
pub(crate) struct ReceivedMessage {
    topic: String,
    pub(super) payload: String,
    /// `base64` if the payload is not UTF-8
    payload_encoding: Encoding,
    /// The lower of the publisher's and the subscription's QoS
    qos: u8,
    /// Whether it was retained before the subscription was made
    retain: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
    /// Pairs of name and value
    #[serde(skip_serializing_if = "Vec::is_empty")]
    user_properties: Vec<[String; 2]>,
    #[serde(skip)]
    pub(super) correlation_data: Option<Vec<u8>>,
}

/// What the broker has sent.
pub(super) enum Incoming {
    /// The outcome of the last CONNECT, SUBSCRIBE or PUBLISH.
    Acknowledgement(ReasonCode),
    Message(ReceivedMessage),
}

/// A connection that bypasses the ACL, because the API has authorized its caller. It disconnects when dropped.
pub(super) struct Subscriber {
    stream: UnixStream,
    client: Client,
    started: tokio::time::Instant,
    input: Vec<u8>,
    output: Vec<u8>,
    /// The packets of the last read.
    incoming: VecDeque<Result<Incoming, Problem>>,
}

impl Subscriber {
    /// Connects and subscribes, with the topics of `namespace`. Returns once the subscription is in force on all nodes.
    pub(super) async fn open(
        context: &Context,
        namespace: &Namespace,
        filter: &str,
        qos: Qos,
        retain_handling: RetainHandling,
    ) -> Result<Self, Problem> {
        let mut this = Self::connect(context, namespace).await?;
        let request = FilterRequest {
            filter,
            qos,
            no_local: true,
            retain_as_published: false,
            retain_handling,
        };
        let properties = SubscribeProperties {
            subscription_id: Some(SUBSCRIPTION_ID),
            user_properties: UserProperties::new(&[("subscribe-wait", "cluster")]),
        };
        let now = this.now();
        let sent = this
            .client
            .subscribe(&[request], properties, now, &mut this.output);
        sent.map_err(|error| Problem::bad_request(error.to_string()))?;
        let code = this.acknowledgement().await?;
        if code.is_error() {
            let message = format!("the subscription to `{filter}` is refused: {code:?}");
            return Err(Problem::bad_request(message));
        }
        Ok(this)
    }

    /// Queues a message, which [`Self::next`] sends. Messages that were read before it are skipped.
    pub(super) fn publish(&mut self, publish: &Publish<'_>) -> Result<(), Problem> {
        self.incoming.retain(Result::is_err);
        let sent = self.client.publish(publish, self.now(), &mut self.output);
        sent.map(drop)
            .map_err(|error| Problem::bad_request(error.to_string()))
    }

    /// Waits for the next packet. Fails when the connection ends.
    pub(super) async fn next(&mut self) -> Result<Incoming, Problem> {
        loop {
            if let Some(incoming) = self.incoming.pop_front() {
                return incoming;
            }
            // `mqtt.server_keepalive` can require pings.
            self.client
                .handle_timeout(self.now(), &mut self.output)
                .map_err(lost)?;
            while !self.output.is_empty() {
                let length = self.stream.write(&self.output).await.map_err(lost)?;
                self.output.drain(..length);
            }
            let due = self.client.next_timeout();
            let idle = due.map_or(Duration::MAX, |due| due.since(self.now()));
            if let Ok(length) = timeout(idle, self.stream.read(&mut self.input)).await {
                self.decode(length.map_err(lost)?)?;
            }
        }
    }

    async fn connect(context: &Context, namespace: &Namespace) -> Result<Self, Problem> {
        let id = format!("skein-api-{}", hex::encode(random::<6>()?));
        let username = format!("api:{}", context.caller.name);
        let mut this = Self {
            stream: local_client::connect_superuser(&context.broker, &username, namespace).await?,
            client: Client::new(Settings::default()),
            started: tokio::time::Instant::now(),
            input: vec![0; CHUNK_BYTES],
            output: Vec::new(),
            incoming: VecDeque::new(),
        };
        let connect = Connect::new(Version::V5, &id);
        this.client
            .connect(&connect, Instant::ZERO, &mut this.output)
            .map_err(lost)?;
        let code = this.acknowledgement().await?;
        if code == ReasonCode::UnsupportedProtocolVersion {
            let message = "the API needs a listener that has 5.0 in `mqtt_versions`";
            return Err(Problem::unavailable(message));
        }
        if code.is_error() {
            let message = format!("the listener refused the API's MQTT connection: {code:?}");
            return Err(Problem::unavailable(message));
        }
        Ok(this)
    }

    async fn acknowledgement(&mut self) -> Result<ReasonCode, Problem> {
        loop {
            if let Incoming::Acknowledgement(code) = self.next().await? {
                return Ok(code);
            }
        }
    }

    fn decode(&mut self, length: usize) -> Result<(), Problem> {
        if length == 0 {
            return Err(lost("closed by the listener"));
        }
        let (bytes, now) = (&self.input[..length], self.now());
        let queue = |event: Event<'_>| self.incoming.extend(incoming(&event));
        self.client
            .handle_input(bytes, now, &mut self.output, queue)
            .map_err(lost)
    }

    fn now(&self) -> Instant {
        Instant::ZERO + self.started.elapsed()
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        // If this fails, the closed socket ends the session.
        _ = self
            .client
            .disconnect(&Disconnect::default(), &mut self.output);
        _ = self.stream.try_write(&self.output);
    }
}

/// Refuses an invalid filter, and one that could take messages away from other subscribers.
pub(super) fn check_filter(field: &str, filter: &str) -> Result<(), Problem> {
    match FilterTarget::parse(filter) {
        Ok(FilterTarget::Plain(_)) if !filter.starts_with("$stream/") => Ok(()),
        Ok(_) => Err(Problem::bad_request(format!(
            "`{field}` can't be a shared or exclusive subscription, a queue or a stream"
        ))),
        Err(error) => Err(Problem::bad_request(format!("`{field}`: {error}"))),
    }
}

/// Parses a duration, which must have a unit.
pub(super) fn parse_duration(field: &str, text: &str) -> Result<Interval, Problem> {
    text.parse()
        .map_err(|why| Problem::bad_request(format!("`{field}`: {why}")))
}

fn lost(cause: impl Display) -> Problem {
    Problem::unavailable(format!("the API's MQTT connection has ended: {cause}"))
}

fn incoming(event: &Event<'_>) -> Option<Result<Incoming, Problem>> {
    let code = match event {
        Event::Connected(connack) | Event::Refused(connack) => connack.reason,
        Event::Subscribed(suback) => suback.codes.iter().next()?,
        Event::Published(_, code) | Event::Received(_, code) => *code,
        Event::Delivered(delivery) => {
            let mut ids = delivery.publish.properties.subscription_ids.iter();
            let is_own = ids.any(|id| id == SUBSCRIPTION_ID);
            return is_own.then(|| Ok(Incoming::Message(delivery.into())));
        }
        // The caller's topics are all that the listener can find malformed.
        Event::Disconnected(it) if it.reason == ReasonCode::MalformedPacket => {
            let message = "the listener refused the topic, which may have a control character or a noncharacter";
            return Some(Err(Problem::bad_request(message)));
        }
        Event::Disconnected(it) => return Some(Err(lost(format!("{:?}", it.reason)))),
        Event::Abandoned(_)
        | Event::Auth(_)
        | Event::Pong
        | Event::Released(_)
        | Event::Stray(..)
        | Event::Unsubscribed(_) => return None,
    };
    Some(Ok(Incoming::Acknowledgement(code)))
}

impl From<&Delivery<'_>> for ReceivedMessage {
    fn from(Delivery { topic, publish }: &Delivery<'_>) -> Self {
        Self::new(topic.as_str(), publish)
    }
}

impl ReceivedMessage {
    pub(super) fn new(topic: &str, publish: &Publish<'_>) -> Self {
        let (payload, payload_encoding) = match str::from_utf8(publish.payload) {
            Ok(text) => (text.to_owned(), Encoding::Plain),
            Err(_) => (STANDARD.encode(publish.payload), Encoding::Base64),
        };
        let properties = &publish.properties;
        let pairs = properties.user_properties.iter();
        Self {
            topic: topic.to_owned(),
            payload,
            payload_encoding,
            qos: publish.qos.bits(),
            retain: publish.retain,
            content_type: properties.content_type.map(str::to_owned),
            user_properties: pairs
                .map(|(name, value)| [name.into(), value.into()])
                .collect(),
            correlation_data: properties.correlation_data.map(<[u8]>::to_vec),
        }
    }
}
