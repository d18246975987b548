//! `statsd`: figures for a system that is told them.

use crate::field::section;
use crate::value::{Interval, Pairs, StatsdForm};

section! {
    /// Figures sent by UDP, in the form of `StatsD`.
    pub struct StatsdConfig {
        /// Whether they are sent.
        enable: bool = "false" => AtReload,
        /// Where to: a name or an address, and a port.
        server: String = "127.0.0.1:8125" => AtReload,
        /// Time from one sending to the next.
        interval: Interval = "10s" => AtReload; in "1s..1h",
        /// How labels such as `shard` are written: `datadog` as tags, `plain` as parts of the name.
        form: StatsdForm = "datadog" => AtReload,
        /// What stands before each name.
        prefix: String = "" => AtReload,
        /// Tags of all figures, with `form = datadog`: `{env = production}`.
        tags: Pairs = "" => AtReload,
    }
}
