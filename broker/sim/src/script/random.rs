//! Random client actions.

use core::time::Duration;

use wire_message::ShardId;
use wire_mqtt::ReasonCode;

use super::{Behavior, Kind, Script};
use crate::context::SimContext;
use crate::history::Ending;
use crate::links::LinkId;

impl Script {
    /// Performs at most one random action.
    pub(super) fn act_at_random(&mut self, context: &mut SimContext) -> Option<(ShardId, LinkId)> {
        if let Some(pod) = self.pod {
            self.act_as_pod(pod, context);
            return None;
        }
        let is_accepted = self.client.is_connected();
        if self.kind != Kind::Observer {
            let leaves = context.plan.leaves;
            if context.rng.chance(leaves) {
                return self.disconnect_or_take_over(context);
            }
            if context.rng.chance(context.plan.sleeps) {
                let longest = context.rng.pick(&[100, 2_000, 30_000]);
                let delay = context.rng.delay(Duration::from_millis(longest));
                self.stalled_until = context.now + delay;
            }
        }
        if !is_accepted {
            return None;
        }
        match (self.kind, context.rng.below(100)) {
            (Kind::Observer | Kind::Transient, _) | (Kind::Member, 1..20) => {
                self.subscribe_once(context);
            }
            (Kind::Ordinary, 0..4) => self.subscribe(context),
            (Kind::Ordinary, 4..6) | (Kind::Member, 0) => self.unsubscribe(context),
            (Kind::Ordinary, 6..30) => self.publish(context),
            (Kind::Ordinary | Kind::Member, _) => {}
        }
        None
    }

    fn disconnect_or_take_over(&mut self, context: &mut SimContext) -> Option<(ShardId, LinkId)> {
        match context.rng.below(5) {
            // Two connections for one client id.
            0 | 1 if self.client.is_connected() => {
                return Some(self.connect(Behavior::Random, context));
            }
            2 => _ = self.close(Ending::Cut, context),
            3 if self.client.is_connected() => {
                self.send_disconnect(false, ReasonCode::DisconnectWithWill, context);
            }
            _ if self.client.is_connected() => {
                let ends_session = context.rng.chance(200);
                self.send_disconnect(ends_session, ReasonCode::Success, context);
            }
            _ => {}
        }
        None
    }
}
