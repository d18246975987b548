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

/// Repeats an idempotent attempt while it fails with 503, for up to `cluster.session_wait`. A standalone broker does not wait.
pub(crate) async fn wait_for_leader<T, F: Future<Output = Result<T, Problem>>>(
    broker: &BrokerHandle,
    attempt: impl Fn() -> F,
) -> Result<T, Problem> {
    let deadline = Instant::now() + broker.cluster().map_or_default(|it| it.session_wait);
    let mut pause = PAUSE_MIN;
    loop {
        let outcome = attempt().await;
        let is_unavailable = outcome
            .as_ref()
            .is_err_and(|it| it.status == StatusCode::SERVICE_UNAVAILABLE);
        let now = Instant::now();
        if !is_unavailable || now >= deadline {
            return outcome;
        }
        sleep_until(deadline.min(now + pause)).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

/// The error of an attempt that has not reached a leader.
pub(crate) fn no_leader() -> Problem {
    Problem::unavailable("the session's partition has no reachable leader; repeat the request")
}
