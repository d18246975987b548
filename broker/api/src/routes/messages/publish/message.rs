//! A message in a request body, and its validation.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::PublishRequest;
use shard_engine::limits::DELAY_S_MAX;
use utoipa::ToSchema;
use wire_message::{Serial, TopicRef, check_text};
use wire_mqtt::{PayloadFormat, PublishProperties, UserProperties};

use crate::request::lenient::{nullable, scalar, text};
use crate::request::{AuditNames, Audited, Problem, time};
use crate::routes::clients::subscriptions::parse_qos;

/// The topic limits of MQTT clients, which also apply to the API.
#[derive(Clone, Copy)]
pub(crate) struct TopicLimits {
    levels_max: usize,
    bytes_max: usize,
    allows_delay: bool,
    allows_system: bool,
}

impl TopicLimits {
    pub(crate) fn new(broker: &BrokerHandle) -> Self {
        let config = broker.latest_config();
        Self {
            levels_max: config.mqtt.max_topic_levels.into(),
            bytes_max: config.mqtt.max_topic_length.into(),
            allows_delay: false,
            allows_system: false,
        }
    }

    /// These limits, but allowing `$SYS/`, whose events may wait in a session's queue.
    pub(crate) const fn for_queue(self) -> Self {
        Self {
            allows_system: true,
            ..self
        }
    }

    /// These limits, but allowing `$delayed/<seconds>/<topic>` unless delayed messages are disabled.
    pub(super) fn with_delay(self, broker: &BrokerHandle) -> Self {
        Self {
            allows_delay: broker.latest_config().delayed.enable,
            ..self
        }
    }

    pub(crate) fn check(self, topic: &str) -> Result<(), Problem> {
        let refused = |why| Err(Problem::bad_request(format!("`topic`: {why}")));
        let target = match topic.strip_prefix("$delayed/").map(without_delay) {
            None => topic,
            Some(_) if !self.allows_delay => {
                return refused(
                    "only `/publish` takes delayed messages, and only with `delayed.enable`",
                );
            }
            Some(None) => {
                return refused("expected `$delayed/<seconds>/<topic>`, with at most 497 days");
            }
            Some(Some(target)) => target,
        };
        if target.starts_with("$SYS/") && !self.allows_system {
            return refused("topics below `$SYS/` are reserved for the broker");
        }
        if topic.len() > self.bytes_max || topic.split('/').count() > self.levels_max {
            return refused("it exceeds `mqtt.max_topic_length` or `mqtt.max_topic_levels`");
        }
        Ok(())
    }
}

/// Refuses text that does not fit into an MQTT string.
pub(crate) fn check_length(field: &str, text: &str) -> Result<(), Problem> {
    if u16::try_from(text.len()).is_ok() {
        return Ok(());
    }
    Err(Problem::bad_request(format!(
        "`{field}`: a string is longer than 65535 bytes"
    )))
}

/// The topic in `<seconds>/<topic>`, if the seconds are a valid delay or Unix time.
fn without_delay(text: &str) -> Option<&str> {
    let (seconds, topic) = text.split_once('/')?;
    let seconds: u64 = seconds.parse().ok()?;
    let delay_s = seconds.min(seconds.abs_diff(time::now().0 / 1000));
    (delay_s <= DELAY_S_MAX && !topic.is_empty()).then_some(topic)
}

/// A message to publish
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Message {
    pub(crate) topic: String,
    #[serde(deserialize_with = "text")]
    payload: String,
    /// Encoding of `payload`
    #[serde(default, deserialize_with = "nullable")]
    payload_encoding: Encoding,
    /// Quality of service
    #[serde(default, deserialize_with = "scalar")]
    #[schema(minimum = 0, maximum = 2)]
    qos: u8,
    #[serde(default, deserialize_with = "scalar")]
    retain: bool,
    #[serde(default, deserialize_with = "nullable")]
    properties: Properties,
    /// Ignored, as in EMQX 5: the message is the broker's own
    #[serde(rename = "clientid")]
    _client: Option<String>,
}

