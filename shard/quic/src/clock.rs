//! Adapts the shard's clock for `quinn-proto`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant as SystemInstant, SystemTime, UNIX_EPOCH};

use quinn_proto::TimeSource;
use wire_message::Instant;

/// Converts between the shard's instants and those of the standard library.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: SystemInstant,
}

impl Clock {
    pub(crate) const fn new(start: SystemInstant) -> Self {
        Self { start }
    }

    pub(crate) fn system(self, now: Instant) -> SystemInstant {
        self.start + now.since(Instant::ZERO)
    }

    pub(crate) fn shard_time(self, at: SystemInstant) -> Instant {
        Instant::ZERO + at.saturating_duration_since(self.start)
    }
}

/// Time source for address validation tokens, set from the latest input. Tokens do not outlive the
/// process, so monotonic time can stand in for wall time.
///
/// Only one thread uses it; it is atomic because the trait requires `Sync`.
#[derive(Clone, Debug, Default)]
pub(crate) struct TokenTime(Arc<AtomicU64>);

impl TokenTime {
    pub(crate) fn set(&self, now: Instant) {
        self.0.store(now.as_nanos(), Ordering::Relaxed);
    }
}

impl TimeSource for TokenTime {
    fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.0.load(Ordering::Relaxed))
    }
}
