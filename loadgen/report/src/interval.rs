//! One row of a stage's time series.

use serde::{Deserialize, Serialize};

/// Results of one sampling interval, usually a second.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Interval {
    /// Its start, seconds after the start of the run.
    pub at_s: f64,
    /// Its length in seconds.
    pub seconds: f64,
    /// Clients connected at its end.
    #[serde(default)]
    pub connected: u64,
    /// Connections that were accepted in it.
    #[serde(default)]
    pub connects: u64,
    /// Messages that were due in it.
    #[serde(default)]
    pub scheduled: u64,
    /// Messages sent in it.
    #[serde(default)]
    pub sent: u64,
    /// Messages that the broker acknowledged in it.
    #[serde(default)]
    pub acknowledged: u64,
    /// Messages that arrived at subscribers in it.
    #[serde(default)]
    pub delivered: u64,
    /// Median latency from intended send time to delivery, or connect latency if nothing was
    /// delivered; `None` without either.
    #[serde(default)]
    pub p50_ns: Option<u64>,
    /// The 99th percentile of that latency.
    #[serde(default)]
    pub p99_ns: Option<u64>,
    /// The 99.9th percentile of that latency.
    #[serde(default)]
    pub p999_ns: Option<u64>,
    /// The maximum of that latency.
    #[serde(default)]
    pub max_ns: Option<u64>,
    /// The 99th percentile of the generator's send lag; `None` without scheduled sends.
    #[serde(default)]
    pub lag_p99_ns: Option<u64>,
    /// CPU seconds that the broker took in it; `None` if it was not monitored.
    #[serde(default)]
    pub broker_cpu_s: Option<f64>,
    /// The broker's resident memory at its end; `None` if it was not monitored.
    #[serde(default)]
    pub broker_resident_bytes: Option<u64>,
}
