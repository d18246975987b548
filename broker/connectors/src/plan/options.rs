//! The keys that all kinds share, such as `enable` and `resource_opts`.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::fallback::FallbackSettings;
use crate::Error;
use crate::contract::{Batching, Settings};
use crate::limits::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, INFLIGHT_MAX};
use crate::setting::{ByteCount, Interval};

/// EMQX's keys of `resource_opts` that are accepted and have no effect.
pub(super) const IGNORED: [&str; 10] = [
    "auto_restart_interval",
    "buffer_mode",
    "buffer_seg_bytes",
    "health_check_interval_jitter",
    "metrics_flush_interval",
    "query_mode",
    "resume_interval",
    "start_after_created",
    "start_timeout",
    "worker_pool_size",
];

/// The keys of every connector, action and source.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct General {
    /// Run it. Disabling keeps the settings and the buffers.
    pub(super) enable: bool,
    /// Free text.
    description: String,
    /// Labels for grouping.
    tags: Vec<String>,
}

impl General {
    pub(super) const KEYS: [&str; 3] = ["enable", "description", "tags"];
}

impl Default for General {
    fn default() -> Self {
        Self {
            enable: true,
            description: String::new(),
            tags: Vec::new(),
        }
    }
}

impl Settings for General {
    const EXAMPLE: &'static str = "{}";
}

/// Health check options.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct HealthOptions {
    /// Time between health checks. It also bounds the pause between retries.
    pub(crate) health_check_interval: Interval,
    /// Time limit for connecting and for a health check.
    pub(crate) health_check_timeout: Interval,
}

impl HealthOptions {
    pub(super) const KEYS: [&str; 2] = ["health_check_interval", "health_check_timeout"];

    pub(super) fn check(self) -> Result<Self, Error> {
        at_least_10ms("health_check_interval", self.health_check_interval)?;
        at_least_10ms("health_check_timeout", self.health_check_timeout)?;
        Ok(self)
    }
}

impl Default for HealthOptions {
    fn default() -> Self {
        Self {
            health_check_interval: Interval::seconds(15),
            health_check_timeout: Interval::seconds(60),
        }
    }
}

impl Settings for HealthOptions {
    const EXAMPLE: &'static str = "{}";
}

/// Buffering, batching and retry options.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DeliveryOptions {
    /// Maximum number of messages per request. The default depends on the type.
    batch_size: Option<usize>,
    /// Maximum bytes of rule output per request. The default depends on the type.
    batch_bytes: Option<ByteCount>,
    /// How long a message waits for its batch to fill. The default depends on the type.
    batch_time: Option<Interval>,
    /// Maximum number of concurrent requests. The default depends on the type.
    inflight_window: Option<usize>,
    /// `per_clientid` keeps each client's messages in order; `random` spreads them over requests.
    pub(crate) dispatch_strategy: Dispatch,
    /// Time limit for one request, after which it is retried.
    pub(crate) request_timeout: Interval,
    /// Age at which an unsent message is dropped, or `infinity`.
    pub(crate) request_ttl: Lifetime,
    /// Maximum size of the buffer on each node.
    pub(crate) max_buffer_bytes: ByteCount,
    /// When the buffer is full: `refuse` QoS 1 and 2 publishes, or accept them and `drop_new` output.
    pub(crate) buffer_full: BufferFull,
    /// How long a message is retried while later ones succeed, before it is rejected, or `infinity`.
    pub(crate) reject_after: Lifetime,
    /// Rejected messages in a row from which the action holds its backlog. With 0 it never does.
    pub(crate) hold_after_rejections: u32,
    /// Maximum size of the dead-letter queue on each node. Beyond it, the oldest messages are dropped.
    pub(crate) max_dead_letter_bytes: ByteCount,
    /// How long a message stays in the dead-letter queue, or `infinity`.
    pub(crate) dead_letter_ttl: Lifetime,
}

