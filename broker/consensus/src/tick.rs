//! Common deadlines for the periodic tasks of a cluster node. Waking the thread costs more than most of their rounds.

use core::time::Duration;
use std::sync::LazyLock;

use tokio::time::Instant;

/// The period of the tasks that an idle node runs most often. Longer periods are multiples of it.
pub const TICK: Duration = Duration::from_millis(200);

/// The time from which all periods count.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The next multiple of `period`, which is at most that far away. Tasks whose periods have common multiples share those wake-ups.
#[must_use]
pub fn next_tick(period: Duration) -> Instant {
    let (origin, now) = (*ORIGIN, Instant::now());
    now + until_multiple(now.saturating_duration_since(origin), period)
}

fn until_multiple(elapsed: Duration, period: Duration) -> Duration {
    let past = elapsed.as_nanos().checked_rem(period.as_nanos());
    let past = past.and_then(|it| u64::try_from(it).ok());
    period.saturating_sub(Duration::from_nanos(past.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tick_is_the_next_multiple_and_never_the_present() {
        let waits = [0, 1, 199, 200, 1030]
            .map(Duration::from_millis)
            .map(|it| until_multiple(it, Duration::from_millis(200)).as_millis());
        assert_eq!(waits, [200, 199, 1, 200, 170]);
    }
}
