//! `retainer`: retained messages.

use crate::field::section;
use crate::value::{ByteCount, Interval, Limit};

section! {
    /// Retained messages.
    pub struct RetainerConfig {
        /// Enable retained messages. If `false`, clients are told that retain is not available.
        enable: bool = "true",
        /// Maximum number of retained messages per node, divided evenly among the shards; `0` also means unlimited. Further ones are
        /// refused with 0x97, Quota exceeded.
        max_retained_messages: Limit<u64> = "infinity",
        /// Maximum total size of retained messages per node; `0` also means unlimited. Further ones are refused with 0x97, Quota exceeded.
        max_retained_bytes: Limit<ByteCount> = "infinity",
        /// Maximum payload size of a retained message; by default only `mqtt.max_packet_size` limits it. A larger one is refused with 0x97,
        /// Quota exceeded, and the topic keeps its value.
        max_payload_size: Limit<ByteCount> = "infinity"; in "1B..infinity",
        /// Expiry interval of retained messages that have none of their own; `0s` also means never.
        msg_expiry_interval: Limit<Interval> = "infinity",
        /// Interval between sweeps for expired retained messages; `0s` means 1m.
        msg_clear_interval: Interval = "1m"; in "0s..30d",
        /// Act as a Sparkplug Aware MQTT Server: retain each NBIRTH and DBIRTH under `$sparkplug/certificates/`, where clients may then not
        /// publish. See [Sparkplug B](edge.md#sparkplug-b).
        sparkplug_aware: bool = "false",
        /// Do not deliver the empty message that clears a retained message to subscribers.
        stop_publish_clear_msg: bool = "false",
    }
}
