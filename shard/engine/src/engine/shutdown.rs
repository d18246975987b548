//! Graceful shutdown: wills are published first, then all clients are disconnected.
//!
//! In between, no more packets are read from connected clients, and accepted ones are acknowledged.
//! Publishers resend the rest after the restart, or to another node.

use core::time::Duration;

use wire_message::Instant;
use wire_mqtt::{PacketType, ReasonCode};

use super::Engine;
use crate::clients::TimerId;
use crate::interface::{ControlOutput, Outputs};
use crate::key::SessionKey;

/// The phase of a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stopping {
    /// Not begun.
    No,
    /// Publishing wills. Clients are disconnected by this deadline.
    Wills(Instant),
    /// All clients are disconnected.
    Over,
    /// As `Over`, but other nodes have until this deadline to commit what was sent to their partitions.
    Confirming(Instant),
}

/// The maximum time for wills to be delivered before clients are disconnected.
const WILLS_MAX: Duration = Duration::from_millis(500);

/// The maximum time for the last outputs of rules to be committed in a cluster.
const CONFIRMING_MAX: Duration = Duration::from_secs(2);

/// The interval for checking whether that is done.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Engine {
    /// Connections end with the process, so wills are due now, before their receivers are gone.
    pub(super) fn handle_stop(&mut self, now: Instant, out: &mut Outputs) {
        if self.stopping != Stopping::No {
            return;
        }
        self.stopping = Stopping::Wills(now + WILLS_MAX);
        let sessions: Vec<_> = self.clients.sessions.iter().map(|(key, _)| key).collect();
        for session in sessions {
            if self.clients.connection_of(session).is_some() {
                self.replicated_wills().begin_grace(session);
            }
            if !self.keeps_will(session) {
                self.publish_will(session, now);
            }
        }
        self.run_internal(now, out);
        self.clients.schedule(now + POLL_INTERVAL, TimerId::Stop);
    }

    /// Whether the next packet is left unread. A DISCONNECT needs no acknowledgement, and withdraws a will that would outlast the process.
    #[inline]
    pub(crate) fn stops_reading(&self, bytes: &[u8]) -> bool {
        self.stopping != Stopping::No
            && bytes.first().and_then(|it| PacketType::of(*it)) != Some(PacketType::Disconnect)
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.stopping == Stopping::Over
    }

    /// Whether a will outlasts the process, because its delay is not over.
    fn keeps_will(&self, key: SessionKey) -> bool {
        let session = self.clients.sessions.get(key);
        let will = session.and_then(|session| session.will());
        self.clients.stored(key).is_some() && will.is_some_and(|will| will.delay_s() > 0)
    }

    pub(super) fn stop_timer(&mut self, now: Instant, out: &mut Outputs) {
        if let Stopping::Confirming(latest) = self.stopping {
            return self.finish_stop(latest, now, out);
        }
        let Stopping::Wills(latest) = self.stopping else {
            return;
        };
        let busy = !self.internal.is_empty()
            || !self.rings.is_idle(self.info.shards)
            || !self.clients.store.is_settled();
        if busy && now < latest {
            self.clients.schedule(now + POLL_INTERVAL, TimerId::Stop);
            return;
        }
        self.stopping = Stopping::Over;
        let connections = self.clients.connections.iter();
        let connections: Vec<_> = connections.map(|(key, _)| key).collect();
        for connection in connections {
            // [v5 4.13.2-1].
            if self.clients.is_connected(connection) {
                self.disconnect(connection, ReasonCode::ServerShuttingDown, now, out);
            } else if self.cluster.is_proxied(connection) {
                self.end_proxied(connection, ReasonCode::ServerShuttingDown, now, out);
            } else {
                self.close(connection, now, out);
            }
        }
        self.settle_events(now, out);
        self.finish_stop(now + CONFIRMING_MAX, now, out);
    }

    fn finish_stop(&mut self, latest: Instant, now: Instant, out: &mut Outputs) {
        let state = self.cluster.replicated.as_ref();
        if now < latest
            && state.is_some_and(|it| self.clients.store.unmet(&it.unconfirmed()).is_some())
        {
            self.stopping = Stopping::Confirming(latest);
            self.clients.schedule(now + POLL_INTERVAL, TimerId::Stop);
        } else {
            self.stopping = Stopping::Over;
            out.control(ControlOutput::Stopped);
        }
    }
}
