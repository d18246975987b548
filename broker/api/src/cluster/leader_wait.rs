//! Waiting for the leader of a session's partition, as a CONNECT does.
//!
//! No node serves a partition from when its leader gives it up until the next one has loaded it. That is part of every move, and
//! the partition map does not show its end. So the nodes are asked again.

use core::time::Duration;

use broker_control::BrokerHandle;
use tokio::time::{Instant, sleep_until};

/// The first pause. Each further one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The backoff of an idempotent request, which ends after `cluster.session_wait`. A standalone broker does not wait.
pub(crate) struct LeaderWait {
    deadline: Instant,
    pause: Duration,
}

impl LeaderWait {
    pub(crate) fn new(broker: &BrokerHandle) -> Self {
        Self {
            deadline: Instant::now() + broker.cluster().map_or_default(|it| it.session_wait),
            pause: PAUSE_MIN,
        }
    }

    /// Waits until the next attempt is due. Returns false at once if the time is up.
    pub(crate) async fn pause(&mut self) -> bool {
        let now = Instant::now();
        if now >= self.deadline {
            return false;
        }
        sleep_until(self.deadline.min(now + self.pause)).await;
        self.pause = PAUSE_MAX.min(self.pause * 2);
        true
    }
}
