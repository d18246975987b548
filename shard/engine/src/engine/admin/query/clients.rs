//! Looking up and listing clients.

use super::{FAR, NEAR, QueryHandler, Search};
use crate::clients::{Connection, Session};
use crate::interface::{
    ClientFilter, ClientView, ConnectionView, ListCursor, ListPage, PageRequest,
};
use crate::key::SessionKey;

impl QueryHandler<'_> {
    pub(super) fn list_clients(&self, wanted: &PageRequest<ClientFilter>) -> ListPage<ClientView> {
        let mut search = Search::new(wanted);
        let sessions = &self.clients.sessions;
        if let Some(client) = &wanted.filter.client {
            let key = self.clients.find(client);
            if let Some(key) = key.filter(|key| key.index() >= wanted.from.session)
                && let Some(session) = sessions.get(key)
                && self.matches(session, &wanted.filter)
            {
                search.found(|| self.view(key, session));
            }
            return search.part;
        }
        let work = if wanted.filter.needs_only_session() {
            NEAR
        } else {
            FAR
        };
        let mut next = sessions.key_from(wanted.from.session);
        while let Some(key) = next.filter(|_| !search.is_over()) {
            search.work += work;
            if let Some(session) = sessions.get(key)
                && self.matches(session, &wanted.filter)
            {
                search.found(|| self.view(key, session));
            }
            next = sessions.key_from(key.index() + 1);
        }
        search.part.next = next.map(|key| ListCursor {
            session: key.index(),
            subscription: 0,
        });
        search.part
    }

    pub(crate) fn connection_of(&self, session: &Session) -> Option<&Connection> {
        self.clients.connections.get(session.connection?)
    }

    pub(crate) fn matches(&self, session: &Session, filter: &ClientFilter) -> bool {
        let id = session.client.as_str();
        let has = |part: &Option<Box<str>>, text: &str| {
            part.as_ref().is_none_or(|part| text.contains(&**part))
        };
        let is_there = session.connection.is_some();
        if !has(&filter.client_part, id) || filter.connected.is_some_and(|want| want != is_there) {
            return false;
        }
        if filter.queued_min > 0 && queued(session) < filter.queued_min {
            return false;
        }
        let created = || self.info.clock.at(session.created_at);
        let (since, until) = filter.created;
        if since.is_some_and(|it| created() < it) || until.is_some_and(|it| it < created()) {
            return false;
        }
        if filter.username.is_some() || filter.username_part.is_some() {
            let same = |name: &str| filter.username.as_deref().is_none_or(|want| want == name);
            let name = session.username();
            if !name.is_some_and(|name| same(name) && has(&filter.username_part, name)) {
                return false;
            }
        }
        if !filter.needs_connection() {
            return true;
        }
        self.connection_of(session).is_some_and(|connection| {
            let listener = &self.clients.listeners.of(connection.listener).name;
            let came = self.info.clock.at(connection.accepted_at);
            let names =
                |it: &str| it == &**listener || it.ends_with(':') && listener.starts_with(it);
            filter.address.is_none_or(|it| it == connection.peer.ip())
                && filter.listener.as_deref().is_none_or(names)
                && filter.version.is_none_or(|it| it == connection.version)
                && filter
                    .clean_start
                    .is_none_or(|it| it == connection.clean_start)
                && filter.since.is_none_or(|it| it <= came)
                && filter.until.is_none_or(|it| came <= it)
        })
    }

    pub(crate) fn view(&self, key: SessionKey, session: &Session) -> ClientView {
        let mqtt = self.clients.settings.zone(session.zone);
        let clock = self.info.clock;
        let connection = self.connection_of(session).map(|connection| {
            let listener = self.clients.listeners.of(connection.listener);
            ConnectionView {
                peer: connection.peer.into(),
                listener: listener.name.clone(),
                version: connection.version,
                clean_start: connection.clean_start,
                tls: connection.tls,
                inflight_limit: session.outbound.window(),
                keep_alive_s: connection.keep_alive.interval_s(mqtt.keep_alive_percent),
                since: clock.at(connection.accepted_at),
                received: connection.received,
                sent: connection.sent,
            }
        });
        let on_disk = session.disk.as_ref();
        let flying = on_disk.map_or(0, |disk| disk.inflight());
        ClientView {
            client: session.client.clone(),
            username: session.username().map(Into::into),
            attributes: session
                .grant()
                .map(|grant| grant.attributes.clone())
                .unwrap_or_default(),
            mountpoint: session.mount().into(),
            connection: connection.ok_or_else(|| clock.at(session.detached_at)),
            last_address: self.clients.diagnostics.last_addresses().of(key),
            created_at: clock.at(session.created_at),
            expiry_s: session.expiry.interval_s(),
            is_stored: session.is_stored(),
            subscriptions: session.subscriptions.len(),
            subscriptions_max: mqtt.subscriptions_max,
            inflight: session.outbound.len() + flying,
            inflight_max: mqtt.connect.inflight_max,
            queued: queued(session),
            queued_max: mqtt.queue.messages_max,
            awaiting_release: session.inbound.awaited(),
            awaiting_release_max: mqtt.inbound.awaited_max,
        }
    }
}

/// The length of a session's queue, in memory and on disk.
fn queued(session: &Session) -> u64 {
    session.queue.len() as u64 + session.disk.as_ref().map_or(0, |disk| disk.entries())
}
