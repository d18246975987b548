//! `slow_subs`: slow subscriber tracking.

use shard_engine::{SlowKind, SlowSettings};

use crate::field::section;
use crate::value::{Interval, SlowTime};

section! {
    /// Records slow deliveries for `skein slow`.
    pub struct SlowSubsConfig {
        /// Record slow deliveries. `skein slow` lists them together with the subscribers that are slow right now.
        enable: bool = "false",
        /// Latency above which a subscriber counts as slow.
        threshold: Interval = "500ms"; in "100ms..1d",
        /// How long a record is kept.
        expire_interval: Interval = "5m"; in "1s..1d",
        /// Maximum number of records, each for one client and topic. The slowest are kept.
        top_k_num: u16 = "10"; in "1..1000",
        /// Which latency is measured: until the message is sent (`internal`), from sending to its acknowledgement (`response`), or both
        /// (`whole`).
        stats_type: SlowTime = "whole",
    }
}

impl SlowSubsConfig {
    /// The engine's settings; `None` if tracking is disabled.
    #[must_use]
    pub fn settings(&self) -> Option<SlowSettings> {
        self.enable.then(|| SlowSettings {
            kind: match self.stats_type {
                SlowTime::Internal => SlowKind::Internal,
                SlowTime::Response => SlowKind::Response,
                SlowTime::Whole => SlowKind::Whole,
            },
            threshold: self.threshold.0,
            keep: self.expire_interval.0,
            rows_max: self.top_k_num.into(),
        })
    }
}
