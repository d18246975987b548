//! The Redis source: a consumer group of a stream.

use core::convert::Infallible;
use core::time::Duration;

use async_trait::async_trait;
use broker_net::redis::{Link, message};
use redis::{Cmd, Value, cmd};
use serde::{Deserialize, Serialize};
use serde_json::Map;
use tokio::time::{Instant, timeout};
use utoipa::ToSchema;

use super::{Links, Redis};
use crate::contract::{Inlet, Settings, Source};
use crate::skeleton::column_of;
use crate::{Error, SourceMessage};

/// Entries per read.
const ENTRIES_MAX: usize = 256;

/// How long a read waits for entries, in milliseconds.
const BLOCK_MS: u32 = 2000;

/// After this time without a reply, the source starts again.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);

/// After this time, entries that another node has read and not acknowledged are taken over.
const CLAIM_AFTER_MS: u64 = 60_000;

/// The name of all nodes in the group. Entries are taken over by age, not by consumer.
const CONSUMER: &str = "skein";

/// The stream to read.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RedisSource {
    /// Key of the stream. It is created if it does not exist.
    stream: String,
    /// Consumer group. Default: `skein-` and the name of the source.
    group_id: Option<String>,
    #[serde(default)]
    offset_reset_policy: Start,
    /// The field that is the payload. An entry without it gives all its fields as JSON.
    #[serde(default = "default_payload_field")]
    payload_field: String,
}

/// Where a new consumer group starts.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Start {
    #[default]
    Latest,
    Earliest,
}

fn default_payload_field() -> String {
    "payload".to_owned()
}

impl Settings for RedisSource {
    const EXAMPLE: &'static str = r#"{"stream": "commands"}"#;
}

#[async_trait]
impl Source for RedisSource {
    type Connector = Redis;
    type Parameters = Self;

    fn new(parameters: Self, _: &Redis) -> Result<Self, Error> {
        if parameters.stream.is_empty() {
            return Err(Error::new("stream", "must not be empty"));
        }
        Ok(parameters)
    }

    async fn run(&self, redis: &Redis, _: &Links, inlet: &dyn Inlet) -> Result<Infallible, String> {
        // A blocking read needs a connection of its own.
        let link = timeout(REPLY_TIMEOUT, redis.dialer.open()).await;
        let link = link.map_err(|_| "timed out while connecting")??;
        let group = self.group_id.clone();
        let group = group.unwrap_or_else(|| format!("skein-{}", inlet.name()));
        let reader = Reader {
            source: self,
            link,
            group,
            inlet,
        };
        reader.create_group().await?;
        inlet.ready();
        // What the previous run left unacknowledged comes first.
        let mut age_ms = 0;
        loop {
            reader.claim(age_ms).await?;
            age_ms = CLAIM_AFTER_MS;
            let next_claim = Instant::now() + Duration::from_millis(CLAIM_AFTER_MS);
            while Instant::now() < next_claim {
                reader.read().await?;
            }
        }
    }
}

struct Reader<'a> {
    source: &'a RedisSource,
    link: Link,
    group: String,
    inlet: &'a dyn Inlet,
}

impl Reader<'_> {
    async fn query(&self, command: &Cmd) -> Result<Value, String> {
        self.link.check_master()?;
        let reply = timeout(REPLY_TIMEOUT, self.link.query::<Value>(command)).await;
        let reply = reply.map_err(|_| "timed out while waiting for a reply")?;
        reply
            .and_then(Value::extract_error)
            .map_err(|it| message(&it))
    }

    async fn create_group(&self) -> Result<(), String> {
        let start = match self.source.offset_reset_policy {
            Start::Latest => "$",
            Start::Earliest => "0",
        };
        let mut create = cmd("XGROUP");
        create.arg(&[
            "CREATE",
            &self.source.stream,
            &self.group,
            start,
            "MKSTREAM",
        ]);
        match self.query(&create).await {
            Err(error) if !error.starts_with("BUSYGROUP") => Err(error),
            _ => Ok(()),
        }
    }

    async fn claim(&self, age_ms: u64) -> Result<(), String> {
        let mut cursor = b"0-0".to_vec();
        loop {
            let mut claim = cmd("XAUTOCLAIM");
            claim
                .arg(&self.source.stream)
                .arg(&self.group)
                .arg(CONSUMER);
            claim.arg(age_ms).arg(&cursor).arg("COUNT").arg(ENTRIES_MAX);
            let reply = self.query(&claim).await?;
            let [Value::BulkString(next), entries, ..] = items(&reply) else {
                return Err("unexpected reply to XAUTOCLAIM".to_owned());
            };
            self.deliver(items(entries)).await?;
            if next == b"0-0" {
                return Ok(());
            }
            cursor.clone_from(next);
        }
    }

    async fn read(&self) -> Result<(), String> {
        let mut read = cmd("XREADGROUP");
        read.arg("GROUP").arg(&self.group).arg(CONSUMER);
        read.arg("COUNT")
            .arg(ENTRIES_MAX)
            .arg("BLOCK")
            .arg(BLOCK_MS);
        read.arg("STREAMS").arg(&self.source.stream).arg(">");
        let reply = self.query(&read).await?;
        match items(&reply).first().map(items) {
            Some([_stream, entries]) => self.deliver(items(entries)).await,
            _ => Ok(()),
        }
    }

    async fn deliver(&self, entries: &[Value]) -> Result<(), String> {
        let (mut messages, mut acknowledge) = (Vec::new(), cmd("XACK"));
        acknowledge.arg(&self.source.stream).arg(&self.group);
        for entry in entries {
            if let [Value::BulkString(id), Value::Array(fields)] = items(entry) {
                messages.push(self.source.message(id, fields));
                acknowledge.arg(id);
            }
        }
        if !messages.is_empty() {
            self.inlet.deliver(messages).await?;
            self.query(&acknowledge).await?;
        }
        Ok(())
    }
}

impl RedisSource {
    fn message(&self, id: &[u8], pairs: &[Value]) -> SourceMessage {
        let text = |bytes: &[u8]| match str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) => column_of(bytes).to_string(),
        };
        let (mut fields, mut payload) = (Map::new(), None);
        for pair in pairs.chunks(2) {
            if let [Value::BulkString(name), Value::BulkString(value)] = pair {
                if name == self.payload_field.as_bytes() {
                    payload = Some(value.clone());
                }
                fields.insert(text(name), column_of(value));
            }
        }
        let fields = serde_json::Value::Object(fields);
        let payload = payload.unwrap_or_else(|| fields.to_string().into_bytes());
        let columns = [
            ("fields", fields),
            ("entry_id", text(id).into()),
            ("stream", self.stream.clone().into()),
        ];
        SourceMessage {
            payload: payload.into(),
            properties: bytes::Bytes::new(),
            columns: columns
                .map(|(key, it)| (key.to_owned(), it))
                .into_iter()
                .collect(),
        }
    }
}

fn items(value: &Value) -> &[Value] {
    value.as_sequence().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_payload_is_its_field_unchanged_or_all_fields() {
        let source: RedisSource = serde_json::from_str(RedisSource::EXAMPLE).unwrap();
        let pairs = [&b"to"[..], b"a", b"payload", b"\xff"].map(|it| Value::BulkString(it.into()));
        let message = source.message(b"1-0", &pairs);
        assert_eq!(message.payload, &b"\xff"[..]);
        assert_eq!(
            message.columns["fields"],
            json!({"to": "a", "payload": {"base64": "/w=="}})
        );
        assert_eq!(source.message(b"1-0", &pairs[..2]).payload, r#"{"to":"a"}"#);
    }
}
