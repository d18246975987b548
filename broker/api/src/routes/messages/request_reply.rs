//! `/request`: publishes a message and waits for the reply.

pub(crate) mod followed;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex, Weak};

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use broker_config::value::Interval;
use broker_control::{HttpConnection, locked};
use broker_integration::Integration;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_engine::Receipt;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;
use wire_message::{Qos, Serial, TopicRef};
use wire_mqtt::{Publish, PublishProperties, ReasonCode, RetainHandling};

use self::followed::FollowedCommand;
use super::publish::{Encoding, TopicLimits};
use super::subscriber::{Incoming, ReceivedMessage, Subscriber, check_filter, parse_duration};
use crate::auth::{Namespace, Scope, WatchSlots, random};
use crate::request::{AuditNames, Audited, Body, ErrorCode, Problem, Subjects};
use crate::routes::clients::subscriptions::parse_qos;
use crate::routes::context::Context;
use crate::routes::local_client::device_mount;

/// Maximum number of waiting requests, which leaves half of the HTTP server's connections to others. Further ones get 429.
const WAITING_MAX: usize = 64;
static WAITING: LazyLock<WatchSlots> = LazyLock::new(WatchSlots::default);

/// The locks of [`ReplyMatcher::lock`]: at most one for each waiting request.
static LOCKS: Mutex<BTreeMap<String, Weak<AsyncMutex<()>>>> = Mutex::new(BTreeMap::new());

/// The longest timeout. A request with a longer one is refused.
const TIMEOUT_MAX: Interval = Interval::seconds(300);

/// A message that expects a reply
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RequestMessage {
    topic: String,
    payload: String,
    /// Encoding of `payload`
    #[serde(default)]
    payload_encoding: Encoding,
    /// Quality of service; default: 1
    #[schema(minimum = 0, maximum = 2)]
    qos: Option<u8>,
    /// How long to wait, at most `5m`; default: `10s`. The message expires then, unless it was already sent
    timeout: Option<String>,
    /// The topic of the reply, required for MQTT 3 devices; default: `<topic>/reply/<random>`
    response_topic: Option<String>,
    /// A top-level field of the JSON payload, whose value the reply must repeat
    correlation_field: Option<String>,
    /// `false`: respond at once with an ID for `GET /request/{id}`. Default: `true`, unless `expiry` is set
    wait: Option<bool>,
    /// How long the command may stay queued, at most `30d`; default with `wait: false`: `1d`
    expiry: Option<String>,
    /// With `wait: false`, the device whose copy is followed; default: the only persistent subscriber, preferring those without a wildcard
    clientid: Option<String>,
}

impl Audited for RequestMessage {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.topic);
    }
}

/// The reply to a request
#[derive(Serialize, ToSchema)]
pub(crate) struct ReplyMessage {
    #[serde(flatten)]
    message: ReceivedMessage,
    /// Milliseconds from publishing the request to receiving the reply
    elapsed_ms: u64,
}

declare!(send_request: access = Administrator, scope = Publish, cluster = Local, audited = Commands, admits_tenants = true);
/// Publish a message and wait for the reply; only for administrators
///
/// A key with scopes needs `connections` as well as `publish`. The ACL does not apply. Without a reply, the error is
/// `NO_SUBSCRIBERS` or `REPLY_TIMEOUT`. With `expiry` or `wait: false`, the response is 202 with an ID to follow the command.
#[utoipa::path(post, path = "/request", tag = "Publish", request_body = RequestMessage, responses((status = 202, description = "The command is queued or sent", body = FollowedCommand), (status = 200, body = ReplyMessage)))]
pub(crate) async fn send_request(
    context: Context,
    namespace: Namespace,
    Extension(integration): Extension<Integration>,
    subjects: Option<Extension<Subjects>>,
    connection: Option<Extension<HttpConnection>>,
    body: Result<Body<RequestMessage>, Problem>,
) -> Result<Response, Problem> {
    check_scope(&context)?;
    let Body(request) = body?;
    TopicLimits::new(&context.broker).check(&request.topic)?;
    if request.wait == Some(false) || request.expiry.is_some() {
        // A request that another node has forwarded is recorded there.
        let subjects = subjects.map_or_default(|it| it.0);
        let command = followed::send(&context, &namespace, &subjects, request).await?;
        return Ok((StatusCode::ACCEPTED, Json(command)).into_response());
    }
    if request.clientid.is_some() {
        let message = "`clientid` needs `expiry` or `wait: false`";
        return Err(Problem::bad_request(message));
    }
    let reply = send_and_wait(context, namespace, integration, connection, request).await?;
    Ok(reply.into_response())
}

