//! `flapping_detect`: temporary bans for clients that disconnect too often.

use crate::field::section;
use crate::value::Interval;

section! {
    /// Flapping detection.
    pub struct FlappingDetectConfig {
        /// Enable flapping detection: a client that disconnects too often is temporarily refused with 0x8A, Banned. Existing connections
        /// stay.
        enable: bool = "false",
        /// Number of disconnects within `window_time`, per user and client ID, at which the client is banned.
        max_count: u32 = "15"; in "1..1000000",
        /// Time window in which disconnects are counted.
        window_time: Interval = "1m"; in "1s..1d",
        /// Duration of the ban.
        ban_time: Interval = "5m"; in "1s..1d",
    }
}
