//! What the driver reports about its listeners, its load and the transports of connections.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::sync::Arc;

use wire_message::Instant;
use wire_mqtt::ReasonCode;

use crate::access::{Grant, TransportInfo};
use crate::admission::{RETRY_S_MIN, RETRY_S_SPREAD, Refused};
use crate::clients::{Drain, Refusal, TimerId};
use crate::engine::Engine;
use crate::engine::cluster::TransportEvent;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::limits::DRAINED_PER_TURN_MAX;
use crate::metrics::RefusalCause;
use crate::settings::{ListenerId, ListenerSettings};

impl Engine {
    /// Records the busy and idle time of a turn. Call it after every turn. Returns whether
    /// [`Self::is_overloaded`] has changed.
    pub fn record_turn(&mut self, busy: Duration, idle: Duration) -> bool {
        self.clients.record_turn(busy, idle)
    }

    /// Whether the shard is overloaded.
    ///
    /// It then refuses clients whose home shard it is, and the driver should defer costly work
    /// before [`Self::accepted`]. Connected clients are unaffected.
    #[must_use]
    pub const fn is_overloaded(&self) -> bool {
        self.clients.is_overloaded()
    }

    /// The randomized value of [`crate::admission::RETRY_AFTER`] for a temporary refusal.
    pub(super) fn retry_after(&mut self, reason: ReasonCode) -> Option<String> {
        let is_busy = reason == ReasonCode::ServerBusy;
        is_busy.then(|| (RETRY_S_MIN + self.rng.next() % RETRY_S_SPREAD).to_string())
    }

    /// Adds or updates a listener.
    ///
    /// Connected clients keep their negotiated settings, but get the new rate limits.
    ///
    /// # Panics
    ///
    /// If `listener` is neither an existing ID nor the next one.
    pub fn listen(&mut self, listener: ListenerId, settings: ListenerSettings) {
        let number = usize::from(listener.0);
        let limits = |it: &ListenerSettings| (it.limits_rates(), it.limits_deliveries());
        let (inbound, outbound) = limits(&settings);
        let is_known = number < self.clients.listeners.len();
        let had = is_known.then(|| limits(self.clients.listeners.of(listener)));
        // Only a first limit needs this pass: a connection has token buckets only if it needs them.
        if had.is_some_and(|had| inbound && !had.0 || outbound && !had.1) {
            for (_, connection) in self.clients.connections.iter_mut() {
                if connection.listener == listener && connection.session.is_some() {
                    connection.limit(inbound, outbound);
                    connection.plain &= !outbound;
                }
            }
        }
        self.clients.listeners.set(number, settings);
    }

    /// Records that a listener has stopped accepting connections.
    ///
    /// Its clients stay connected unless its settings say otherwise. In that case they are
    /// disconnected in batches, and pending CONNECTs are refused.
    pub fn stop_listening(&mut self, listener: ListenerId, now: Instant) {
        if self.clients.listeners.start_drain(listener) {
            self.clients.timers.schedule(now, TimerId::ListenerDrain);
        }
    }

    /// Disconnects the next batch of clients after [`Self::stop_listening`].
    pub(crate) fn continue_listener_drain(&mut self, now: Instant, out: &mut Outputs) {
        for number in 0..self.clients.listeners.len() {
            if let Some(Drain::From(index)) = *self.clients.listeners.drain_mut(number) {
                let left = self.drain_listener_from(number, index, now, out);
                *self.clients.listeners.drain_mut(number) = Some(left);
                if left != Drain::Over {
                    self.clients.timers.schedule(now, TimerId::ListenerDrain);
                }
            }
        }
    }

    fn drain_listener_from(
        &mut self,
        listener: usize,
        mut index: u32,
        now: Instant,
        out: &mut Outputs,
    ) -> Drain {
        for _ in 0..DRAINED_PER_TURN_MAX {
            let Some(key) = self.clients.connections.key_from(index) else {
                return Drain::Over;
            };
            index = key.index() + 1;
            let connection = self.clients.connections.get(key);
            let connection = connection.filter(|c| usize::from(c.listener.0) == listener);
            // A tunneled connection belongs to the listener of another node.
            if connection.is_none() || self.cluster.is_tunneled(key) {
                continue;
            }
            if self.clients.is_connected(key) {
                self.disconnect(key, ReasonCode::AdministrativeAction, now, out);
            } else {
                self.disconnect_proxied(key, ReasonCode::AdministrativeAction, now, out);
            }
        }
        Drain::From(index)
    }

    /// Authenticates a connection as a superuser before its CONNECT, with `mountpoint` in place of its listener's. A connection that
    /// is proxied to another node loses this.
    ///
    /// A mount point that is no valid attribute value grants nothing.
    pub fn grant_superuser(&mut self, connection: ConnectionKey, mountpoint: &str) {
        if let Some(connection) = self.clients.connections.get_mut(connection) {
            let mut grant = Grant {
                superuser: true,
                has_own_mountpoint: true,
                ..Grant::default()
            };
            if mountpoint.is_empty() || grant.attributes.set(Grant::OWN_MOUNTPOINT, mountpoint) {
                connection.pending_mut().authenticated = Some(Ok(grant.into()));
            }
        }
    }

