//! A collector of `OpenTelemetry`, told by OTLP over HTTP. What is said is JSON, which every collector reads.

mod figures;
mod records;
mod response;
mod spans;
mod tap;

use core::time::Duration;
use std::time::SystemTime;

use broker_backends::{Trust, agent};
use broker_control::{BrokerHandle, TraceEvents};
use serde_json::{Value, json};
use shard_engine::{TraceEvent, TraceTarget};
use tokio::task::AbortHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};
use ureq::Agent;
use wire_message::TopicFilter;

use self::response::ExportError;
use self::spans::Spans;
pub use self::tap::{LogTap, LogTapGuard, StartError};
use crate::reach::Reach;

/// Time for an answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Records or spans of one request.
const REQUEST_MAX: usize = 512;

/// Time for which a request is filled.
const FILLING: Duration = Duration::from_secs(1);

/// Time between two attempts to watch the traced topics.
const AGAIN: Duration = Duration::from_secs(5);

/// Who speaks.
#[derive(Clone, Debug)]
pub struct Resource {
    /// The node's name.
    pub node: String,
    /// The version of the broker.
    pub version: &'static str,
}

/// Where a collector is, and what it needs to be told.
#[derive(Clone, Debug)]
pub struct Collector {
    agent: Agent,
    endpoint: String,
    headers: Vec<(String, String)>,
    resource: Value,
}

impl Collector {
    /// The collector at `endpoint`, whose certificate `trust` certifies.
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

    /// Tells it all figures from now on, on the current tokio runtime, until the task is aborted.
    #[must_use]
    pub fn tell_figures(self, broker: BrokerHandle, every: Duration) -> AbortHandle {
        let task = tokio::spawn(async move {
            let mut reach = Reach::new(self.endpoint.clone());
            let mut beat = interval(every);
            beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                beat.tick().await;
                let families = broker.metrics().await;
                let span = (broker.node().started, SystemTime::now());
                let said = figures::request(&families, &self.resource, span);
                self.tell("/v1/metrics", said, &mut reach).await;
            }
        });
        task.abort_handle()
    }

    /// Tells it, on the current tokio runtime, how messages of these topics pass through the broker, if their publishers
    /// take part in a trace. Whatever is published is looked at more closely then.
    #[must_use]
    pub fn tell_spans(self, broker: BrokerHandle, topics: TopicFilter) -> AbortHandle {
        let task = tokio::spawn(async move {
            let mut reach = Reach::new(self.endpoint.clone());
            let mut spans = Spans::default();
            loop {
                if let Some(mut events) = broker.trace(TraceTarget::Topic(topics.clone())).await {
                    while let Some(sight) = events.recv().await {
                        let seen = fill(&mut spans, &sight, &mut events).await;
                        if !seen.is_empty() {
                            let said = spans::request(&seen, &self.resource);
                            self.tell("/v1/traces", said, &mut reach).await;
                        }
                    }
                }
                // Others watch as much as can be watched.
                sleep(AGAIN).await;
            }
        });
        task.abort_handle()
    }

    /// Sends one request from a thread that may wait, then pauses if the collector asks for that.
    async fn tell(&self, path: &'static str, said: Value, reach: &mut Reach) {
        let collector = self.clone();
        let post = move || collector.post(path, &said);
        // Fails only when the process ends.
        if let Ok(told) = tokio::task::spawn_blocking(post).await {
            reach.note(&told);
            if let Some(pause) = told.err().and_then(|error| error.retry_after()) {
                sleep(pause).await;
            }
        }
    }

    /// Sends one request, and waits for the answer.
    fn post(&self, path: &str, said: &Value) -> Result<(), ExportError> {
        let mut post = self.agent.post(format!("{}{path}", self.endpoint));
        post = post.header("content-type", "application/json");
        for (name, value) in &self.headers {
            post = post.header(name.as_str(), value.as_str());
        }
        let post = post.config().timeout_global(Some(TIMEOUT)).build();
        response::check(post.send(said.to_string())?, SystemTime::now())
    }
}

/// Spans for a request, until it is full or time is up.
async fn fill(spans: &mut Spans, first: &TraceEvent, events: &mut TraceEvents) -> Vec<Value> {
    let until = Instant::now() + FILLING;
    let mut seen = Vec::from_iter(spans.see(first));
    while seen.len() < REQUEST_MAX
        && let Ok(Some(sight)) = timeout_at(until, events.recv()).await
    {
        seen.extend(spans.see(&sight));
    }
    seen
}

/// A name and a value as OTLP has them.
fn attribute(key: &str, value: &Value) -> Value {
    let kind = match value {
        Value::Bool(_) => "boolValue",
        Value::Number(number) if number.is_f64() => "doubleValue",
        // Whole numbers are texts there, because not every reader has 64 bits for them.
        Value::Number(number) => {
            return json!({ "key": key, "value": { "intValue": number.to_string() } });
        }
        Value::Array(_) | Value::Null | Value::Object(_) | Value::String(_) => "stringValue",
    };
    json!({ "key": key, "value": { kind: value } })
}

/// Nanoseconds since 1970, as OTLP has them.
fn nanoseconds(time: SystemTime) -> String {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_nanos().to_string()
}
