//! `OpenTelemetry` export over OTLP/HTTP with JSON encoding.

mod metrics;
mod records;
mod response;
mod spans;
mod tap;

use broker_net::Trust;
use broker_net::http::agent;
use core::time::Duration;
use std::io;
use std::sync::Arc;
use std::time::SystemTime;

use broker_control::{BrokerHandle, TraceEvents};
use serde_json::{Value, json};
use shard_engine::{TraceEvent, TraceTarget};
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};
use ureq::Agent;
use wire_message::TopicFilter;

use self::response::ExportError;
use self::spans::Spans;
pub use self::tap::{LogTap, LogTapGuard, StartError};
use crate::health::Health;

/// Request timeout.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum log records or spans per request.
const BATCH_MAX: usize = 512;

/// Maximum time spent collecting a batch.
const BATCH_TIMEOUT: Duration = Duration::from_secs(1);

/// Time between two attempts to watch the traced topics.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The OTLP resource that identifies this node.
#[derive(Clone, Debug)]
pub struct Resource {
    /// The node's name.
    pub node: String,
    /// The version of the broker.
    pub version: &'static str,
}

/// A client for an OTLP collector.
#[derive(Clone, Debug)]
pub struct Collector {
    agent: Agent,
    endpoint: String,
    headers: Vec<(String, String)>,
    resource: Value,
}

impl Collector {
    /// Creates a client for `endpoint`, which is verified with `trust`.
    #[must_use]
    pub fn new(
        endpoint: &str,
        headers: impl IntoIterator<Item = (String, String)>,
        trust: &Trust,
        resource: &Resource,
    ) -> Self {
        let attributes = [
            ("service.name", "skein"),
            ("service.instance.id", resource.node.as_str()),
            ("service.version", resource.version),
        ];
        Self {
            agent: agent(trust, 1),
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            headers: headers.into_iter().collect(),
            resource: json!({ "attributes": attributes.map(|(key, text)| attribute(key, &text.into())) }),
        }
    }

    /// Spawns a tokio task that exports all metrics periodically.
    #[must_use]
    pub fn export_metrics(self, broker: BrokerHandle, every: Duration) -> AbortHandle {
        let task = tokio::spawn(async move {
            let mut health = Health::new(self.endpoint.clone());
            let mut ticker = interval(every);
            ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticker.tick().await;
                let families = broker.metrics().await;
                let span = (broker.node().started, SystemTime::now());
                let body = metrics::request(&families, &self.resource, span);
                // The next request has the totals too.
                _ = self.export("/v1/metrics", &body, &mut health).await;
            }
        });
        task.abort_handle()
    }

    /// Spawns a tokio task that exports spans for messages on `topics` that carry a trace context.
    /// This enables packet tracing, which adds work to every publish.
    #[must_use]
    pub fn export_spans(self, broker: BrokerHandle, topics: TopicFilter) -> AbortHandle {
        let task = tokio::spawn(async move {
            let mut health = Health::new(self.endpoint.clone());
            let mut spans = Spans::default();
            loop {
                if let Some(mut events) = broker.trace(TraceTarget::Topic(topics.clone())).await {
                    while let Some(event) = events.recv().await {
                        let batch = collect_batch(&mut spans, &event, &mut events).await;
                        if !batch.is_empty() {
                            let body = spans::request(&batch, &self.resource);
                            // `health` has logged the failure.
                            _ = self.export("/v1/traces", &body, &mut health).await;
                        }
                    }
                }
                // The limit of concurrent traces may have been reached.
                sleep(RETRY_INTERVAL).await;
            }
        });
        task.abort_handle()
    }

    /// Sends one request, and repeats it as long as OTLP asks for that. Only the attempts block a thread.
    async fn export(
        &self,
        path: &'static str,
        body: &Value,
        health: &mut Health,
    ) -> Result<(), ExportError> {
        let (body, mut retries) = (Arc::<str>::from(body.to_string()), 0);
        loop {
            let (collector, body) = (self.clone(), Arc::clone(&body));
            let attempt = spawn_blocking(move || collector.post(path, &body)).await;
            // This fails only when the process ends.
            let result = attempt.map_err(|error| ureq::Error::Io(io::Error::other(error)))?;
            health.record(&result);
            let Some(delay) = result.as_ref().err().and_then(|it| it.retry_delay(retries)) else {
                return result;
            };
            drop(result);
            sleep(delay).await;
            retries += 1;
        }
    }

    /// Sends one request and blocks until the response.
    fn post(&self, path: &str, body: &str) -> Result<(), ExportError> {
        let mut post = self.agent.post(format!("{}{path}", self.endpoint));
        post = post.header("content-type", "application/json");
        for (name, value) in &self.headers {
            post = post.header(name.as_str(), value.as_str());
        }
        let post = post.config().timeout_global(Some(TIMEOUT)).build();
        response::check(post.send(body)?, SystemTime::now())
    }
}

/// Collects spans until the batch is full or times out.
async fn collect_batch(
    spans: &mut Spans,
    first: &TraceEvent,
    events: &mut TraceEvents,
) -> Vec<Value> {
    let until = Instant::now() + BATCH_TIMEOUT;
    let mut batch = Vec::from_iter(spans.span_for(first));
    while batch.len() < BATCH_MAX
        && let Ok(Some(event)) = timeout_at(until, events.recv()).await
    {
        batch.extend(spans.span_for(&event));
    }
    batch
}

/// Encodes an OTLP key-value pair.
fn attribute(key: &str, value: &Value) -> Value {
    let kind = match value {
        Value::Bool(_) => "boolValue",
        Value::Number(number) if number.is_f64() => "doubleValue",
        // OTLP JSON encodes 64-bit integers as strings.
        Value::Number(number) => {
            return json!({ "key": key, "value": { "intValue": number.to_string() } });
        }
        Value::Array(_) | Value::Null | Value::Object(_) | Value::String(_) => "stringValue",
    };
    json!({ "key": key, "value": { kind: value } })
}

/// Encodes an OTLP timestamp in Unix nanoseconds.
fn nanoseconds(time: SystemTime) -> String {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_nanos().to_string()
}