impl Audited for Message {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.topic);
    }
}

/// The encoding of a payload
#[derive(Clone, Copy, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Encoding {
    #[default]
    Plain,
    Base64,
}

impl Encoding {
    pub(crate) fn decode(self, payload: String) -> Result<Vec<u8>, Problem> {
        match self {
            Self::Plain => Ok(payload.into_bytes()),
            Self::Base64 => STANDARD
                .decode(&payload)
                .map_err(|error| Problem::bad_request(format!("`payload`: {error}"))),
        }
    }
}

/// MQTT 5.0 properties
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Properties {
    /// 1: the payload is UTF-8 text
    #[schema(minimum = 0, maximum = 1)]
    #[serde(default, deserialize_with = "scalar")]
    payload_format_indicator: Option<u8>,
    /// Message expiry interval in seconds
    #[serde(default, deserialize_with = "scalar")]
    message_expiry_interval: Option<u32>,
    response_topic: Option<String>,
    correlation_data: Option<String>,
    /// Encoding of `correlation_data`
    #[serde(default, deserialize_with = "nullable")]
    correlation_data_encoding: Encoding,
    content_type: Option<String>,
    #[serde(rename = "user_properties")]
    user: Option<UserPropertyList>,
}

/// User properties: an object, or a list, which keeps their order and may repeat a name
#[derive(Deserialize, ToSchema)]
#[serde(
    untagged,
    expecting = "expected an object of strings, or a list of `key` and `value`"
)]
enum UserPropertyList {
    ByName(BTreeMap<String, String>),
    Ordered(Vec<UserPropertyPair>),
}

/// A user property
#[derive(Deserialize, ToSchema)]
struct UserPropertyPair {
    key: String,
    value: String,
}

/// Validates all messages. An error names the index of the first that is invalid.
pub(crate) fn publish_requests(
    messages: Vec<Message>,
    limits: TopicLimits,
) -> Result<Vec<PublishRequest>, Problem> {
    let requests = messages.into_iter().enumerate().map(|(index, message)| {
        publish_request(message, limits).map_err(|problem| Problem {
            message: format!("message {index}: {}", problem.message),
            ..problem
        })
    });
    requests.collect()
}

/// Validates a message and converts it for the engine.
pub(crate) fn publish_request(
    message: Message,
    limits: TopicLimits,
) -> Result<PublishRequest, Problem> {
    let topic = TopicRef::from_bytes_lenient(message.topic.as_bytes()).map(TopicRef::to_owned);
    let topic = topic.map_err(|error| Problem::bad_request(format!("`topic`: {error}")))?;
    limits.check(&message.topic)?;
    let payload = message.payload_encoding.decode(message.payload)?;
    Ok(PublishRequest {
        topic,
        payload: payload.into(),
        properties: message.properties.encode()?,
        qos: parse_qos(message.qos)?,
        retain: message.retain,
        expiry_s: message.properties.message_expiry_interval,
        // Each `RandomState` has other keys.
        serial: Serial::new(RandomState::new().hash_one(())),
    })
}