/// Any topic can be named as the response topic, so a request is also a read.
fn check_scope(context: &Context) -> Result<(), Problem> {
    if context.caller.scopes.contains(Scope::Connections) {
        return Ok(());
    }
    let message = "reading a reply also needs the scope `connections`";
    Err(Problem::new(ErrorCode::ApiKeyNotAllow, message))
}

async fn send_and_wait(
    context: Context,
    namespace: Namespace,
    integration: Integration,
    connection: Option<Extension<HttpConnection>>,
    request: RequestMessage,
) -> Result<Json<ReplyMessage>, Problem> {
    let topic = parse_topic("topic", &request.topic)?;
    let timeout = parse_timeout(request.timeout.as_deref().unwrap_or("10s"))?;
    let payload = request.payload_encoding.decode(request.payload.clone())?;
    let (_, matcher) = ReplyMatcher::new(&request, &payload)?;
    let mut publish = Publish {
        qos: parse_qos(request.qos.unwrap_or(1))?,
        properties: matcher.properties(device_mount(
            &context.broker,
            &namespace,
            &request.topic,
        ))?,
        ..Publish::new(topic, &payload)
    };
    let _permit = WAITING.take_share(&context.caller, WAITING_MAX).ok_or_else(|| {
        let message = format!("{WAITING_MAX} requests are already waiting for their replies, or a quarter of that for one tenant");
        Problem::new(ErrorCode::TooManyRequests, message)
    })?;
    let _protection = connection.map(|it| it.protect());

    let (deadline, lock) = (Instant::now() + timeout.0, matcher.lock(&namespace));
    let _guard = timeout_at(deadline, lock.lock()).await.map_err(|_| {
        let message = "the request was not sent: another one is waiting on the same response topic";
        Problem::new(ErrorCode::TooManyRequests, message)
    })?;
    let opening = Subscriber::open(
        &context,
        &namespace,
        &matcher.topic,
        Qos::AtLeastOnce,
        RetainHandling::Never,
    );
    let mut subscriber = timeout_at(deadline, opening).await.map_err(|_| {
        Problem::unavailable(
            "the request was not sent: subscribing to the response topic timed out",
        )
    })??;

    let bytes = request.topic.len() + payload.len();
    namespace.charge(&context.broker, 1, bytes).await?;
    // The key may be revoked during either wait.
    context.auth.reauthorize(&context.caller)?;
    let sent = Instant::now();
    publish.properties.expiry_interval_s = Some(expiry_s(deadline - sent));
    subscriber.publish(&publish)?;
    let has_rule = has_rule(&integration, &namespace.topic(&request.topic));
    let reply = receive_reply(subscriber, &matcher, topic, has_rule);
    let message = timeout_at(deadline, reply).await.map_err(|_| {
        let message = format!("no reply on `{}` within {timeout}; the command has expired, unless it was already sent. Set `expiry` for a device that sleeps", matcher.topic);
        Problem::new(ErrorCode::ReplyTimeout, message)
    })??;
    context.auth.reauthorize(&context.caller)?;
    let elapsed_ms = sent.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
    Ok(Json(ReplyMessage {
        message,
        elapsed_ms,
    }))
}

/// Recognizes the reply to one request.
#[derive(Deserialize, Serialize)]
struct ReplyMatcher {
    topic: String,
    correlation_data: String,
    /// The name and value of the correlation field.
    field: Option<(String, Value)>,
}

impl ReplyMatcher {
    /// Also returns the random number that the correlation data is made from.
    fn new(request: &RequestMessage, payload: &[u8]) -> Result<(Serial, Self), Problem> {
        let serial = Serial::new(u64::from_be_bytes(random()?));
        let correlation_data = Receipt::correlation_data(serial);
        // A device that is confined to its own subtree may publish below the request's topic.
        let default = || format!("{}/reply/{correlation_data}", request.topic);
        let topic = request.response_topic.clone().unwrap_or_else(default);
        check_filter("response_topic", &topic)?;
        let field =
            request
                .correlation_field
                .clone()
                .map(|name| match json_field(payload, &name) {
                    Some(value) => Ok((name, value)),
                    None => Err(Problem::bad_request(format!(
                        "the payload is not a JSON object with the field `{name}`"
                    ))),
                });
        let matcher = Self {
            topic,
            correlation_data,
            field: field.transpose()?,
        };
        Ok((serial, matcher))
    }

