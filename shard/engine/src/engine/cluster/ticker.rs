//! When the cluster's tick runs, so that an idle shard can sleep.

use core::time::Duration;

use wire_message::Instant;

/// The interval of the tick while there is work.
pub(super) const TICK: Duration = Duration::from_millis(20);

/// A tick follows every turn within [`TICK`], unless that turn has run a tick which left no work.
#[derive(Debug)]
pub(super) struct Ticker {
    /// When the timer is due, if it is armed.
    next: Option<Instant>,
    last: Instant,
    /// Whether this turn has run a tick.
    has_ticked: bool,
}

impl Ticker {
    /// Counts as armed until the first tick, which joining the cluster schedules.
    pub(super) const fn new() -> Self {
        Self {
            next: Some(Instant::ZERO),
            last: Instant::ZERO,
            has_ticked: false,
        }
    }

    pub(super) fn record_tick(&mut self, now: Instant) {
        self.next.take_if(|at| *at <= now);
        (self.last, self.has_ticked) = (now, true);
    }

    pub(super) const fn is_armed(&self) -> bool {
        self.next.is_some()
    }

    /// Ends a turn in which the timer is not armed. Returns the time for which to arm it.
    pub(super) fn end_turn(&mut self, has_work: bool, now: Instant) -> Option<Instant> {
        if !core::mem::take(&mut self.has_ticked) || has_work {
            // In step with the last tick, so that new work waits for half an interval on average.
            let skipped = now.since(self.last).as_millis() / TICK.as_millis();
            self.next = Some(u32::try_from(skipped + 1).map_or(now, |it| self.last + TICK * it));
        }
        self.next
    }
}
