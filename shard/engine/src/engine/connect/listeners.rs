//! Starting and stopping listeners, and overload protection for new connections.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::sync::Arc;

use wire_message::Instant;
use wire_mqtt::ReasonCode;

use crate::access::TransportInfo;
use crate::admission::{RETRY_S_MIN, RETRY_S_SPREAD};
use crate::clients::{Dismissal, Pending, TimerId};
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::limits::DISMISSED_PER_TURN_MAX;
use crate::settings::{ListenerId, ListenerSettings};

impl Engine {
    /// The driver's loop took `busy` for a turn, and then had nothing to do for `idle`. To be told after each turn. Whether
    /// the shard is overloaded from now on, or is no more: see [`Self::is_overloaded`].
    #[inline]
    pub fn turned(&mut self, busy: Duration, idle: Duration) -> bool {
        self.clients.admission.turned(busy, idle, self.clients.now)
    }

    /// Whether the shard can't keep up. It refuses clients whose sessions live here then, and a driver puts off what costs much
    /// before [`Self::accepted`]. Who is connected notices nothing.
    #[must_use]
    #[inline]
    pub const fn is_overloaded(&self) -> bool {
        self.clients.admission.is_overloaded()
    }

    /// Whether a client has to come later. One about whom others were asked already may stay: that was most of the work.
    pub(super) fn puts_off(&mut self, key: ConnectionKey) -> bool {
        let pending = self.clients.pending(key);
        let is_put_off = self.is_overloaded() && !pending.is_some_and(Pending::has_answers);
        self.clients.counters.client_overload_refused += u64::from(is_put_off);
        is_put_off
    }

    /// What goes with a refusal in [`crate::admission::RETRY_AFTER`], if it is one for now only.
    pub(super) fn retry_after(&mut self, reason: ReasonCode) -> Option<String> {
        let is_busy = reason == ReasonCode::ServerBusy;
        is_busy.then(|| (RETRY_S_MIN + self.rng.next() % RETRY_S_SPREAD).to_string())
    }

    /// Makes a listener known, or changes it. Its clients keep the terms on which they connected; limits on
    /// rates change for those who had any.
    ///
    /// # Panics
    ///
    /// If `listener` is neither known nor the next number.
    pub fn listen(&mut self, listener: ListenerId, settings: ListenerSettings) {
        let number = usize::from(listener.0);
        self.clients.listeners.set(number, settings);
    }

    /// The driver accepts nobody for a listener any more. Its clients stay, unless its settings say otherwise: then
    /// they are told to go, a share in each turn, and those whose CONNECT is still on its way are refused.
    pub fn stop_listening(&mut self, listener: ListenerId, now: Instant) {
        if self.clients.listeners.dismiss(listener) {
            self.clients.schedule(now, TimerId::Dismiss);
        }
    }

    /// Goes on with what [`Self::stop_listening`] began.
    pub(crate) fn dismiss_more(&mut self, now: Instant, out: &mut Outputs) {
        for number in 0..self.clients.listeners.len() {
            if let Some(Dismissal::From(index)) = *self.clients.listeners.dismissal_mut(number) {
                let left = self.dismiss_from(number, index, now, out);
                *self.clients.listeners.dismissal_mut(number) = Some(left);
                if left != Dismissal::Over {
                    self.clients.schedule(now, TimerId::Dismiss);
                }
            }
        }
    }

    fn dismiss_from(
        &mut self,
        listener: usize,
        mut index: u32,
        now: Instant,
        out: &mut Outputs,
    ) -> Dismissal {
        for _ in 0..DISMISSED_PER_TURN_MAX {
            let Some(key) = self.clients.connections.key_from(index) else {
                return Dismissal::Over;
            };
            index = key.index() + 1;
            let connection = self.clients.connections.get(key);
            let connection = connection.filter(|c| usize::from(c.listener.0) == listener);
            if connection.is_some_and(|connection| connection.session.is_some()) {
                self.disconnect(key, ReasonCode::AdministrativeAction, now, out);
            }
        }
        Dismissal::From(index)
    }

    /// Says who the client of a connection is whose CONNECT has not been fed yet. Void keys are ignored.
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

    /// The client of a connection has another address from now on. Bans and rules may be about addresses, so what it
    /// has is looked at again.
    // Rare, and large.
    #[inline(never)]
    pub(crate) fn moved(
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
        self.clients.counters.client_moved += 1;
        if let Some(session) = session {
            self.notify_moved(session, key, before.into());
            // Gateways give out another port many times a day, and no rule is about ports.
            if before.ip() != peer.ip().to_canonical() {
                self.recheck_anew(session, now, out);
            }
        }
    }
}
