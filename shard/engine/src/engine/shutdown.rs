//! Graceful shutdown: wills are published first, then all clients are disconnected, both over several turns.
//!
//! Meanwhile no more requests are read from connected clients, and accepted ones are acknowledged.
//! Publishers resend the rest after the restart, or to another node.

mod stopping;

use core::time::Duration;

use wire_message::Instant;
use wire_mqtt::ReasonCode;

use self::stopping::Phase;
use super::Engine;
use super::cluster::SessionEvent;
use crate::clients::TimerId;
use crate::interface::{ControlOutput, Next, Outputs, Received};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{DRAINED_PER_TURN_MAX, STOP_BACKLOG_MAX, STOP_SESSIONS_PER_TURN_MAX};

pub(super) use self::stopping::Stopping;

/// The time without progress after which a cluster's last commits are no longer awaited.
const CONFIRMING_MAX: Duration = Duration::from_secs(2);

/// The interval at which a shutdown checks what it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Engine {
    /// Makes the coming [`crate::Input::Stop`] keep clients connected until [`Self::release_stop`], so that they get the wills of
    /// other shards. Work that makes no progress is awaited for at most `stall_timeout_max`.
    pub const fn hold_stop(&mut self, stall_timeout_max: Duration) {
        self.stopping.is_held = true;
        self.stopping.stall_timeout = stall_timeout_max;
    }

    /// Allows the shutdown to disconnect clients.
    pub const fn release_stop(&mut self) {
        self.stopping.is_held = false;
    }

    /// Whether the shutdown has routed this shard's wills, or has given up on them.
    #[must_use]
    pub fn has_published_wills(&self) -> bool {
        self.stopping.phase >= Phase::Held
    }

    /// A number that grows while the shutdown makes progress, and only finitely often.
    #[must_use]
    pub const fn stop_progress(&self) -> u64 {
        self.stopping.progress()
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.stopping.phase == Phase::Over
    }

    /// Connections end with the process, so wills are due now, before their receivers are gone.
    pub(super) fn handle_stop(&mut self, now: Instant, out: &mut Outputs) {
        if !self.stopping.has_begun() {
            self.stopping.begin(self.clients.connections.len(), now);
            self.enter_phase(Phase::Publishing(0), now);
            self.advance_stop(now, out);
        }
    }

    /// Handles a client's packets up to its first request, and pauses it there. `None` if there is no request.
    #[cold]
    pub(super) fn receive_while_stopping(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Received> {
        let readable = self.stopping.readable(bytes);
        if readable.len() == bytes.len() || !self.clients.is_connected(key) {
            return None;
        }
        let mut received = self.received(key, readable, now, out);
        if matches!(received.next, Next::More { .. }) {
            received.next = Next::Paused;
        }
        Some(received)
    }

    /// Does one turn's work, and arranges the next call.
    #[cold]
    pub(super) fn advance_stop(&mut self, now: Instant, out: &mut Outputs) {
        self.stopping.observe(self.stop_backlog(), now);
        while let Some(next) = self.step_stop(now, out) {
            self.enter_phase(next, now);
            if next == Phase::Over {
                return out.control(ControlOutput::Stopped);
            }
            if self.stopping.wants_turn {
                self.has_long_work = true;
                return;
            }
            if next == Phase::Routing {
                // What other shards and nodes have sent needs a moment to arrive.
                break;
            }
        }
        self.clients
            .timers
            .schedule(now + POLL_INTERVAL, TimerId::Stop);
    }

    fn enter_phase(&mut self, phase: Phase, now: Instant) {
        self.stopping.phase = phase;
        self.stopping.record_progress(self.stop_backlog(), now);
    }

    /// Works on the current phase. Returns the next one, or `None` to wait.
    fn step_stop(&mut self, now: Instant, out: &mut Outputs) -> Option<Phase> {
        if self.has_work_to_await() && self.stopping.keeps_waiting(now) {
            return None;
        }
        match self.stopping.phase {
            Phase::Running | Phase::Over => None,
            Phase::Publishing(index) => Some(self.publish_wills_from(index, now)),
            Phase::Routing => Some(Phase::Held),
            Phase::Held => (!self.stopping.is_held).then_some(Phase::Delivering),
            Phase::Delivering => Some(Phase::Disconnecting(0)),
            Phase::Disconnecting(index) => Some(self.disconnect_from(index, now, out)),
            Phase::Draining(deadline) => self.disconnect_drained(deadline, now, out),
            Phase::Confirming => {
                let unmet = self.clients.store.unmet(&self.cluster.unconfirmed(false));
                let is_late = self.stopping.time_without_progress(now) >= CONFIRMING_MAX;
                (unmet.is_none() || is_late).then_some(Phase::Over)
            }
        }
    }

    fn has_work_to_await(&self) -> bool {
        let store = &self.clients.store;
        match self.stopping.phase {
            Phase::Publishing(_) | Phase::Disconnecting(_) => {
                self.internal.len() >= STOP_BACKLOG_MAX
            }
            Phase::Routing | Phase::Delivering => {
                !self.internal.is_empty()
                    || !self.broadcasts.is_empty()
                    || self.budget.deferred_entries() > 0
                    || !self.rings.is_idle(self.info.shards)
                    || !store.is_settled()
            }
            Phase::Confirming => {
                !self.internal.is_empty()
                    || !self.broadcasts.is_empty()
                    || !store.journal().is_submitted()
            }
            Phase::Running | Phase::Held | Phase::Draining(_) | Phase::Over => false,
        }
    }

    /// A measure of the work that the current phase waits for.
    fn stop_backlog(&self) -> u64 {
        if matches!(self.stopping.phase, Phase::Draining(_)) {
            return self.clients.queued;
        }
        // Routing a publish must lower the sum, although it can leave a batch and a deferred write.
        (3 * self.internal.len() + self.broadcasts.backlog()) as u64 + self.clients.store.backlog()
    }

    fn publish_wills_from(&mut self, mut index: u32, now: Instant) -> Phase {
        let mut wills = 0;
        for _ in 0..STOP_SESSIONS_PER_TURN_MAX {
            let Some(key) = self.clients.sessions.key_from(index) else {
                return Phase::Routing;
            };
            index = key.index() + 1;
            if self
                .clients
                .sessions
                .get(key)
                .is_none_or(|it| it.will().is_none())
            {
                continue;
            }
            if self.clients.sessions.connection_of(key).is_some() {
                self.session_event(key, SessionEvent::Stopping);
            }
            if !self.keeps_will(key) {
                self.publish_will(key, now);
            }
            wills += 1;
            if wills == DRAINED_PER_TURN_MAX {
                break;
            }
        }
        self.stopping.wants_turn = true;
        Phase::Publishing(index)
    }

    /// Whether a will outlasts the process, because its delay is not over.
    fn keeps_will(&self, key: SessionKey) -> bool {
        let session = self.clients.sessions.get(key);
        let will = session.and_then(|session| session.will());
        self.clients.sessions.stored(key).is_some() && will.is_some_and(|will| will.delay_s() > 0)
    }

    fn disconnect_from(&mut self, mut index: u32, now: Instant, out: &mut Outputs) -> Phase {
        for _ in 0..DRAINED_PER_TURN_MAX {
            let Some(key) = self.clients.connections.key_from(index) else {
                return Phase::Draining(self.stopping.drain_deadline(now));
            };
            index = key.index() + 1;
            self.disconnect_for_stop(key, true, now, out);
        }
        self.stopping.wants_turn = true;
        Phase::Disconnecting(index)
    }

    /// Disconnects the next clients that have caught up, or any once their time is over.
    fn disconnect_drained(
        &mut self,
        deadline: Instant,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Phase> {
        let can_wait = now < deadline
            && self.stopping.time_without_progress(now) < self.stopping.stall_timeout;
        for _ in 0..self.stopping.behind.len().min(DRAINED_PER_TURN_MAX) {
            let key = self.stopping.behind.pop_front()?;
            self.disconnect_for_stop(key, can_wait, now, out);
        }
        if self.stopping.behind.is_empty() {
            self.settle_events(now, out);
            return Some(Phase::Confirming);
        }
        self.stopping.wants_turn = !can_wait;
        (!can_wait).then_some(Phase::Draining(now))
    }

    fn disconnect_for_stop(
        &mut self,
        key: ConnectionKey,
        can_wait: bool,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some((session, _)) = self.clients.session_of(key) {
            self.broadcast_handler().catch_up(session, out);
            let session = self.clients.sessions.get(session);
            let is_congested = self
                .clients
                .connections
                .get(key)
                .is_some_and(|it| it.congested);
            if can_wait
                && session.is_some_and(|it| !it.is_stored() && (is_congested || !it.is_drained()))
            {
                return self.stopping.behind.push_back(key);
            }
            // [v5 4.13.2-1].
            self.disconnect(key, ReasonCode::ServerShuttingDown, now, out);
        } else if !self.disconnect_proxied(key, ReasonCode::ServerShuttingDown, now, out)
            && self.clients.connections.contains(key)
        {
            self.close(key, now, out);
        }
    }
}
