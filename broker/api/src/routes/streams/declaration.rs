//! A stream or a queue in requests and responses.

use core::time::Duration;

use broker_config::key_expression;
use broker_config::value::{ByteCount, Interval};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use shard_engine::{QueueDefinition, StreamDefinition, StreamStats};
use utoipa::ToSchema;

use crate::request::{AuditNames, Audited, time};

const INFINITY: &str = "infinity";

/// A stream or a queue
#[derive(Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Stream {
    /// Letters, digits, `_`, `-` and `.`. Required and immutable
    pub(super) name: Option<String>,
    /// The topics to store, including any mount point. Required and immutable
    topic_filter: Option<String>,
    /// A duration such as `7d` (the default), milliseconds, or `infinity`
    data_retention_period: Option<Value>,
    limits: Option<StreamLimits>,
    /// Keep only the last message of each key. Immutable
    is_lastvalue: Option<bool>,
    /// `message.from` (the default), `message.topic`, `nth(N, tokens(message.topic, '/'))` or
    /// `message.headers.properties.User-Property.NAME`. Immutable
    key_expression: Option<String>,
    /// Queues only: failed deliveries after which a message is a dead letter; 20 by default
    #[serde(skip_serializing_if = "Option::is_none")]
    max_deliveries: Option<u32>,
    /// Queues only: where dead letters are published. Empty: they are kept in its dead-letter queue
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter_topic: Option<String>,
    /// Queues only: a message waits until the earlier ones with its key are settled
    #[serde(skip_serializing_if = "Option::is_none")]
    is_ordered: Option<bool>,
    /// Queues only: how long a consumer may leave its oldest delivery unacknowledged; `30s` by default
    #[serde(skip_serializing_if = "Option::is_none")]
    ack_timeout: Option<String>,
    /// Queues only: unacknowledged deliveries per consumer, from 1 to 256; 32 by default
    #[serde(skip_serializing_if = "Option::is_none")]
    prefetch: Option<u16>,
    /// Queues only: the first delay before a failed message is delivered again; `1s` by default
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_delay: Option<String>,
    /// Queues only: the delay doubles up to this; `1m` by default
    #[serde(skip_serializing_if = "Option::is_none")]
    max_retry_delay: Option<String>,
    /// Queues only: `refuse_publisher` (the default) or `drop_oldest` (the default with `is_lastvalue`)
    #[serde(skip_serializing_if = "Option::is_none")]
    overflow: Option<String>,
    /// Queues only: older dead letters are deleted; `14d` by default
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter_ttl: Option<String>,
    /// Queues only: beyond this size, the oldest dead letters are deleted; `256MB` by default
    #[serde(skip_serializing_if = "Option::is_none")]
    max_dead_letter_bytes: Option<Value>,
    /// Queues only: `random` and `least_inflight` are accepted, and mean `round_robin`
    #[serde(skip_serializing_if = "Option::is_none")]
    dispatch_strategy: Option<String>,
    /// Null while its leader does not answer. Ignored in requests
    stats: Option<StreamState>,
}

/// Totals beyond which the oldest messages are deleted, or a queue refuses publishers
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct StreamLimits {
    /// A number, or `infinity` (the default)
    max_shard_message_count: Option<Value>,
    /// A size such as `10GB`, or `infinity` (the default)
    max_shard_message_bytes: Option<Value>,
}

/// The state of a stream or queue in the whole cluster
#[derive(Deserialize, Serialize, ToSchema)]
pub(crate) struct StreamState {
    /// Stored messages: the depth
    messages: u64,
    bytes: u64,
    /// No stored message has a lower offset
    first_offset: u64,
    next_offset: u64,
    /// Null without messages
    oldest_age_ms: Option<u64>,
    /// Connected readers or consumers
    readers: u64,
    /// Backlog of the slowest reader, also an offline one, or messages that wait for a consumer
    lag: u64,
    /// Messages that consumers have not acknowledged yet
    unsettled: u64,
    redeliveries: u64,
    /// Messages that have ever reached the delivery limit
    dead_letters: u64,
    /// Messages in the dead-letter queue now. Null for a stream, or while that is unknown
    stored_dead_letters: Option<u64>,
    /// Messages deleted by retention, and those at quality of service 0 that an overloaded store did not take
    dropped: u64,
}

