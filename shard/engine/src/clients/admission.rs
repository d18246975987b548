//! Connect rates, flapping detection, overload protection and the count of connected clients.

use core::time::Duration;

use wire_message::Instant;

use super::{Clients, Connection, Session};
use crate::key::{ConnectionKey, SessionKey};

impl Clients {
    /// Whether a CONNECT exceeds the connect rate of its client or address. It is charged once,
    /// however often it is retried. `client` is the presented client ID, if any.
    pub(crate) fn exceeds_connect_rate(
        &mut self,
        key: ConnectionKey,
        client: Option<&str>,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        let listener = self.listeners.of(connection.listener);
        let rates = (listener.client_connect_rate, listener.address_connect_rate);
        if rates == (None, None) {
            return false;
        }
        let address = self.seed.hash(&connection.peer.network());
        let pending = connection.pending_mut();
        if pending.charged || pending.has_replies() {
            return false;
        }
        pending.charged = true;

        let own = client.map(|client| self.seed.hash(client.as_bytes()) ^ address.rotate_left(32));
        let (own, address) = (own.zip(rates.0), rates.1.map(|rate| (address, rate)));
        let is_refused = !listener.limiter.admit_connect(own, address, self.now);
        self.counters.client_rate_refused += u64::from(is_refused);
        is_refused
    }

    /// Whether a client is banned for flapping. `user` is `None` if it is unauthenticated.
    pub(crate) fn is_flapping(
        &mut self,
        connection: ConnectionKey,
        client: &str,
        user: Option<&str>,
    ) -> bool {
        let is_enabled = self.mqtt_at(connection).flapping.is_some();
        let pending = self.pending(connection);
        if !is_enabled || pending.is_some_and(|it| it.is_same_user_takeover) {
            return false;
        }
        let flapping = self.admission.flapping_mut();
        let is_banned = flapping.is_banned(flapping.key(client, user), self.now);
        self.counters.client_flapping_refused += u64::from(is_banned);
        is_banned
    }

    /// Records a disconnect for flapping detection. Not called for a takeover by another user.
    pub(crate) fn record_disconnect(&mut self, key: SessionKey, now: Instant) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        if let Some(settings) = &self.settings.zone(session.zone).flapping {
            let flapping = self.admission.flapping_mut();
            let key = flapping.key(session.client.as_str(), session.user());
            let is_over = flapping.note(key, settings, now);
            self.counters.client_flapping += u64::from(is_over);
        }
    }

    /// Records an imminent session takeover, which counts as a disconnect if the user is the same.
    pub(crate) fn record_takeover(
        &mut self,
        connection: ConnectionKey,
        client: &str,
        user: Option<&str>,
        now: Instant,
    ) {
        if self.mqtt_at(connection).flapping.is_none() {
            return;
        }
        let known = self.find(client);
        let session = known.and_then(|key| Some((key, self.sessions.get(key)?)));
        if let Some((key, session)) = session
            && session.connection.is_some()
            && session.user() == user
        {
            self.record_disconnect(key, now);
            if let Some(connection) = self.connections.get_mut(connection) {
                connection.pending_mut().is_same_user_takeover = true;
            }
        }
    }

    /// Records the busy and idle time of a turn. Returns whether the overload state changed.
    pub(crate) fn record_turn(&mut self, busy: Duration, idle: Duration) -> bool {
        self.admission.record_turn(busy, idle, self.now)
    }

    pub(crate) const fn is_overloaded(&self) -> bool {
        self.admission.is_overloaded()
    }

    /// The number of connections that have a session.
    pub(crate) const fn live(&self) -> u64 {
        self.live
    }

    pub(crate) fn count_connected(&mut self, now: Instant) {
        self.admission.record_connect(now);
        self.live += 1;
        self.counters.client_connected += 1;
    }

    pub(crate) fn count_disconnected(&mut self, key: SessionKey, connection: &Connection) {
        self.live -= 1;
        self.counters.client_disconnected += 1;
        if let Some(permit) = self.sessions.get(key).and_then(Session::permit) {
            permit.count_traffic(connection.received, connection.sent);
        }
    }
}
