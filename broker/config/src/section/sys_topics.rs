//! `sys_topics`: what the broker publishes about itself.

use crate::field::section;
use crate::value::{Interval, Limit};

section! {
    /// What the broker publishes below `$SYS/brokers`.
    pub struct SysTopicsConfig {
        /// Interval for publishing version, description, statistics and metrics below `$SYS/brokers`.
        sys_msg_interval: Limit<Interval> = "1m"; in "1s..infinity",
        /// Interval for publishing uptime and date below `$SYS/brokers`.
        sys_heartbeat_interval: Limit<Interval> = "30s"; in "1s..infinity",
        /// Which events of clients are published.
        sys_event_messages: SysEventsConfig,
    }
}

section! {
    /// Which events of clients are published below `$SYS/brokers/<node>/clients/<clientid>/`.
    pub struct SysEventsConfig {
        /// Publish `$SYS/brokers/<node>/clients/<clientid>/connected` when a client connects.
        client_connected: bool = "true",
        /// Publish `.../disconnected` when a client disconnects.
        client_disconnected: bool = "true",
        /// Publish `.../moved` when a QUIC connection migrates to another address.
        client_moved: bool = "true",
        /// Publish `.../subscribed` when a client subscribes.
        client_subscribed: bool = "false",
        /// Publish `.../unsubscribed` when a client unsubscribes.
        client_unsubscribed: bool = "false",
    }
}
