//! Serves new and closing connections within a time budget per turn, so that a connection storm does not delay connected clients.

use core::time::Duration;
use std::collections::VecDeque;

use shard_engine::ConnectionKey;

use super::Shard;
use crate::limits::{NEW_CONNECTIONS_DIVISOR, NEW_CONNECTIONS_TIME_MAX};
use crate::lingering::LingeringKey;

/// Connections that are being opened or closed, oldest first.
#[derive(Debug, Default)]
pub(super) struct PendingConnections {
    queue: VecDeque<Pending>,
    /// How many may be served in this round. One that arrives later, from another shard too, must not overtake input of its
    /// client's previous connection that only the next round reads.
    admitted: Option<usize>,
}

#[derive(Debug)]
enum Pending {
    /// A connection that is new or has just been authenticated.
    Opening(ConnectionKey),
    /// A socket that the engine has finished with. Shutting it down costs as much as a send.
    Closing(LingeringKey),
}

/// A turn up to this long serves the minimum of pending connections, since the next one follows soon.
const SHORT_TURN: Duration = Duration::from_micros(200);

/// Connections served between two clock reads, and so the minimum per turn.
const CLOCK_CHECK_INTERVAL: usize = 4;

impl PendingConnections {
    pub(super) fn push_closing(&mut self, socket: LingeringKey) {
        self.queue.push_back(Pending::Closing(socket));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) const fn begin_round(&mut self) {
        self.admitted = None;
    }

    /// Admits the waiting connections, if this is the first turn of the round.
    pub(super) fn admit(&mut self) {
        self.admitted.get_or_insert(self.queue.len());
    }

    fn pop(&mut self) -> Option<Pending> {
        if let Some(admitted) = &mut self.admitted {
            *admitted = admitted.checked_sub(1)?;
        }
        self.queue.pop_front()
    }
}

impl Shard {
    /// Queues a new connection. `is_readable` means that its first bytes have probably arrived.
    pub(super) fn queue_pending(&mut self, connection: ConnectionKey, is_readable: bool) {
        if let Some(io) = self.state.connections.get_mut(connection) {
            io.readable |= is_readable;
            if !core::mem::replace(&mut io.queued, true) {
                self.state
                    .pending_connections
                    .queue
                    .push_back(Pending::Opening(connection));
            }
        }
    }

    /// Serves pending connections until the turn's budget is spent.
    pub(super) fn serve_pending(&mut self) {
        let waiting = self.state.pending_connections.queue.len();
        // A reply from another shard may just have resumed a connection that one of these would take over.
        if self.state.ready.fits_one_turn() {
            self.serve_ready();
        }
        // Output for connected clients does not wait for the new ones.
        self.seal_staged();
        self.driver.flush_paced();
        if self.wake_peers() {
            self.driver.submit_wakes();
        }
        let (started, mut served) = (self.clock.now(), 0);
        let budget = time_budget(started.since(self.state.round_began));
        while let Some(pending) = self.state.pending_connections.pop() {
            match pending {
                Pending::Opening(connection) => self.serve(connection),
                Pending::Closing(socket) => self.poll_lingering(socket),
            }
            served += 1;
            if served % CLOCK_CHECK_INTERVAL == 0
                && is_budget_spent(served, waiting, self.clock.now().since(started), budget)
            {
                return;
            }
        }
    }
}

/// Whether the time is used up and the minimum fraction of the queue has been served.
const fn is_budget_spent(served: usize, waiting: usize, took: Duration, budget: Duration) -> bool {
    served >= waiting / NEW_CONNECTIONS_DIVISOR && took.as_nanos() >= budget.as_nanos()
}

/// The time for new connections in a turn that has been `busy` with connected clients. It grows with the load, so that
/// traffic cannot starve them.
fn time_budget(busy: Duration) -> Duration {
    (busy.saturating_sub(SHORT_TURN) * 4).min(NEW_CONNECTIONS_TIME_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_arrives_during_a_round_waits_for_the_next() {
        let mut pending = PendingConnections::default();
        for bits in [1, 2] {
            let connection = ConnectionKey::from_bits(bits << 32 | bits);
            pending.queue.push_back(Pending::Opening(connection));
            pending.admit();
        }
        assert!(pending.pop().is_some() && pending.pop().is_none());
        pending.begin_round();
        assert!(pending.pop().is_some() && pending.is_empty());
    }

    #[test]
    fn the_time_budget_follows_the_load() {
        let budgets =
            [150, 500, 50_000].map(|us| time_budget(Duration::from_micros(us)).as_micros());
        assert_eq!(budgets, [0, 1_200, 10_000]);
    }

    #[test]
    fn the_time_budget_is_extended_for_a_long_queue() {
        let ms = Duration::from_millis;
        for (served, waiting, took, expected) in [
            (16, 600, ms(1), false),
            (512, 600, ms(9), false),
            (64, 600, ms(10), true),
            (64, 64_000, ms(10), false),
            (992, 64_000, ms(40), false),
            (1008, 64_000, ms(41), true),
        ] {
            assert_eq!(
                is_budget_spent(served, waiting, took, ms(10)),
                expected,
                "{served} {waiting} {took:?}"
            );
        }
    }
}
