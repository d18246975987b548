//! `opentelemetry`: export of metrics, logs and traces.

use crate::field::section;
use crate::value::{Interval, List, LogLevel, Pairs};

section! {
    /// Export over OTLP/HTTP with JSON encoding.
    pub struct OpentelemetryConfig {
        /// Base URL of the collector, for OTLP over HTTP in JSON. `/v1/metrics` and `/v1/logs` are appended.
        endpoint: String = "http://127.0.0.1:4318",
        /// HTTP request headers, such as `{authorization = "Bearer abc"}`.
        headers: Pairs = "",
        /// CA bundle (PEM) used to verify the collector. Empty: the system's CAs.
        cacertfile: String = "",
        /// Metric export.
        metrics: OpentelemetryMetricsConfig,
        /// Log records.
        logs: OpentelemetryLogsConfig,
        /// Topic filters for distributed tracing; at most four. A matching message with the user property `traceparent` gets one span for
        /// its arrival and one per delivery. Tracing inspects the packets of all clients, which costs CPU time.
        trace_topics: List<String> = "",
    }
}

section! {
    /// Metric export.
    pub struct OpentelemetryMetricsConfig {
        /// Export metrics.
        enable: bool = "false",
        /// Export interval.
        interval: Interval = "10s"; in "1s..1h",
    }
}

section! {
    /// Log records for the collector.
    pub struct OpentelemetryLogsConfig {
        /// Export log records, in addition to writing them locally.
        enable: bool = "false",
        /// Minimum level of exported log records. `log.level` applies first.
        level: LogLevel = "info",
    }
}
