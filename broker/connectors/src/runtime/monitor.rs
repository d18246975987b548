//! Once a second: rates, alarms and log events of each unit (a connector, action or source).

use core::time::Duration;
use std::sync::{Arc, Mutex};

use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::{Metrics, Report, Running, Status, lock};
use crate::{Host, Role};

/// The period of `rate_last5m`, in seconds.
const AVERAGE_S: f64 = 300.0;

pub(super) async fn run(running: Arc<Mutex<Running>>) {
    loop {
        let start = Instant::now();
        sleep(Duration::from_secs(1)).await;
        for unit in lock(&running).units.values_mut() {
            unit.observe(start.elapsed());
        }
    }
}

/// What has been observed of one unit.
#[derive(Default)]
pub(super) struct Observed {
    /// `matched + received` at the last observation.
    total: u64,
    /// The time that `rate_last5m` covers.
    seconds: f64,
    dropped: u64,
    is_down: bool,
    /// What the alarm quotes.
    reason: String,
    is_full: bool,
}

impl Observed {
    /// Updates the rates in `counters` from the `current` metrics.
    #[expect(clippy::cast_precision_loss, reason = "a rate is approximate")]
    pub(super) fn rates(&mut self, current: &Metrics, elapsed: Duration, counters: &mut Metrics) {
        let (total, elapsed) = (current.matched + current.received, elapsed.as_secs_f64());
        let rate = total.saturating_sub(self.total) as f64 / elapsed;
        self.total = total;
        self.seconds = (self.seconds + elapsed).min(AVERAGE_S);
        counters.rate = rate;
        counters.rate_max = counters.rate_max.max(rate);
        counters.rate_last5m += (rate - counters.rate_last5m) * (elapsed / self.seconds).min(1.0);
    }

    pub(super) fn reset_rates(&mut self) {
        (self.total, self.seconds, self.dropped) = (0, 0.0, 0);
    }

    /// Raises and clears the alarms. `capacity` is the size limit of an action's buffer.
    pub(super) fn alarms(&mut self, host: &dyn Host, report: &Report, capacity: Option<u64>) {
        let (role, id, reason) = (report.role.name(), &report.id, &report.reason);
        let is_down = match report.status {
            Status::Connected => false,
            Status::Connecting => self.is_down,
            Status::Disconnected => report.is_enabled,
        };
        if is_down != self.is_down || is_down && !reason.is_empty() && *reason != self.reason {
            self.reason.clone_from(reason);
            let message = is_down.then(|| format!("The {role} {id} is disconnected: {reason}"));
            host.alarm(&format!("{role}:{id}"), message);
        }
        if is_down != self.is_down {
            self.is_down = is_down;
            if is_down {
                warn!(code = "bridge_down", role, %id, %reason, "A connector, action or source is disconnected");
            } else if report.is_enabled {
                info!(code = "bridge_up", role, %id, "A connector, action or source is connected again");
            }
        }
        let Some(capacity) = capacity else { return };
        let dropped = core::mem::replace(&mut self.dropped, report.metrics.dropped_queue_full);
        let threshold = capacity / 10 * if self.is_full { 5 } else { 8 };
        let is_full = report.metrics.queuing_bytes >= threshold || self.dropped > dropped;
        if is_full != self.is_full {
            self.is_full = is_full;
            let message = is_full.then(|| format!("The buffer of {id} is full or nearly full"));
            host.alarm(&format!("action_buffer:{id}"), message);
        }
    }

    /// Clears the alarms of a unit that is removed.
    pub(super) fn clear(&self, host: &dyn Host, role: Role, id: &str) {
        if self.is_down {
            host.alarm(&format!("{}:{id}", role.name()), None);
        }
        if self.is_full {
            host.alarm(&format!("action_buffer:{id}"), None);
        }
    }
}
