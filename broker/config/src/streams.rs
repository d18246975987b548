//! Validating streams and queues, and converting them for the engine.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::limits::STREAMS_MAX;
use shard_engine::{MessageKey, QueueDefinition, StreamDefinition};
use wire_message::{TopicFilter, TopicName};

use crate::check::segment;
use crate::value::DeclaredOverflow;
use crate::{Config, DispatchConfig, StreamConfig};

/// Bytes of a name. Full: the configuration is refused.
const NAME_BYTES_MAX: usize = 128;

/// Prefixes that only a subscription or a PUBLISH packet has, never a routed topic.
const PREFIXES: [&str; 5] = ["$delayed/", "$exclusive/", "$queue/", "$share/", "$stream/"];

const USER_PROPERTY: &str = "message.headers.properties.User-Property.";

/// A field, and what is wrong with it.
type FieldError = (&'static str, &'static str);

/// The configuration key that declares a stream or a queue.
#[must_use]
pub fn stream_key(name: &str, is_queue: bool) -> String {
    let section = if is_queue { "mq" } else { "streams" };
    format!("{section}.declared.{}", segment(name))
}

/// Checks the name of a stream or a queue.
///
/// # Errors
///
/// If the name is invalid; the message states the rules.
pub fn check_stream_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    let starts_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if starts_well && name.len() <= NAME_BYTES_MAX && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "must have 1 to {NAME_BYTES_MAX} letters, digits, `_`, `-` and `.`, and begin with a letter or digit"
    ))
}

/// The `key_expression` that selects `key`.
#[must_use]
pub fn key_expression(key: &MessageKey) -> String {
    match key {
        MessageKey::ClientId => "message.from".to_owned(),
        MessageKey::Topic => "message.topic".to_owned(),
        MessageKey::TopicLevel(index) => format!("nth({}, tokens(message.topic, '/'))", index + 1),
        MessageKey::UserProperty(name) => format!("{USER_PROPERTY}{name}"),
    }
}

impl Config {
    /// The streams and queues of an accepted configuration, ordered by name.
    #[must_use]
    pub fn stream_definitions(&self) -> Arc<[StreamDefinition]> {
        let all = self
            .declarations()
            .filter_map(|(name, stream, dispatch)| define(name, stream, dispatch).ok());
        let mut all: Vec<_> = all.collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all.into()
    }

    /// Reports each mistake with its key.
    pub(crate) fn check_streams(&self, mut report: impl FnMut(&str, &str)) {
        for (name, stream, dispatch) in self.declarations() {
            let key = stream_key(name, dispatch.is_some());
            if let Err(problem) = check_stream_name(name) {
                report(&key, &problem);
            } else if !self.store.enabled {
                report(&key, "requires `store.enabled = true`");
            } else if dispatch.is_some() && self.streams.declared.0.contains_key(name) {
                report(&key, "has the name of a stream");
            } else if let Err((field, problem)) = define(name, stream, dispatch) {
                report(&format!("{key}.{field}"), problem);
            }
        }
        let (streams, queues) = (self.streams.declared.0.len(), self.mq.declared.0.len());
        for (key, count, max) in [
            (
                "streams.max_stream_count",
                streams,
                self.streams.max_stream_count,
            ),
            ("mq.max_queue_count", queues, self.mq.max_queue_count),
        ] {
            if count > usize::from(max) {
                report(key, &format!("is {max}, but {count} would be declared"));
            }
        }
        if streams + queues > STREAMS_MAX {
            report(
                "streams.declared",
                &format!("and `mq.declared` together have more than {STREAMS_MAX} entries"),
            );
        }
    }

    fn declarations(&self) -> impl Iterator<Item = (&str, &StreamConfig, Option<&DispatchConfig>)> {
        let (streams, queues) = (self.streams.declared.0.iter(), self.mq.declared.0.iter());
        let queues = queues.map(|(name, it)| (name.as_str(), &it.stream, Some(&it.dispatch)));
        streams
            .map(|(name, it)| (name.as_str(), it, None))
            .chain(queues)
    }
}

