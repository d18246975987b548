//! Calls [`Stopping`](crate::stopping::Stopping), and performs its steps.

use core::time::Duration;

use wire_message::Instant;
use wire_mqtt::ReasonCode;

use super::Engine;
use super::cluster::SessionEvent;
use crate::clients::TimerId;
use crate::interface::{ControlOutput, Next, Outputs, Received};
use crate::key::{ConnectionKey, SessionKey};
use crate::stopping::{AfterStep, StopStep, Workload};

impl Engine {
    /// Makes the coming [`crate::Input::Stop`] keep clients connected until [`Self::release_stop`], so that they get the wills of
    /// other shards. Work that makes no progress is awaited for at most `stall_timeout_max`.
    pub const fn hold_stop(&mut self, stall_timeout_max: Duration) {
        self.stopping.hold(stall_timeout_max);
    }

    /// Allows the shutdown to disconnect clients.
    pub const fn release_stop(&mut self) {
        self.stopping.release();
    }

    /// Whether the shutdown has routed this shard's wills, or has given up on them.
    #[must_use]
    pub fn has_published_wills(&self) -> bool {
        self.stopping.has_published_wills()
    }

    /// A number that grows while the shutdown makes progress, and only finitely often.
    #[must_use]
    pub const fn stop_progress(&self) -> u64 {
        self.stopping.progress()
    }

    /// Connections end with the process, so wills are due now, before their receivers are gone.
    pub(super) fn handle_stop(&mut self, now: Instant, out: &mut Outputs) {
        if !self.stopping.has_begun() {
            let load = self.workload();
            self.stopping
                .begin(self.clients.connections.len(), &load, now);
            self.advance_stop(now, out);
        }
    }

    /// Handles a client's packets up to its first request, and pauses it there. `None` if there is no request.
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
    pub(super) fn advance_stop(&mut self, now: Instant, out: &mut Outputs) {
        let mut load = self.workload();
        self.stopping.observe(&load, now);
        loop {
            let clients = &self.clients;
            match self
                .stopping
                .step(&load, &clients.sessions, &clients.connections, now)
            {
                StopStep::Nothing => {}
                StopStep::PublishWills(keys) => {
                    for key in keys {
                        self.publish_will_for_stop(key, now);
                    }
                }
                StopStep::Disconnect { keys, can_wait } => {
                    for key in keys {
                        self.disconnect_for_stop(key, can_wait, now, out);
                    }
                }
            }
            if self.stopping.has_drained() {
                self.settle_events(now, out);
            }
            load = self.workload();
            match self.stopping.end_step(&load, now) {
                AfterStep::Now => continue,
                AfterStep::NextTurn => self.has_long_work = true,
                AfterStep::At(due) => self.clients.timers.schedule(due, TimerId::Stop),
                AfterStep::Never => out.control(ControlOutput::Stopped),
            }
            return;
        }
    }

    fn workload(&self) -> Workload {
        let store = &self.clients.store;
        let is_delivered = self.internal.is_empty() && self.broadcasts.is_empty();
        Workload {
            publishes: self.internal.len(),
            copies_and_writes: self.broadcasts.backlog() as u64 + store.backlog(),
            queued: self.clients.queued,
            is_durable: is_delivered
                && self.budget.deferred_entries() == 0
                && self.rings.is_idle(self.info.shards)
                && store.is_settled(),
            is_submitted: is_delivered && store.journal().is_submitted(),
            is_confirmed: store.unmet(&self.cluster.unconfirmed(false)).is_none(),
        }
    }

    fn publish_will_for_stop(&mut self, key: SessionKey, now: Instant) {
        if self.clients.sessions.connection_of(key).is_some() {
            self.session_event(key, SessionEvent::Stopping);
        }
        let stored = self.clients.sessions.get(key).filter(|it| it.is_stored());
        // A stored will whose delay is not over outlasts the process.
        if stored
            .and_then(|it| it.will())
            .is_none_or(|it| it.delay_s() == 0)
        {
            self.publish_will(key, now);
        }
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
            let client = self
                .clients
                .connections
                .get(key)
                .zip(self.clients.sessions.get(session));
            if !(can_wait && client.is_some_and(|it| self.stopping.spare(key, it.0, it.1))) {
                // [v5 4.13.2-1].
                self.disconnect(key, ReasonCode::ServerShuttingDown, now, out);
            }
        } else if !self.disconnect_proxied(key, ReasonCode::ServerShuttingDown, now, out)
            && self.clients.connections.contains(key)
        {
            self.close(key, now, out);
        }
    }
}
