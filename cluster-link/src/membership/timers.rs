//! Gossip timers that adapt to the local node's health.

use std::collections::BTreeMap;

use core::time::Duration;

use wire_message::Instant;

use super::identity::Identity;
use super::limits::{STALL_MIN, TIMEOUT_FACTOR_MAX};

/// A scheduled action.
#[derive(Clone, Debug)]
pub(crate) enum Timer {
    /// Look for nodes that are lost or were never reached.
    RejoinRound,
    /// A timer of the SWIM protocol.
    Swim(foca::Timer<Identity>),
}

/// Timers in the order in which they are due.
///
/// Frequent probe failures more likely mean a local fault than many dead peers, so they extend the timeouts. After a
/// process stall, all timers shift by its length, so that they do not fire while replies still wait in the socket.
#[derive(Debug)]
pub(crate) struct Timers {
    queue: BTreeMap<(Instant, u64), Timer>,
    next: u64,
    /// Total stall time, which the deadlines in the queue exclude.
    stalled: Duration,
    /// Timeout multiplier, from 1 when healthy to [`TIMEOUT_FACTOR_MAX`].
    multiplier: u32,
}

impl Timers {
    pub(crate) const fn new() -> Self {
        Self {
            queue: BTreeMap::new(),
            next: 0,
            stalled: Duration::ZERO,
            multiplier: 1,
        }
    }

    pub(crate) fn add(&mut self, timer: Timer, after: Duration, now: Instant) {
        let after = match &timer {
            Timer::Swim(
                foca::Timer::ChangeSuspectToDown { .. }
                | foca::Timer::ProbeRandomMember(_)
                | foca::Timer::SendIndirectProbe { .. },
            ) => after * self.multiplier,
            Timer::RejoinRound
            | Timer::Swim(
                foca::Timer::PeriodicAnnounce(_)
                | foca::Timer::PeriodicAnnounceDown(_)
                | foca::Timer::PeriodicGossip(_)
                | foca::Timer::RemoveDown(_),
            ) => after,
        };
        self.queue
            .insert((now - self.stalled + after, self.next), timer);
        self.next += 1;
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        let ((due, _), _) = self.queue.first_key_value()?;
        Some(*due + self.stalled)
    }

    /// Takes a timer that is due.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Timer> {
        let due = self.next_due().filter(|due| *due <= now)?;
        let late = now.since(due);
        if late >= STALL_MIN {
            self.stalled += late;
            self.extend_timeouts();
        }
        self.queue.pop_first().map(|(_, timer)| timer)
    }

    /// Forgets the gossip's timers.
    pub(crate) fn clear_swim(&mut self) {
        self.queue
            .retain(|_, timer| matches!(timer, Timer::RejoinRound));
    }

    pub(crate) fn clear(&mut self) {
        self.queue.clear();
    }

    pub(crate) fn extend_timeouts(&mut self) {
        self.multiplier = (self.multiplier + 1).min(TIMEOUT_FACTOR_MAX);
    }

    pub(crate) fn shorten_timeouts(&mut self) {
        self.multiplier = (self.multiplier - 1).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn after_a_stall_timers_keep_their_distance() {
        let mut timers = Timers::new();
        let at = |seconds| Instant::from_secs(seconds);
        for seconds in 1..=3 {
            timers.add(Timer::RejoinRound, SECOND * seconds, at(10));
        }
        assert!(timers.pop(at(10)).is_none());
        assert!(timers.pop(at(11)).is_some());
        assert!(timers.pop(at(100)).is_some(), "due at 12");
        assert!(timers.pop(at(100)).is_none());
        assert_eq!(timers.next_due(), Some(at(101)));
        timers.add(Timer::RejoinRound, SECOND / 2, at(100));
        assert_eq!(timers.next_due(), Some(at(100) + SECOND / 2));
    }

    #[test]
    fn poor_local_health_extends_timeouts() {
        let mut timers = Timers::new();
        (0..9).for_each(|_| timers.extend_timeouts());
        let probe = || Timer::Swim(foca::Timer::ProbeRandomMember(0));
        timers.add(probe(), SECOND, Instant::ZERO);
        assert_eq!(
            timers.next_due(),
            Some(Instant::from_secs(TIMEOUT_FACTOR_MAX.into()))
        );
        (0..9).for_each(|_| timers.shorten_timeouts());
        timers.add(probe(), SECOND, Instant::ZERO);
        assert_eq!(timers.next_due(), Some(Instant::from_secs(1)));
    }
}
