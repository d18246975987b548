//! Wall time.

use std::time::{SystemTime, UNIX_EPOCH};

use store_model::UnixMillis;

/// The current time.
#[must_use]
pub fn wall_time() -> UnixMillis {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    UnixMillis(now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(u64::MAX)))
}
