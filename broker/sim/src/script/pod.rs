//! Members that behave like the pods of a deployment: each has a client ID of its own, runs for a while, and never returns.

use wire_mqtt::ReasonCode;

use super::{Kind, Script};
use crate::context::SimContext;
use crate::defect::Defect;
use crate::history::{ClientNumber, Ending, SessionId};

/// The life of a pod, in steps of the run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pod {
    starts_at: usize,
    /// From here on it acknowledges nothing.
    hangs_at: usize,
    exits_at: usize,
    /// Whether it unsubscribes and disconnects. Otherwise it is killed.
    is_polite: bool,
    pub(super) is_clean: bool,
    pub(super) has_exited: bool,
}

impl Pod {
    pub(super) const fn runs(self, context: &SimContext) -> bool {
        context.step >= self.starts_at && !self.has_exited
    }

    pub(super) const fn is_hung(self, context: &SimContext) -> bool {
        context.step >= self.hangs_at
    }
}

impl Script {
    /// The pod at `position`. It mostly overlaps with its predecessor, but may follow a gap. The last one stays.
    pub(crate) fn pod(number: ClientNumber, position: usize, context: &mut SimContext) -> Self {
        let (pods, rng) = (context.plan.pods, &mut context.rng);
        let span = context.plan.steps / pods;
        let is_last = position + 1 == pods;
        let exits_at = if is_last {
            usize::MAX
        } else {
            (position + 1) * span
        };
        let lead = rng.pick(&[0, span / 4, span / 2, span, span, span]);
        let pod = Pod {
            starts_at: (position * span).saturating_sub(lead),
            hangs_at: exits_at - rng.pick(&[span / 10, span / 2, span]),
            exits_at,
            is_polite: rng.chance(600),
            is_clean: context.plan.seed % 4 < 2 && rng.chance(600),
            has_exited: false,
        };
        Self {
            pod: Some(pod),
            ..Self::new(number, Kind::Member, context)
        }
    }

    pub(super) fn act_as_pod(&mut self, pod: Pod, context: &mut SimContext) {
        if context.step < pod.exits_at {
            return self.subscribe_once(context);
        }
        let (Some(transport), Some(session)) = (&self.client.connection, self.client.session)
        else {
            return;
        };
        let (is_busy, is_waiting) = (!transport.due.is_empty(), transport.has_request());
        if pod.is_polite && self.client.is_connected() {
            if self.subscriptions(context).next().is_some() {
                return self.unsubscribe(context);
            } else if is_waiting {
                return;
            }
            self.inject_settling(session, context);
            self.send_disconnect(false, ReasonCode::Success, context);
        } else {
            self.close(Ending::Cut, context);
        }
        context.stats.busy_exits += u64::from(is_busy);
        context.history.session(session).is_abandoned = true;
        self.client.unreleased.clear();
        self.pod = Some(Pod {
            has_exited: true,
            ..pod
        });
    }

    /// Injects [`Defect::UnsubscribeSettles`], by acknowledgements that the history lacks.
    fn inject_settling(&mut self, session: SessionId, context: &mut SimContext) {
        if context.injects(Defect::UnsubscribeSettles, 1_000) {
            let recorded = context.history.session(session).deliveries.clone();
            while let Some(id) = self.client.next_due() {
                context.stats.defects_injected += 1;
                self.client
                    .acknowledge(id, ReasonCode::Success, &mut context.recorder());
            }
            context.history.session(session).deliveries = recorded;
        }
    }
}
