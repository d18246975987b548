//! Overload detection from the duration of rounds.

use tracing::{info, warn};

use super::Shard;
use crate::limits::PAUSE_MIN;

impl Shard {
    /// Starts a turn. If it begins a [round](crate::ready_connections), reports the previous one's duration, which is the
    /// queueing delay that clients saw. The engine uses it to detect overload.
    pub(super) fn begin_turn(&mut self) {
        let now = self.clock.now();
        let elapsed = now.since(core::mem::replace(&mut self.state.now, now));
        if elapsed > PAUSE_MIN {
            self.engine.paused(elapsed, now);
        }
        self.state.unfinished = false;
        if self.state.ready.is_in_round() {
            return;
        }
        let began = core::mem::replace(&mut self.state.round_began, now);
        let end = self.state.slept_at.take().unwrap_or(now);
        let (busy, idle) = (end.since(began), now.since(end));
        self.state.pending_connections.begin_round();
        if let Some(cpu_placement) = &mut self.cpu_placement {
            cpu_placement.record_turn(busy, now);
        }
        let turns = self.mailbox.turns();
        turns.count_turn(busy);
        if !self.engine.record_turn(busy, idle) {
            return;
        }
        let (shard, is_overloaded) = (self.id.0, self.engine.is_overloaded());
        turns.set_overloaded(is_overloaded);
        if is_overloaded {
            let turn_ms = busy.as_millis();
            warn!(
                code = "shard_overloaded",
                shard, turn_ms, "Shard overloaded: refusing new clients until it recovers"
            );
        } else {
            info!(
                code = "shard_recovered",
                shard, "Shard recovered from overload: accepting new clients again"
            );
        }
    }
}
