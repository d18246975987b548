//! The task that logs warnings when limits silently drop retained messages or log records.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::Counters;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tracing::warn;

use crate::admin::Shared;

/// How often the counters are checked.
const INTERVAL: Duration = Duration::from_mins(1);

/// Starts the task.
pub(crate) fn start(shared: &Arc<Shared>) {
    tokio::spawn(watch(Arc::clone(shared)));
}

async fn watch(shared: Arc<Shared>) {
    let mut ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut reported = Unretained::default();
    let mut dropped_records = 0;
    loop {
        ticks.tick().await;
        let current = Unretained::of(&shared.snapshot().await.counters());
        let messages = current.full.saturating_sub(reported.full);
        if messages > 0 {
            warn!(
                code = "retained_full",
                messages,
                "Messages were not retained: `retainer.max_retained_messages` or `retainer.max_retained_bytes` is reached"
            );
        }
        let messages = current.too_large.saturating_sub(reported.too_large);
        if messages > 0 {
            warn!(
                code = "retained_too_large",
                messages,
                "Messages were not retained: they are larger than `retainer.max_payload_size`"
            );
        }
        reported = reported.max(current);
        let all = (shared.log_levels.dropped_records)();
        if all > dropped_records {
            let records = all - dropped_records;
            warn!(
                code = "log_throttled",
                records,
                "Log records were dropped: too many similar ones at once, or they could not be written"
            );
            dropped_records = all;
        }
    }
}

/// Messages that were not retained since the start.
#[derive(Clone, Copy, Debug, Default)]
struct Unretained {
    full: u64,
    too_large: u64,
}

impl Unretained {
    const fn of(counters: &Counters) -> Self {
        Self {
            full: counters.messages_retained_dropped_full,
            too_large: counters.messages_retained_dropped_too_large,
        }
    }

    /// The maximum of each counter, because a sum may lack an unresponsive shard.
    fn max(self, other: Self) -> Self {
        Self {
            full: self.full.max(other.full),
            too_large: self.too_large.max(other.too_large),
        }
    }
}
