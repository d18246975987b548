//! Waiting for the leader of a session's partition, as a CONNECT does.
//!
//! No node serves a partition from when its leader gives it up until the next one has loaded it. That is part of every move, and
//! the partition map does not show its end. So the nodes are asked again.

use core::time::Duration;

use axum::http::StatusCode;
use broker_control::BrokerHandle;
use tokio::time::{Instant, sleep_until};

use crate::request::Problem;

/// The first pause. Each further one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Repeats an idempotent attempt while it fails with 503. The last one begins after `cluster.session_wait`, since a silent node
/// can hold up an earlier one for that long. A standalone broker does not wait.
pub(crate) async fn wait_for_leader<T, F: Future<Output = Result<T, Problem>>>(
    broker: &BrokerHandle,
    attempt: impl Fn() -> F,
) -> Result<T, Problem> {
    repeat_for(
        broker.cluster().map_or_default(|it| it.session_wait),
        attempt,
    )
    .await
}

async fn repeat_for<T, F: Future<Output = Result<T, Problem>>>(
    wait: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, Problem> {
    let deadline = Instant::now() + wait;
    let mut pause = PAUSE_MIN;
    loop {
        let is_last = Instant::now() >= deadline;
        let outcome = attempt().await;
        let is_unavailable = outcome
            .as_ref()
            .is_err_and(|it| it.status == StatusCode::SERVICE_UNAVAILABLE);
        if !is_unavailable || is_last {
            return outcome;
        }
        sleep_until(deadline.min(Instant::now() + pause)).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

/// The error of an attempt that has not reached a leader.
pub(crate) fn no_leader() -> Problem {
    Problem::unavailable("the session's partition has no reachable leader; repeat the request")
}

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use tokio::time::sleep;

    use super::*;

    /// The number of attempts, if each fails after `duration`.
    async fn attempts(wait: Duration, duration: Duration) -> u32 {
        let count = Cell::new(0);
        let attempt = || async {
            count.set(count.get() + 1);
            sleep(duration).await;
            Err::<(), _>(no_leader())
        };
        assert!(repeat_for(wait, attempt).await.is_err());
        count.get()
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_outlasts_the_wait_is_followed_by_another() {
        let duration = Duration::from_secs(5);
        assert_eq!(attempts(duration, duration).await, 2);
        assert_eq!(attempts(Duration::ZERO, duration).await, 1);
    }
}
