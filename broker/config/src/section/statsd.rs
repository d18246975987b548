//! `statsd`: metric export over UDP.

use crate::field::section;
use crate::value::{Interval, Pairs, StatsdFormat};

section! {
    /// Settings of the `StatsD` exporter.
    pub struct StatsdConfig {
        /// Export metrics to a `StatsD` server over UDP.
        enable: bool = "false",
        /// Host name or address of the server, with its port.
        server: String = "127.0.0.1:8125",
        /// Export interval.
        interval: Interval = "10s"; in "1s..1h",
        /// How labels such as `shard` are encoded: as tags (`datadog`), or as parts of the metric name (`plain`).
        form: StatsdFormat = "datadog",
        /// Prefix of all metric names.
        prefix: String = "",
        /// Tags added to all metrics with `form = datadog`, such as `{env = production}`.
        tags: Pairs = "",
    }
}