impl Properties {
    fn encode(&self) -> Result<Box<[u8]>, Problem> {
        let pairs: Vec<(&str, &str)> = match &self.user {
            None => Vec::new(),
            Some(UserPropertyList::ByName(all)) => {
                all.iter().map(|(key, value)| (&**key, &**value)).collect()
            }
            Some(UserPropertyList::Ordered(all)) => {
                all.iter().map(|it| (&*it.key, &*it.value)).collect()
            }
        };
        let texts = pairs.iter().flat_map(|(name, value)| [*name, *value]);
        for text in texts.chain(self.content_type.as_deref()) {
            check_length("properties", text)?;
            check_text(text.as_bytes())
                .map_err(|error| Problem::bad_request(format!("`properties`: {error}")))?;
        }
        let decode = |text| self.correlation_data_encoding.decode(text);
        let data = self.correlation_data.clone().map(decode).transpose();
        let data = data.map_err(|_| Problem::bad_request("`correlation_data` is not Base64"))?;
        let data = data.as_deref();
        if data.is_some_and(|data| data.len() > usize::from(u16::MAX)) {
            return Err(Problem::bad_request("`correlation_data` is too long"));
        }
        let response_topic = self.response_topic.as_deref().map(TopicRef::new);
        let response_topic = response_topic.transpose();
        let properties = PublishProperties {
            payload_format: match self.payload_format_indicator {
                None => None,
                Some(0) => Some(PayloadFormat::Bytes),
                Some(1) => Some(PayloadFormat::Text),
                Some(_) => {
                    let why = "`payload_format_indicator` is neither 0 nor 1";
                    return Err(Problem::bad_request(why));
                }
            },
            response_topic: response_topic
                .map_err(|error| Problem::bad_request(format!("`response_topic`: {error}")))?,
            correlation_data: data,
            content_type: self.content_type.as_deref(),
            user_properties: UserProperties::new(&pairs),
            ..PublishProperties::default()
        };
        Ok(properties.forward(&mut Vec::new()).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<PublishRequest, String> {
        let message = serde_json::from_str(json).map_err(|error| error.to_string())?;
        let limits = TopicLimits {
            levels_max: 3,
            bytes_max: 10,
            allows_system: false,
            allows_delay: false,
        };
        publish_request(message, limits).map_err(|problem| problem.message)
    }

    #[test]
    fn minimal_and_complete_messages_are_accepted() {
        let least = read(r#"{"topic": "a/b", "payload": "x"}"#).expect("valid");
        assert_eq!((&*least.payload, &*least.properties), (&b"x"[..], &[][..]));
        let most = read(
            r#"{"topic": "a/b", "payload": "AP8=", "payload_encoding": "base64", "qos": 2, "retain": true,
                "properties": {"payload_format_indicator": 0, "message_expiry_interval": 9, "response_topic": "r",
                "correlation_data": "c", "content_type": "t", "user_properties": {"k": "v"}}}"#,
        );
        let most = most.expect("valid");
        assert_eq!((&*most.payload, most.expiry_s), (&[0, 255][..], Some(9)));
        let encoded = b"\x01\0\x08\0\x01r\x09\0\x01c\x03\0\x01t\x26\0\x01k\0\x01v";
        assert_eq!(&*most.properties, encoded);
    }

    #[test]
    fn invalid_messages_are_rejected() {
        for (json, word) in [
            (r#"{"topic": "a/+", "payload": ""}"#, "topic"),
            (r#"{"topic": "", "payload": ""}"#, "topic"),
            (r#"{"topic": "$delayed/5/a", "payload": ""}"#, "delayed"),
            (r#"{"topic": "$SYS/a", "payload": ""}"#, "broker"),
            (r#"{"topic": "a/b/c/d", "payload": ""}"#, "levels"),
            (
                r#"{"topic": "12345678901", "payload": ""}"#,
                "max_topic_length",
            ),
            (r#"{"topic": "a"}"#, "payload"),
            (r#"{"topic": "a", "payload": "", "qos": 3}"#, "qos"),
            (r#"{"topic": "a", "payload": "", "qoss": 1}"#, "qoss"),
            (
                r#"{"topic": "a", "payload": "?", "payload_encoding": "base64"}"#,
                "payload",
            ),
            (
                r##"{"topic": "a", "payload": "", "properties": {"response_topic": "#"}}"##,
                "response",
            ),
            (
                r#"{"topic": "a", "payload": "", "properties": {"content_type": "\u0000"}}"#,
                "prop",
            ),
        ] {
            let why = read(json).expect_err(json);
            assert!(why.contains(word), "{json}: {why}");
        }
    }
}
