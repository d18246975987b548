//! How much a shard has to do, told from how long its turns take.

use tracing::{info, warn};

use super::Shard;
use crate::limits::PAUSE_MIN;

impl Shard {
    /// Begins a turn. What the last one took is how long clients waited to be looked at, and the engine makes of it whether
    /// the shard can take more of them.
    pub(super) fn begin_turn(&mut self) {
        let now = self.clock.now();
        let end = self.state.rested_from.take().unwrap_or(now);
        let (busy, idle) = (end.since(self.state.now), now.since(end));
        self.state.now = now;
        if busy + idle > PAUSE_MIN {
            self.engine.paused(busy + idle, now);
        }
        self.state.unfinished = false;
        let turns = self.mailbox.turns();
        turns.count_turn(busy);
        if !self.engine.turned(busy, idle) {
            return;
        }
        let (shard, is_overloaded) = (self.id.0, self.engine.is_overloaded());
        turns.note_overload(is_overloaded);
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
