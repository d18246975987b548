//! The parameters of the Kafka action, and the record that they give for an output.

use serde::{Deserialize, Serialize};
use shard_rules::{Output, Value};
use utoipa::ToSchema;

use super::check_topic;
use crate::contract::Settings;
use crate::json_template::quoted;
use crate::setting::{ByteCount, Templated};
use crate::skeleton::{Datum, json_of};

/// The records to produce.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct KafkaParameters {
    /// Kafka topic.
    pub(super) topic: Templated,
    #[serde(default)]
    message: Message,
    /// A placeholder for a map whose members become headers, such as `${pub_props}`.
    pub(super) kafka_headers: Option<Templated>,
    /// Further headers.
    #[serde(default)]
    kafka_ext_headers: Vec<Header>,
    #[serde(default)]
    kafka_header_value_encode_mode: HeaderEncoding,
    #[serde(default)]
    pub(super) partition_strategy: Partitioning,
    #[serde(default)]
    pub(super) required_acks: Acks,
    #[serde(default)]
    pub(super) compression: Compression,
    /// Maximum size of a batch of records, and of one record. Keep it below the topic's limit.
    #[serde(default = "default_batch_bytes")]
    pub(super) max_batch_bytes: ByteCount,
}

/// The parts of a record.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct Message {
    /// Record key. If it is missing or empty, the record has none.
    key: Templated,
    /// Record value. If it is missing or null, the record is a tombstone.
    value: Templated,
    /// Record time in Unix milliseconds. If it is none, the time when the rule ran.
    timestamp: Templated,
}

/// A record header.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Header {
    /// Header name.
    kafka_ext_header_key: Templated,
    /// Header value. If it is missing, the header is left out.
    kafka_ext_header_value: Templated,
}

/// Write the strings in headers unchanged (`none`), or as JSON strings (`json`).
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum HeaderEncoding {
    #[default]
    None,
    Json,
}

/// Choose the partition by the key's murmur2 hash, which keeps the order per key, or at random.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Partitioning {
    #[default]
    KeyDispatch,
    Random,
}

/// Which replicas confirm a record. Only `all_isr` is idempotent and survives a leader's failure.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Acks {
    #[default]
    AllIsr,
    LeaderOnly,
    None,
}

/// Compression codec.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Compression {
    #[default]
    #[serde(rename = "no_compression")]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Default for Message {
    fn default() -> Self {
        Self {
            key: Templated::literal("${.clientid}"),
            value: Templated::literal("${.}"),
            timestamp: Templated::literal("${.timestamp}"),
        }
    }
}

pub(super) const fn default_batch_bytes() -> ByteCount {
    ByteCount(896 << 10)
}

impl Settings for KafkaParameters {
    const IGNORED: &'static [&'static str] = &[
        "buffer",
        "max_inflight",
        "max_linger_bytes",
        "max_linger_time",
        "partition_count_refresh_interval",
        "query_mode",
        "sync_query_timeout",
    ];
    const EXAMPLE: &'static str = r#"{"topic": "messages"}"#;
}

/// A rendered record.
#[derive(Debug)]
pub(crate) struct Record {
    pub(super) topic: String,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) timestamp: i64,
    pub(super) headers: Vec<(String, Vec<u8>)>,
}

impl KafkaParameters {
    pub(super) fn record(&self, output: &Output<'_>, created_ms: u64) -> Result<Record, String> {
        let bytes = |it: &Templated| Datum::of(it.template(), output).map(Datum::into_bytes);
        let topic = Datum::of(self.topic.template(), output)?.into_text()?;
        let topic = topic.unwrap_or_default();
        check_topic(&topic)?;
        let timestamp = bytes(&self.message.timestamp)?.unwrap_or_default();
        let timestamp = str::from_utf8(&timestamp)
            .ok()
            .and_then(|it| it.parse().ok());
        let timestamp = timestamp.filter(|&millis| millis > 0);
        Ok(Record {
            topic,
            key: bytes(&self.message.key)?.filter(|key| !key.is_empty()),
            value: bytes(&self.message.value)?,
            timestamp: timestamp.unwrap_or_else(|| created_ms.cast_signed()),
            headers: self.headers(output)?,
        })
    }