    /// Attaches transport information to a connection before its CONNECT. Stale keys are ignored.
    pub fn set_transport_info(&mut self, connection: ConnectionKey, transport_info: TransportInfo) {
        let Some(connection) = self.clients.connections.get_mut(connection) else {
            return;
        };
        connection.tls = transport_info.tls;
        if let Some(peer) = transport_info.peer {
            connection.peer = peer.into();
        }
        if transport_info.is_foreign && connection.peer.ip().is_loopback() {
            let port = SocketAddr::from(connection.peer).port();
            connection.peer = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into();
        }
        if transport_info.process.is_some() {
            connection.pending_mut().process = transport_info.process;
        }
        if let Some(certificate) = &transport_info.certificate {
            connection.pending_mut().certificate = Some(Arc::clone(certificate));
        }
        if transport_info.username.is_some() || transport_info.client_id.is_some() {
            connection.pending_mut().transport_info = Some(Arc::new(transport_info));
        }
    }

    /// The first connection whose key has at least this index, with its listener.
    #[must_use]
    pub fn connection_from(&self, index: u32) -> Option<(ConnectionKey, ListenerId)> {
        let key = self.clients.connections.key_from(index)?;
        Some((key, self.clients.connections.get(key)?.listener))
    }

    /// Ends a connection whose certificate has been revoked. Stale keys are ignored.
    pub fn disconnect_revoked(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        self.clients.now = now;
        let Some(connection) = self.clients.connections.get(key) else {
            return;
        };
        if connection.session.is_some() {
            let why = Some("the certificate has been revoked");
            self.disconnect_because(key, ReasonCode::NotAuthorized, why, now, out);
        } else {
            // A DISCONNECT could precede the CONNACK, or interrupt a packet from another node.
            out.close(key);
            self.connection_lost(key, now, out);
        }
    }

    /// Handles a change of the peer address, and rechecks the session: bans and ACL rules may
    /// depend on it.
    pub(crate) fn handle_address_change(
        &mut self,
        key: ConnectionKey,
        peer: SocketAddr,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let before = core::mem::replace(&mut connection.peer, peer.into());
        let session = connection.session;
        if self.forward_event(key, TransportEvent::Moved(peer)) {
            return;
        }
        self.clients.counters.client_moved += 1;
        if let Some(session) = session {
            self.event_handler()
                .notify_moved(session, key, before.into());
            // NAT rebinding changes ports often, and no rule matches on ports.
            if before.ip() != peer.ip().to_canonical() {
                self.force_recheck(session, now, out);
            }
        }
    }

    /// Reports a connection that [`Self::accepted`] refused and the driver closed. Reports are rate
    /// limited; the excess is only counted.
    pub fn report_refused(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        refused: Refused,
        now: Instant,
        out: &mut Outputs,
    ) {
        let cause = match refused {
            Refused::Connections => RefusalCause::ListenerFull,
            Refused::Rate => RefusalCause::ListenerRate,
            // Memory pressure and the shutdown are logged already.
            Refused::Memory | Refused::Stopping => return,
        };
        self.report_attempt(listener, peer, (cause, ""), now, out);
    }

    /// Counts and reports a connection that the driver closed because of the client's address.
    pub fn deny_address(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.count_denied();
        let cause = RefusalCause::AddressDenied;
        self.report_attempt(listener, peer, (cause, ""), now, out);
    }

    /// Counts and reports a connection attempt that failed before [`Self::accepted`].
    pub fn report_attempt(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        (cause, detail): (RefusalCause, &str),
        now: Instant,
        out: &mut Outputs,
    ) {
        self.clients.now = now;
        self.clients
            .report_refusal(&Refusal::new(listener, peer, cause, detail), out);
    }

    /// Counts and reports why the driver is about to close a connection. Ignored once its CONNECT
    /// has been accepted or sent to another node.
    pub fn report_handshake(
        &mut self,
        key: ConnectionKey,
        (cause, detail): (RefusalCause, &str),
        now: Instant,
        out: &mut Outputs,
    ) {
        self.clients.now = now;
        if self.cluster.proxied_state(key).is_none() {
            self.clients.report_failed(key, (cause, None), detail, out);
        }
    }

    /// Why a listener takes no client now; see [`Self::has_room`].
    #[must_use]
    pub fn no_room_cause(&self, listener: ListenerId) -> RefusalCause {
        let settings = self.clients.listeners.of(listener);
        if settings.limiter.connections() >= settings.connections_max {
            RefusalCause::ListenerFull
        } else {
            RefusalCause::Overloaded
        }
    }

    /// Sets whether the CONNECT of a connection stops after authentication. Stale keys are ignored.
    ///
    /// A held CONNECT is refused as usual, or else answered with AUTH and left unconsumed. It stays
    /// on this shard and touches no session. After clearing the flag, the driver feeds a CONNECT
    /// **with the same credentials**, which are not checked again. The connect timeout applies.
    pub fn set_held(&mut self, connection: ConnectionKey, is_held: bool) {
        if let Some(connection) = self.clients.connections.get_mut(connection) {
            connection.pending_mut().is_held = is_held;
        }
    }
}
