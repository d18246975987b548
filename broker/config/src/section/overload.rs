//! `overload_protection`: admission control for overloaded shards.

use crate::field::section;
use crate::value::Interval;

section! {
    /// When an overloaded shard refuses new clients.
    pub struct OverloadProtectionConfig {
        /// Enable overload protection: an overloaded shard refuses new clients with 0x89, Server busy. Connected clients are still served.
        enable: bool = "true",
        /// Event-loop lag threshold: the longest that one iteration of a shard's event loop should take.
        max_delay: Interval = "50ms"; in "1ms..1m",
        /// How long event-loop lag must stay above `max_delay`, net of the time below it, before a shard refuses new clients. Recovery
        /// takes eight times as long, and so does triggering in the first 30 seconds after startup.
        patience: Interval = "500ms"; in "100ms..10m",
    }
}
