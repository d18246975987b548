//! `delayed`: messages published later.

use crate::field::section;
use crate::value::Limit;

section! {
    /// `$delayed/<seconds>/<topic>`.
    pub struct DelayedConfig {
        /// Enable delayed publishing with `$delayed/<seconds>/<topic>`. If disabled, such topics are ordinary topics.
        enable: bool = "true",
        /// Maximum number of pending delayed messages per node, divided evenly among the shards; `0` also means unlimited. Further messages
        /// are refused with 0x97, Quota exceeded.
        max_delayed_messages: Limit<u32> = "infinity",
    }
}
