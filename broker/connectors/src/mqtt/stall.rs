//! Tells a hung connection from a slow one, while an answer is awaited. It reads no clock and does no I/O.
//!
//! The time limit starts again while the request, or what precedes it, is still in transit. Once all has arrived, further
//! traffic proves nothing: the kernel of a hung broker acknowledges pings too.

use core::time::Duration;

/// The longest time between two samples.
const SAMPLE_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// A sample of a connection's counters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    /// Changes when the broker answers something that precedes the awaited answer.
    pub(super) answered: u64,
    /// Changes when the transport delivers data.
    pub(super) transferred: u64,
    /// Whether the broker has received the request.
    pub(super) is_delivered: bool,
}

/// The time limit of one wait.
pub(super) struct StallDetector {
    limit: Duration,
    /// The time without progress. It is counted in samples, so a pause of this process does not add to it.
    stalled: Duration,
    previous: Option<Progress>,
}

impl StallDetector {
    pub(super) const fn new(limit: Duration) -> Self {
        Self {
            limit,
            stalled: Duration::ZERO,
            previous: None,
        }
    }

    /// The time before each sample.
    pub(super) fn interval(&self) -> Duration {
        (self.limit / 4).min(SAMPLE_INTERVAL_MAX)
    }

    /// Whether the broker has received the request, as of the last sample.
    pub(super) fn is_delivered(&self) -> bool {
        self.previous.is_some_and(|it| it.is_delivered)
    }

    /// Takes a sample, and returns whether there has been no progress for the time limit.
    pub(super) fn is_stalled(&mut self, mut sample: Progress) -> bool {
        let previous = self.previous.filter(|it| it.answered == sample.answered);
        sample.is_delivered |= previous.is_some_and(|it| it.is_delivered);
        if previous.is_some_and(|it| it.is_delivered || it.transferred == sample.transferred) {
            self.stalled += self.interval();
        } else {
            self.stalled = Duration::ZERO;
        }
        self.previous = Some(sample);
        self.stalled >= self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which a wait with a limit of 10 s ends, given the fields of each second's sample.
    fn stalls_at(sample: impl Fn(u64) -> (u64, u64, bool)) -> Option<u64> {
        let mut detector = StallDetector::new(Duration::from_secs(10));
        (1..1000).find(|&second| {
            let (answered, transferred, is_delivered) = sample(second);
            detector.is_stalled(Progress {
                answered,
                transferred,
                is_delivered,
            })
        })
    }

    #[test]
    fn the_limit_counts_from_the_last_progress() {
        assert_eq!(stalls_at(|_| (0, 0, false)), Some(11));
        assert_eq!(stalls_at(|second| (0, second / 10, false)), None);
        assert_eq!(stalls_at(|second| (0, second.min(50), false)), Some(60));
        assert_eq!(stalls_at(|second| (second.min(50), 0, true)), Some(60));
    }

    #[test]
    fn traffic_after_the_request_has_arrived_is_no_progress() {
        assert_eq!(stalls_at(|second| (0, second, second == 50)), Some(60));
    }
}