    fn headers<'a>(&'a self, output: &Output<'a>) -> Result<Vec<(String, Vec<u8>)>, String> {
        let value = |templated: &'a Templated| {
            // Rendering bounds the size of the value.
            let template = templated.template();
            let value = template.render(output).and_then(|_| template.value(output));
            value.map_err(|error| error.to_string())
        };
        let text =
            |bytes: &[u8]| String::from_utf8(bytes.to_vec()).or(Err("a header is not UTF-8 text"));
        let mut headers = Vec::new();
        let mut add = |key: &[u8], value: Value<'_>| {
            let bytes = match (value, self.kafka_header_value_encode_mode) {
                (Value::Undefined, _) => return Ok(()),
                (Value::String(bytes), HeaderEncoding::None) => bytes.to_vec(),
                (Value::String(bytes), _) => quoted(&text(bytes)?).into_bytes(),
                _ => json_of(&value).to_string().into_bytes(),
            };
            headers.push((text(key)?, bytes));
            Ok::<_, String>(())
        };
        if let Some(Value::Map(members)) = self.kafka_headers.as_ref().map(value).transpose()? {
            for &(key, member) in members {
                match (key, member) {
                    (b"User-Property", Value::Map(pairs)) => {
                        for &(key, member) in pairs {
                            add(key, member)?;
                        }
                    }
                    (b"User-Property-Pairs", _) => {}
                    _ => add(key, member)?,
                }
            }
        }
        for header in &self.kafka_ext_headers {
            let key = header.kafka_ext_header_key.bytes(output)?;
            add(&key, value(&header.kafka_ext_header_value)?)?;
        }
        Ok(headers)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::with_output;
    use crate::setting::parse;

    fn record(
        parameters: &serde_json::Value,
        fields: &serde_json::Value,
    ) -> Result<Record, String> {
        let parameters: KafkaParameters = parse(parameters).unwrap();
        with_output(fields, |output| parameters.record(output, 7))
    }

    #[test]
    fn the_default_record_has_the_client_id_the_output_and_its_time() {
        let full = record(
            &json!({"topic": "t"}),
            &json!({"clientid": "c", "timestamp": 5}),
        );
        let full = full.unwrap();
        assert_eq!((full.key.unwrap(), full.timestamp), (b"c".to_vec(), 5));
        assert_eq!(full.value.unwrap(), br#"{"clientid":"c","timestamp":5}"#);
        let bare = record(&json!({"topic": "t"}), &json!({"timestamp": "soon"})).unwrap();
        assert_eq!((bare.key, bare.timestamp), (None, 7));
    }

    #[test]
    fn headers_come_from_a_map_and_from_the_list() {
        let header =
            |key, value| json!({"kafka_ext_header_key": key, "kafka_ext_header_value": value});
        let list = [header("id", "${n}"), header("absent", "${x}")];
        let mut parameters =
            json!({"topic": "t", "kafka_headers": "${p}", "kafka_ext_headers": list});
        let fields = json!({"n": 1, "p": {"User-Property": {"a": "b"}, "m": [1]}});
        for (mode, string) in [("none", "b"), ("json", "\"b\"")] {
            parameters["kafka_header_value_encode_mode"] = json!(mode);
            let expected = [("a", string), ("m", "[1]"), ("id", "1")];
            let expected = expected.map(|(key, value)| (key.to_owned(), value.into()));
            assert_eq!(record(&parameters, &fields).unwrap().headers, expected);
        }
    }

    #[test]
    fn a_topic_from_a_message_must_be_a_valid_name() {
        for topic in [
            json!(null),
            json!(".."),
            json!("a/b"),
            json!("a\0"),
            json!("a".repeat(250)),
        ] {
            assert!(record(&json!({"topic": "${t}"}), &json!({"t": topic})).is_err());
        }
    }
}
