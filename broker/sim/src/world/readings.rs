//! A steady stream of messages that only an action wants, so that its confirmations take the place of writes.

use core::time::Duration;

use shard_engine::Durability;

use super::World;
use crate::plan::End;
use crate::rules::OUTPUT_PREFIX;
use crate::script::Behavior;
use crate::violation::Checked;

/// Time per round. A batch waits for a confirmation for 40 of them at least, unless waiting is switched off.
const ROUND: Duration = Duration::from_micros(200);

/// Rounds after which the next message is sent even if the previous one is not acknowledged.
const ROUNDS_PER_MESSAGE_MAX: usize = 64;

/// The target answers in one of this many rounds, so mostly after its entry's batch has been closed.
const TARGET_ROUNDS: usize = 4;

impl World {
    /// Publishes one message at a time to a target that is quicker than the disk. Then the target fails, and soon the process ends.
    ///
    /// Source: design/data-integration.md, "Action buffers".
    pub(super) fn probe_confirmations(&mut self) -> Checked {
        let answered = self.context.rng.between(15, 30);
        for number in 0..answered + self.context.rng.between(1, 4) {
            self.clients[1].publish_reading(format!("{OUTPUT_PREFIX}{number}"), &mut self.context);
            for round in 1..=ROUNDS_PER_MESSAGE_MAX {
                let action = self.context.action.as_mut().expect("the run has one");
                let has_failed = number >= answered;
                action.set_down(has_failed || !round.is_multiple_of(TARGET_ROUNDS));
                if has_failed || action.is_idle() && round.is_multiple_of(2 * TARGET_ROUNDS) {
                    self.round(ROUND, Behavior::Quiescing)?;
                } else {
                    self.round_without_store(ROUND, Behavior::Quiescing)?;
                }
                if self.clients[1].has_no_work() {
                    break;
                }
            }
        }
        let store = self.context.plan.store.as_ref();
        let is_strict = store.is_some_and(|it| it.durability == Durability::Strict);
        self.restart(if is_strict {
            End::PowerLost
        } else {
            End::Stopped
        })?;
        self.quiesce()?;
        self.check_properties()
    }
}