/// Validates a stream, or a queue if `dispatch` is given, and converts it for the engine.
fn define(
    name: &str,
    stream: &StreamConfig,
    dispatch: Option<&DispatchConfig>,
) -> Result<StreamDefinition, FieldError> {
    let filter = TopicFilter::try_from(stream.topic_filter.as_str());
    let filter = filter.map_err(|_| ("topic_filter", "is required and must be a topic filter"))?;
    if PREFIXES.iter().any(|it| filter.as_str().starts_with(it)) {
        return Err((
            "topic_filter",
            "must be a plain topic filter, without a prefix such as `$share/`",
        ));
    }
    let key = parse_key(&stream.key_expression).ok_or((
        "key_expression",
        "must be `message.from`, `message.topic`, `nth(N, tokens(message.topic, '/'))` or \
         `message.headers.properties.User-Property.NAME`",
    ))?;
    let (age, limits) = (stream.data_retention_period.finite(), &stream.limits);
    Ok(StreamDefinition {
        name: name.into(),
        queue: dispatch
            .map(|it| define_queue(it, &filter, stream.is_lastvalue))
            .transpose()?,
        filter,
        age_max: age.map_or(Duration::MAX, |age| age.0),
        bytes_max: limits
            .max_shard_message_bytes
            .finite()
            .map_or(u64::MAX, |bytes| bytes.0),
        messages_max: limits.max_shard_message_count.finite().unwrap_or(u64::MAX),
        key,
        is_last_value: stream.is_lastvalue,
    })
}

fn define_queue(
    dispatch: &DispatchConfig,
    filter: &TopicFilter,
    is_last_value: bool,
) -> Result<QueueDefinition, FieldError> {
    if !["random", "round_robin", "least_inflight"].contains(&dispatch.dispatch_strategy.as_str()) {
        return Err((
            "dispatch_strategy",
            "must be `random`, `round_robin` or `least_inflight`",
        ));
    }
    let topic = TopicName::try_from(dispatch.dead_letter_topic.as_str()).ok();
    let topic =
        topic.filter(|it| !it.as_ref().is_dollar() && !filter.as_ref().matches(it.as_ref()));
    if topic.is_none() && !dispatch.dead_letter_topic.is_empty() {
        return Err((
            "dead_letter_topic",
            "must be a topic name outside the queue's filter that does not begin with `$`",
        ));
    }
    if dispatch.retry_delay.0 > dispatch.max_retry_delay.0 {
        return Err(("retry_delay", "must not exceed `max_retry_delay`"));
    }
    // A full last-value queue must still take the updates of its keys.
    let overflow = dispatch.overflow.chosen();
    let refuses_publishers =
        overflow.map_or(!is_last_value, |it| it == DeclaredOverflow::RefusePublisher);
    Ok(QueueDefinition {
        deliveries_max: dispatch.max_deliveries,
        dead_letter_topic: topic,
        is_ordered: dispatch.is_ordered,
        ack_timeout: dispatch
            .ack_timeout
            .finite()
            .map_or(Duration::MAX, |it| it.0),
        prefetch: dispatch.prefetch,
        retry_delay: dispatch.retry_delay.0,
        retry_delay_max: dispatch.max_retry_delay.0,
        refuses_publishers,
        dead_letter_age_max: dispatch
            .dead_letter_ttl
            .finite()
            .map_or(Duration::MAX, |it| it.0),
        dead_letter_bytes_max: dispatch
            .max_dead_letter_bytes
            .finite()
            .map_or(u64::MAX, |it| it.0),
    })
}

fn parse_key(expression: &str) -> Option<MessageKey> {
    if let Some(name) = expression.strip_prefix(USER_PROPERTY) {
        return (!name.is_empty()).then(|| MessageKey::UserProperty(name.into()));
    }
    match expression.replace(' ', "").as_str() {
        "message.from" => Some(MessageKey::ClientId),
        "message.topic" => Some(MessageKey::Topic),
        call => {
            let level = call
                .strip_prefix("nth(")?
                .strip_suffix(",tokens(message.topic,'/'))")?;
            level
                .parse::<usize>()
                .ok()?
                .checked_sub(1)
                .map(MessageKey::TopicLevel)
        }
    }
}