    /// The properties that tell an MQTT 5 device how to reply. Its `mount` point is added to the topic of its reply.
    fn properties(&self, mount: &str) -> Result<PublishProperties<'_>, Problem> {
        let topic = self.topic.strip_prefix(mount).unwrap_or(&self.topic);
        Ok(PublishProperties {
            response_topic: Some(parse_topic("response_topic", topic)?),
            correlation_data: Some(self.correlation_data.as_bytes()),
            ..PublishProperties::default()
        })
    }

    /// The lock that serializes this node's requests whose replies could not be told apart.
    fn lock(&self, namespace: &Namespace) -> Arc<AsyncMutex<()>> {
        let mut locks = locked(&LOCKS);
        locks.retain(|_, lock| lock.strong_count() > 0);
        let key = serde_json::json!([namespace.topic(&self.topic), self.field]).to_string();
        let entry = locks.entry(key).or_default();
        let lock = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&lock);
        lock
    }

    /// Correlation data is optional, because MQTT 3 has none.
    fn matches(&self, message: &ReceivedMessage) -> bool {
        let data = message.correlation_data.as_deref();
        data.is_none_or(|data| data == self.correlation_data.as_bytes())
            && self.field.as_ref().is_none_or(|(name, value)| {
                json_field(message.payload.as_bytes(), name).as_ref() == Some(value)
            })
    }
}

/// Waits for the reply to the request on `topic`. Fails early if the acknowledgement shows that none can come.
async fn receive_reply(
    mut subscriber: Subscriber,
    matcher: &ReplyMatcher,
    topic: TopicRef<'_>,
    has_rule: bool,
) -> Result<ReceivedMessage, Problem> {
    loop {
        match subscriber.next().await? {
            Incoming::Message(message) if matcher.matches(&message) => return Ok(message),
            Incoming::Acknowledgement(ReasonCode::NoMatchingSubscribers) if !has_rule => {
                let message = format!("no client is subscribed to `{}`", topic.as_str());
                return Err(Problem::new(ErrorCode::NoSubscribers, message));
            }
            Incoming::Acknowledgement(code) if code.is_error() => {
                let message = format!("the broker refused to publish the request: {code:?}");
                return Err(Problem::unavailable(message));
            }
            Incoming::Acknowledgement(_) | Incoming::Message(_) => {}
        }
    }
}

/// Whether a rule selects the topic. It may forward the request, for example over a bridge.
fn has_rule(integration: &Integration, topic: &str) -> bool {
    let Ok(topic) = TopicRef::new(topic) else {
        return false;
    };
    let catalog = integration.catalog();
    let mut rules = catalog.rules.values();
    rules.any(|rule| rule.definition.enable && rule.rule.inputs().matches(topic))
}

fn parse_topic<'a>(field: &str, text: &'a str) -> Result<TopicRef<'a>, Problem> {
    TopicRef::new(text).map_err(|error| Problem::bad_request(format!("`{field}`: {error}")))
}

fn parse_timeout(text: &str) -> Result<Interval, Problem> {
    let timeout = parse_duration("timeout", text)?;
    if timeout.0.is_zero() || timeout > TIMEOUT_MAX {
        let message =
            format!("`timeout` must be positive and at most {TIMEOUT_MAX}; `expiry` can be longer");
        return Err(Problem::bad_request(message));
    }
    Ok(timeout)
}

/// The message expiry interval that discards a command which is still queued at its timeout. One in flight does not expire.
fn expiry_s(remaining: Duration) -> u32 {
    let seconds = remaining.as_millis().div_ceil(1000).max(1);
    seconds.try_into().unwrap_or(u32::MAX)
}

fn json_field(payload: &[u8], name: &str) -> Option<Value> {
    let mut object: Value = serde_json::from_slice(payload).ok()?;
    object.get_mut(name).map(Value::take)
}
