//! `opentelemetry`: figures and log records for a collector.

use crate::field::section;
use crate::value::{Interval, List, LogLevel, Pairs};

section! {
    /// What a collector is told by OTLP over HTTP, in JSON.
    pub struct OpentelemetryConfig {
        /// Where it is reached. `/v1/metrics` and `/v1/logs` are put behind.
        endpoint: String = "http://127.0.0.1:4318" => AtReload,
        /// What is sent with it: `{authorization = "Bearer abc"}`.
        headers: Pairs = "" => AtReload,
        /// Certificates (PEM) of those who may certify the collector. Empty: those that the machine trusts.
        cacertfile: String = "" => AtReload,
        /// Figures.
        metrics: OpentelemetryMetricsConfig,
        /// Log records.
        logs: OpentelemetryLogsConfig,
        /// Topic filters, four at the most. If a message of theirs has the user property `traceparent`, the collector is told when it
        /// came and when it was sent to each subscriber. While there are any, the packets of all clients are looked at, which takes more
        /// processor time.
        trace_topics: List<String> = "" => AtReload,
    }
}

section! {
    /// Figures for the collector.
    pub struct OpentelemetryMetricsConfig {
        /// Whether they are sent.
        enable: bool = "false" => AtReload,
        /// Time from one sending to the next.
        interval: Interval = "10s" => AtReload; in "1s..1h",
    }
}

section! {
    /// Log records for the collector.
    pub struct OpentelemetryLogsConfig {
        /// Whether they are sent, beside being written.
        enable: bool = "false",
        /// The least important records that are sent, of those that `log.level` lets through.
        level: LogLevel = "info",
    }
}
