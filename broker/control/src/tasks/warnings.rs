//! The task that warns an operator of limits at which something is left out without anybody being told.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::Counters;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tracing::warn;

use crate::admin::Shared;

/// How often the figures are looked at.
const EVERY: Duration = Duration::from_mins(1);

/// Starts the task.
pub(crate) fn start(shared: &Arc<Shared>) {
    tokio::spawn(watch(Arc::clone(shared)));
}

async fn watch(shared: Arc<Shared>) {
    let mut ticks = interval_at(Instant::now() + EVERY, EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut told = Unretained::default();
    let mut left_out = 0;
    loop {
        ticks.tick().await;
        let seen = Unretained::of(&shared.snapshot().await.counters());
        let messages = seen.full.saturating_sub(told.full);
        if messages > 0 {
            warn!(
                code = "retained_full",
                messages,
                "Messages were not retained: `retainer.max_retained_messages` or `retainer.max_retained_bytes` is reached"
            );
        }
        let messages = seen.too_large.saturating_sub(told.too_large);
        if messages > 0 {
            warn!(
                code = "retained_too_large",
                messages,
                "Messages were not retained: they are larger than `retainer.max_payload_size`"
            );
        }
        told = told.max(seen);
        let all = (shared.log_levels.left_out)();
        if all > left_out {
            let records = all - left_out;
            warn!(
                code = "log_throttled",
                records,
                "Log records were dropped: too many similar ones at once, or they could not be written"
            );
            left_out = all;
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

    /// A shard that does not answer in time is missing in a sum.
    fn max(self, other: Self) -> Self {
        Self {
            full: self.full.max(other.full),
            too_large: self.too_large.max(other.too_large),
        }
    }
}
