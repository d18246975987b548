//! The members of the second group. One stays; the other hangs, and then exits as a pod does.
//!
//! That one subscribes with QoS 1, since a sent QoS 2 message may not go to another member.

use super::Script;
use crate::history::{Ending, SessionId};
use crate::replicated::faults::Trigger;
use crate::replicated::node_client::Environment;
use crate::replicated::oracle::{SECOND_GROUP, State};

impl Script {
    pub(super) fn act_in_second_group(&mut self, environment: &mut Environment<'_>) {
        let context = &mut *environment.context;
        let history = &context.history;
        if self.state(SECOND_GROUP, history) != State::Active {
            let has_member = (0..history.sessions.len()).map(SessionId).any(|id| {
                let mut all = history.sessions[id.0].subscriptions.iter();
                let latest = all.rposition(|it| it.text() == SECOND_GROUP);
                latest.is_some_and(|index| State::of(history, id, index) == State::Active)
            });
            if self.withheld.is_none() || has_member {
                self.subscribe(SECOND_GROUP, environment);
            }
        } else if self.withheld.as_ref().is_some_and(|it| !it.is_empty())
            && context.has_faults
            && context.rng.chance(150)
        {
            environment.oracle.end_session(self.client.session);
            environment
                .schedule
                .observe(Trigger::Unsubscribe, self.client.host());
            if context.rng.chance(600) {
                self.replace_pod(environment);
            } else {
                let old = self.client.disconnect(true, context);
                self.abandon(old, true, context);
            }
        }
    }

    /// Exits politely or is killed, and leaves its session behind. Its successor has another client ID.
    fn replace_pod(&mut self, environment: &mut Environment<'_>) {
        let (context, withheld) = (&mut *environment.context, self.withheld.take());
        let old = if context.rng.chance(500) {
            self.client
                .unsubscribe(SECOND_GROUP, &mut context.recorder());
            self.client.disconnect(false, context)
        } else {
            self.client.leave(Ending::Cut, context)
        };
        let withheld = withheld.unwrap_or_default();
        context.stats.redispatch_obligations += withheld.len() as u64;
        environment.oracle.group.left.extend(withheld);
        self.abandon(old, true, context);
        self.change_id(context);
    }

    /// A missing session shows that the last connection's DISCONNECT has taken effect.
    pub(super) fn leaving_member_connected(
        &mut self,
        is_present: bool,
        environment: &mut Environment<'_>,
    ) {
        let withheld = self.withheld.as_mut().map(core::mem::take);
        if let Some(withheld) = withheld.filter(|it| !is_present && !it.is_empty()) {
            environment.context.stats.redispatch_obligations += withheld.len() as u64;
            environment.oracle.group.abandoned.extend(withheld);
            self.withheld = None;
        }
    }
}