impl DeliveryOptions {
    /// The kind's `defaults` with what these options set.
    pub(super) fn batching(&self, defaults: Batching) -> Result<Batching, Error> {
        let within = |key: &str, value: usize, max: usize| {
            let error = || Error::new(key, format!("must be from 1 to {max}"));
            (1..=max)
                .contains(&value)
                .then_some(value)
                .ok_or_else(error)
        };
        at_least_10ms("request_timeout", self.request_timeout)?;
        for (key, lifetime) in [
            ("request_ttl", self.request_ttl),
            ("reject_after", self.reject_after),
            ("dead_letter_ttl", self.dead_letter_ttl),
        ] {
            lifetime
                .0
                .map_or(Ok(()), |it| at_least_10ms(key, Interval(it)))?;
        }
        for (key, bytes) in [
            ("max_buffer_bytes", self.max_buffer_bytes),
            ("max_dead_letter_bytes", self.max_dead_letter_bytes),
        ] {
            if bytes.0 < 1024 {
                return Err(Error::new(key, "must be at least 1KB"));
            }
        }
        let size = self.batch_size.unwrap_or(defaults.size);
        let bytes = self.batch_bytes.map_or(defaults.bytes, ByteCount::as_usize);
        let inflight = self.inflight_window.unwrap_or(defaults.inflight);
        // A batch must fill before the buffer does.
        let room = self.max_buffer_bytes.as_usize() / 2;
        Ok(Batching {
            size: within("batch_size", size, BATCH_ENTRIES_MAX)?.min(defaults.size_max),
            bytes: within("batch_bytes", bytes, BATCH_BYTES_MAX)?.min(room),
            time: self.batch_time.map_or(defaults.time, |time| time.0),
            inflight: within("inflight_window", inflight, INFLIGHT_MAX)?,
            size_max: defaults.size_max,
        })
    }
}

impl Default for DeliveryOptions {
    fn default() -> Self {
        Self {
            batch_size: None,
            batch_bytes: None,
            batch_time: None,
            inflight_window: None,
            dispatch_strategy: Dispatch::PerClientid,
            request_timeout: Interval::seconds(60),
            request_ttl: Lifetime(None),
            max_buffer_bytes: ByteCount(256 << 20),
            buffer_full: BufferFull::Refuse,
            reject_after: Lifetime(Some(Duration::from_secs(10))),
            hold_after_rejections: 5,
            max_dead_letter_bytes: ByteCount(256 << 20),
            dead_letter_ttl: Lifetime(Some(Duration::from_hours(14 * 24))),
        }
    }
}

impl Settings for DeliveryOptions {
    const EXAMPLE: &'static str = "{}";
}

/// The `fallback_actions` key of an action.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Fallbacks {
    /// What receives the messages that are rejected or expire: other actions, or a republish.
    pub(super) fallback_actions: Vec<FallbackSettings>,
}

impl Settings for Fallbacks {
    const EXAMPLE: &'static str = "{}";
}

/// How messages are distributed over concurrent requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Dispatch {
    PerClientid,
    Random,
}

/// What happens to new output when the buffer of an action is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BufferFull {
    /// Publishes of QoS 1 and 2 are refused; the output for QoS 0 is dropped.
    Refuse,
    /// The publish is accepted, and the output is dropped.
    DropNew,
}

/// A duration, or `infinity`.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "Value", into = "String")]
#[schema(value_type = String)]
pub(crate) struct Lifetime(pub(crate) Option<Duration>);

impl TryFrom<Value> for Lifetime {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        if value == "infinity" {
            return Ok(Self(None));
        }
        let interval = Interval::try_from(value).map_err(|it| format!("{it}, or `infinity`"))?;
        Ok(Self(Some(interval.0)))
    }
}

impl From<Lifetime> for String {
    fn from(lifetime: Lifetime) -> Self {
        let finite = |duration| String::from(Interval(duration));
        lifetime.0.map_or_else(|| "infinity".to_owned(), finite)
    }
}

fn at_least_10ms(key: &str, interval: Interval) -> Result<(), Error> {
    let is_valid = interval.0 >= Duration::from_millis(10);
    let error = || Error::new(key, "must be at least 10ms");
    is_valid.then_some(()).ok_or_else(error)
}
