//! Applying connect rates and flapping detection to a client.

use wire_message::Instant;

use super::Clients;
use crate::key::{ConnectionKey, SessionKey};

impl Clients {
    /// Whether a client that wants to connect has done so too often, or others from its address have. A CONNECT counts once,
    /// however often it is looked at. `client`: what it calls itself, if it does.
    pub(crate) fn comes_too_often(&mut self, key: ConnectionKey, client: Option<&str>) -> bool {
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
        if pending.charged || pending.has_answers() {
            return false;
        }
        pending.charged = true;

        let own = client.map(|client| self.seed.hash(client.as_bytes()) ^ address.rotate_left(32));
        let (own, address) = (own.zip(rates.0), rates.1.map(|rate| (address, rate)));
        let is_refused = !listener.limiter.admit_connect(own, address, self.now);
        self.counters.client_rate_refused += u64::from(is_refused);
        is_refused
    }

    /// Whether a client that wants to connect has come and gone too often, as this user; `None`: as nobody.
    pub(crate) fn is_flapping(
        &mut self,
        connection: ConnectionKey,
        client: &str,
        user: Option<&str>,
    ) -> bool {
        let is_watched = self.mqtt_at(connection).flapping.is_some();
        let pending = self.pending(connection);
        if !is_watched || pending.is_some_and(|it| it.succeeds) {
            return false;
        }
        let flapping = self.admission.flapping_mut();
        let is_banned = flapping.bans(flapping.key(client, user), self.now);
        self.counters.client_flapping_refused += u64::from(is_banned);
        is_banned
    }

    /// The client of a session has gone, for whatever reason but that somebody else is there in its place.
    pub(crate) fn note_departure(&mut self, key: SessionKey, now: Instant) {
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

    /// A client is about to take the connection of the one that has its client id. That one has gone if it is the same
    /// user.
    pub(crate) fn note_successor(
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
            self.note_departure(key, now);
            if let Some(connection) = self.connections.get_mut(connection) {
                connection.pending_mut().succeeds = true;
            }
        }
    }
}
