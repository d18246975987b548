//! Churn: clients disconnect and reconnect, or change their address.

use std::sync::Arc;

use loadgen_plan::Schedule;
use wire_message::Instant;

use super::ClientPool;
use super::member::Phase;
use crate::limits::{CHURN_PER_TURN_MAX, RECONNECT_BACKOFF, RECONNECT_RETRY};
use crate::pacer::Pacer;
use crate::{Action, Out};

impl ClientPool {
    pub(super) fn begin_churn(&mut self, group: u16, now: Instant) {
        let planned = &self.plan.groups[usize::from(group)];
        let state = &mut self.groups[usize::from(group)];
        let Some(churn) = planned.churn else {
            return;
        };
        if state.share == 0 || state.churn_pacer.is_some() {
            return;
        }
        let rate = churn.per_s * f64::from(state.share) / f64::from(planned.clients);
        let phase = f64::from(self.worker.index) / f64::from(self.worker.count);
        state.churn_pacer = Some(Pacer::new(now, rate, Schedule::Constant, phase, 0));
    }

    /// Performs the disconnects, address changes and reconnects that are due.
    pub(super) fn run_churn(&mut self, now: Instant, out: &mut Out) {
        let plan = Arc::clone(&self.plan);
        for (at, planned) in plan.groups.iter().enumerate() {
            let Some(churn) = planned.churn else {
                continue;
            };
            let mut left = CHURN_PER_TURN_MAX;
            while left > 0
                && let Some(churn_pacer) = &mut self.groups[at].churn_pacer
                && churn_pacer.take_due(now).is_some()
            {
                left -= 1;
                let Some(local) = self.next_churn_member(at) else {
                    continue;
                };
                if churn.moves {
                    let (client, _) = self.number(local);
                    out.actions.push(Action::Move(client));
                } else {
                    self.disconnect_member(local, churn.abrupt, false, now, out);
                    self.reconnect_at(local, now + churn.offline);
                }
            }
        }
        while let Some(&(back, local)) = self.reconnects.front()
            && back <= now
        {
            self.reconnects.pop_front();
            match self.members[local as usize].phase {
                Phase::Offline => {
                    // A persistent session keeps its subscriptions.
                    let subscribe = !self.group_of(local).keeps_session;
                    self.returning.insert(local);
                    self.open(local, subscribe, now, out);
                }
                // The previous connection is still closing.
                Phase::Closing => self.reconnect_at(local, now + RECONNECT_RETRY),
                Phase::Opening | Phase::Connecting | Phase::Subscribing | Phase::Ready => {}
            }
        }
    }

    /// Schedules another attempt if a reconnect was refused or has failed. Otherwise the messages
    /// that are queued for the client would count as lost.
    pub(super) fn retry_reconnect(&mut self, local: u32, now: Instant) {
        if self.returning.contains(&local) {
            self.reconnect_at(local, now + RECONNECT_BACKOFF);
        }
    }

    fn reconnect_at(&mut self, local: u32, due: Instant) {
        let position = self.reconnects.partition_point(|(other, _)| *other <= due);
        self.reconnects.insert(position, (due, local));
    }

    fn next_churn_member(&mut self, group: usize) -> Option<u32> {
        let state = &mut self.groups[group];
        for _ in 0..state.share {
            let local = state.members + state.churn_cursor;
            state.churn_cursor = (state.churn_cursor + 1) % state.share;
            if self.members[local as usize].phase == Phase::Ready {
                return Some(local);
            }
        }
        None
    }
}
