//! Starts a stage.

use std::sync::Arc;

use loadgen_plan::{Action as Planned, Load, Schedule, Verb};
use wire_message::Instant;

use super::ClientPool;
use super::connect::PendingConnects;
use super::member::Phase;
use crate::Out;
use crate::limits::STALL_CHECK_INTERVAL;
use crate::pacer::Pacer;
use crate::window::Window;

impl ClientPool {
    /// Executes the actions of a stage in order.
    ///
    /// # Panics
    ///
    /// If the plan has no such stage.
    pub(super) fn begin(&mut self, stage: usize, now: Instant, out: &mut Out) {
        let plan = Arc::clone(&self.plan);
        let number = u16::try_from(stage).expect("plans have few stages");
        self.counters.begin(number, plan.stages[stage].until, now);
        let mut subscribers = self.audience.will_subscribers().iter();
        self.awaits_wills = subscribers.all(|group| plan.stays_until_settled(*group, stage));
        let stage = plan
            .stages
            .get(stage)
            .expect("the plan has the stage that begins");
        for &Planned { group, verb } in &stage.actions {
            let at = usize::from(group);
            match verb {
                Verb::Connect {
                    rate_per_s,
                    window,
                    subscribe,
                } => {
                    let pending_connects =
                        PendingConnects::new(self, group, rate_per_s, window, subscribe, now);
                    self.pending_connects.push(pending_connects);
                    self.run_connects(now, out);
                }
                Verb::Cycle => {
                    self.groups[at].cycling = true;
                    self.pending_connects
                        .push(PendingConnects::new(self, group, None, None, false, now));
                    self.run_connects(now, out);
                }
                Verb::Publish => self.begin_publishing(group, now),
                Verb::Churn => self.begin_churn(group, now),
                Verb::Stop => {
                    self.count_overdue(at, now);
                    let stopped = &mut self.groups[at];
                    stopped.publishing = false;
                    stopped.cycling = false;
                    stopped.pacer = None;
                    stopped.churn_pacer = None;
                    stopped.left = 0;
                }
                Verb::Clear => self.begin_clearing(group),
                Verb::Disconnect { forget } => {
                    self.disconnect_group(group, false, forget, now, out);
                }
                Verb::Drop => self.disconnect_group(group, true, false, now, out),
            }
        }
    }

    fn begin_publishing(&mut self, group: u16, now: Instant) {
        self.has_published = true;
        let plan = Arc::clone(&self.plan);
        let (planned, worker) = (&plan.groups[usize::from(group)], self.worker);
        let state = &mut self.groups[usize::from(group)];
        let Some(publishing) = &planned.publish else {
            return;
        };
        if state.publishing {
            return;
        }
        state.publishing = true;
        let (first, share) = (state.publishers, state.share);
        let own = first as usize..(first + share) as usize;
        if let (Some(settings), Some(_)) = (&state.settings, publishing.limit) {
            let left = |at: usize| u64::from(settings.limit - self.publishers[at].sequence);
            state.left = own.clone().map(left).sum();
        }
        match publishing.load {
            Load::Rate { per_s, schedule } if share > 0 => {
                let part = f64::from(share) / f64::from(planned.clients) / f64::from(state.burst);
                let phase = f64::from(worker.index) / f64::from(worker.count);
                let seed = plan.seed ^ u64::from(group) << 32 ^ u64::from(worker.index) << 48;
                let schedule = match schedule {
                    Schedule::Ramp { to_per_s, over } => Schedule::Ramp {
                        to_per_s: to_per_s * part,
                        over,
                    },
                    Schedule::Constant | Schedule::Poisson => schedule,
                };
                let pacer = Pacer::new(now, per_s * part, schedule, phase, seed);
                state.pacer = Some(pacer);
            }
            Load::Rate { .. } => {}
            Load::Unacknowledged(window) | Load::Window(window) => {
                let awaits_deliveries = matches!(publishing.load, Load::Window(_));
                for at in own {
                    self.open_window(at, window, awaits_deliveries);
                }
                self.stall_check_at = now + STALL_CHECK_INTERVAL;
            }
        }
    }

    /// Starts the closed loop of publisher `at`, with a window of `messages`.
    fn open_window(&mut self, at: usize, messages: u32, awaits_deliveries: bool) {
        let publisher = &mut self.publishers[at];
        let settings = self.groups[usize::from(publisher.group)].settings.as_ref();
        let Some(settings) = settings else {
            return;
        };
        // A response also confirms the delivery of its request.
        let acknowledged = u32::from(settings.qos != wire_message::Qos::AtMostOnce);
        let copies = if awaits_deliveries {
            publisher.copies
        } else {
            0
        };
        let needed = copies + acknowledged;
        if publisher.window.is_none() {
            publisher.window = Some(Box::new(Window::new(messages, needed)));
        }
        let member = publisher.member;
        if self.members[member as usize].phase == Phase::Ready {
            self.queue_send(at);
        }
    }
}
