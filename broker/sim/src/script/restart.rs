//! Session guarantees across broker restarts and disk failures.

use core::time::Duration;

use wire_message::Instant;
use wire_mqtt::ReasonCode;

use super::Script;
use crate::context::SimContext;
use crate::links::LinkId;
use crate::violation::{Checked, ensure};

/// Time allowed for the removal of an expired session.
const EXPIRY_GRACE: Duration = Duration::from_secs(3);

impl Script {
    /// Whether a session with a short expiry interval has certainly expired.
    pub(super) fn has_expired(&self, expiry_s: u32, context: &SimContext) -> bool {
        let lifetime = Duration::from_secs(u64::from(expiry_s)) + EXPIRY_GRACE;
        let connections = &context.history.connections;
        let is_own = |number: &usize| connections[*number].client == Some(self.client.number);
        let is_long_ago = |at: Instant| {
            let from = at.max(context.process.started);
            context.now.since(from) > lifetime
        };
        let mut earlier = (0..connections.len()).filter(is_own);
        earlier.all(|number| {
            context.links[LinkId(number)]
                .detached_at
                .is_some_and(is_long_ago)
        })
    }

    /// Whether a session was in use when the process ended, and cannot have expired since.
    pub(super) fn must_have_survived(
        &self,
        link: LinkId,
        clean_start: bool,
        context: &SimContext,
    ) -> bool {
        let history = &context.history;
        let own = |number: &usize| history.connections[*number].client == Some(self.client.number);
        let Some(number) = (0..link.0).rev().find(own) else {
            return false;
        };
        let last = &history.connections[number];
        let ended = history.restarts.last().map(|restart| restart.ended);
        let was_in_use = last.process + 1 == history.process()
            && last.connected.is_some()
            && context.links[LinkId(number)].detached_at == ended;
        let lifetime = Duration::from_secs(u64::from(self.expiry_s));
        was_in_use && !clean_start && context.now.since(context.process.started) < lifetime
    }

    /// Whether the session began in an earlier process.
    pub(super) fn has_restarted(&self, context: &SimContext) -> bool {
        let history = &context.history;
        let begun = self.client.session.map(|id| history.sessions[id.0].begun);
        let start = history.restarts.last().map(|restart| restart.seq);
        begun.zip(start).is_some_and(|(begun, start)| begun < start)
    }

    /// Drops unreleased retained deliveries after a restart: they were not persisted, so no PUBREL
    /// follows.
    pub(super) fn forget_retained(&mut self, context: &SimContext) {
        let process = context.history.process();
        if process > self.process {
            self.process = process;
            for packet_id in core::mem::take(&mut self.retained) {
                self.client.unreleased.remove(&packet_id);
            }
        }
    }

    /// Checks that a disk failure or overload explains a refused CONNECT.
    pub(super) fn handle_refusal(
        &mut self,
        reason: ReasonCode,
        context: &mut SimContext,
    ) -> Checked {
        // Before 5.0 there is one code for both.
        let is_unavailable = reason == ReasonCode::ServerUnavailable;
        let is_disk = is_unavailable || reason == ReasonCode::QuotaExceeded;
        let is_busy = is_unavailable || reason == ReasonCode::ServerBusy;
        context.stats.refused_connects += u64::from(reason != ReasonCode::ServerBusy);
        let is_justified =
            is_disk && context.may_disk_fail() || is_busy && context.may_be_overloaded();
        ensure(is_justified, "isolation", || {
            format!("{} was refused: {reason:?}", self.client.id)
        })
    }
}
