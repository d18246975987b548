//! Timer queue for QUIC connections.

use std::collections::BTreeSet;

use wire_message::Instant;

/// Marks a disarmed timer.
pub(super) const NEVER: Instant = Instant::from_nanos(u64::MAX);

/// At most one timer per connection. The caller stores each timer's deadline as its key.
#[derive(Debug, Default)]
pub(super) struct Timers(BTreeSet<(Instant, u32)>);

impl Timers {
    /// The earliest time.
    pub(super) fn next(&self) -> Option<Instant> {
        self.0.first().map(|(at, _)| *at)
    }

    /// Moves a timer from `due` to `at` if that is earlier. Timers are never postponed: one that
    /// fires early is rearmed, so traffic causes no queue updates.
    pub(super) fn schedule_earlier(&mut self, connection: u32, due: &mut Instant, at: Instant) {
        if at < *due {
            self.remove(connection, due);
            *due = at;
            self.0.insert((at, connection));
        }
    }

    /// Cancels the timer of `connection`, whose key is `due`.
    pub(super) fn remove(&mut self, connection: u32, due: &mut Instant) {
        if *due != NEVER {
            self.0.remove(&(*due, connection));
            *due = NEVER;
        }
    }

    /// Pops an expired timer. The caller must reset its stored deadline.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<u32> {
        let first = self.0.first().filter(|(at, _)| *at <= now)?;
        let (_, connection) = *first;
        self.0.pop_first();
        Some(connection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_keeps_its_earliest_deadline() {
        let at = Instant::from_secs;
        let (mut timers, mut first, mut second) = (Timers::default(), NEVER, NEVER);
        timers.schedule_earlier(1, &mut first, at(60));
        timers.schedule_earlier(2, &mut second, at(30));
        timers.schedule_earlier(1, &mut first, at(10));
        // A later deadline is ignored.
        timers.schedule_earlier(1, &mut first, at(20));
        assert_eq!((timers.next(), timers.0.len()), (Some(at(10)), 2));
        assert_eq!(timers.take_due(at(9)), None);
        assert_eq!(timers.take_due(at(10)), Some(1));
        assert_eq!(timers.take_due(at(10)), None);
        timers.remove(2, &mut second);
        assert_eq!((timers.next(), second), (None, NEVER));
    }
}