impl Audited for Stream {
    fn audit(&self, names: &mut AuditNames) {
        if let Some(name) = &self.name {
            names.add(name);
        }
    }
}

impl Stream {
    pub(super) fn new(stream: &StreamDefinition, stats: Option<StreamStats>) -> Self {
        let queue = stream.queue.as_ref();
        let limit =
            |is_finite: bool, value: Value| Some(if is_finite { value } else { INFINITY.into() });
        let (age, bytes, count) = (stream.age_max, stream.bytes_max, stream.messages_max);
        let dead_letters = queue.map(|it| {
            it.dead_letter_topic
                .as_ref()
                .map_or("", |topic| topic.as_str())
        });
        Self {
            name: Some(stream.name.to_string()),
            topic_filter: Some(stream.filter.as_str().to_owned()),
            data_retention_period: limit(age < Duration::MAX, Interval(age).to_string().into()),
            limits: Some(StreamLimits {
                max_shard_message_count: limit(count < u64::MAX, count.into()),
                max_shard_message_bytes: limit(
                    bytes < u64::MAX,
                    ByteCount(bytes).to_string().into(),
                ),
            }),
            is_lastvalue: Some(stream.is_last_value),
            key_expression: Some(key_expression(&stream.key)),
            max_deliveries: queue.map(|it| it.deliveries_max),
            dead_letter_topic: dead_letters.map(str::to_owned),
            is_ordered: queue.map(|it| it.is_ordered),
            dispatch_strategy: queue.map(|_| "round_robin".to_owned()),
            stats: stats.map(StreamState::from),
            ..queue.map_or_default(Self::of_delivery)
        }
    }

    /// The settings with which a queue delivers and retries.
    fn of_delivery(queue: &QueueDefinition) -> Self {
        let interval = |time: Duration| {
            Some(if time < Duration::MAX {
                Interval(time).to_string()
            } else {
                INFINITY.into()
            })
        };
        let overflow = if queue.refuses_publishers {
            "refuse_publisher"
        } else {
            "drop_oldest"
        };
        Self {
            ack_timeout: interval(queue.ack_timeout),
            prefetch: Some(queue.prefetch),
            retry_delay: interval(queue.retry_delay),
            max_retry_delay: interval(queue.retry_delay_max),
            overflow: Some(overflow.into()),
            dead_letter_ttl: interval(queue.dead_letter_age_max),
            max_dead_letter_bytes: Some(match queue.dead_letter_bytes_max {
                u64::MAX => INFINITY.into(),
                bytes => ByteCount(bytes).to_string().into(),
            }),
            ..Self::default()
        }
    }

    pub(super) fn with_dead_letters(mut self, letters: Option<StreamStats>) -> Self {
        if let Some(stats) = &mut self.stats {
            stats.stored_dead_letters = letters.map(|it| it.messages);
        }
        self
    }

    /// The configuration `document` with these settings written over it.
    pub(super) fn merge_into(mut self, mut document: Value) -> Value {
        if let Some(period) = self.data_retention_period.as_mut().filter(|it| it.is_u64()) {
            *period = format!("{period}ms").into();
        }
        (self.name, self.stats) = (None, None);
        merge(&mut document, json!(self));
        document
    }
}

impl From<StreamStats> for StreamState {
    fn from(stats: StreamStats) -> Self {
        let age = time::now().0.saturating_sub(stats.oldest.0);
        Self {
            messages: stats.messages,
            bytes: stats.bytes,
            first_offset: stats.first,
            next_offset: stats.next,
            oldest_age_ms: (stats.messages > 0).then_some(age),
            readers: stats.readers,
            lag: stats.lag,
            unsettled: stats.unsettled,
            redeliveries: stats.redeliveries,
            dead_letters: stats.dead_letters,
            stored_dead_letters: None,
            dropped: stats.dropped,
        }
    }
}

/// Merges objects at any depth, and skips fields that are null.
fn merge(target: &mut Value, source: Value) {
    let Value::Object(fields) = source else {
        *target = source;
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    for (name, value) in fields.into_iter().filter(|(_, it)| !it.is_null()) {
        merge(&mut target[name], value);
    }
}
