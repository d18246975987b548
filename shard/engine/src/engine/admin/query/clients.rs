//! Looking up and listing clients.

use std::collections::BTreeSet;

use super::{LOOKUP_COST, PageBuilder, QueryHandler, SCAN_COST};
use crate::clients::{Connection, Session};
use crate::interface::{
    ClientFilter, ClientView, ConnectionView, ListCursor, ListPage, PageRequest,
};
use crate::key::SessionKey;

impl QueryHandler<'_> {
    pub(super) fn list_clients(&self, request: &PageRequest<ClientFilter>) -> ListPage<ClientView> {
        let mut builder = PageBuilder::new(request);
        let sessions = &self.clients.sessions;
        if let Some(client) = &request.filter.client {
            let key = self.clients.find(client);
            if let Some(key) = key.filter(|key| key.index() >= request.from.session)
                && let Some(session) = sessions.get(key)
                && self.matches(session, &request.filter)
            {
                builder.add_row(|| self.view(key, session));
            }
            return builder.page;
        }
        let work = if request.filter.needs_only_session() {
            SCAN_COST
        } else {
            LOOKUP_COST
        };
        let mut next = sessions.key_from(request.from.session);
        while let Some(key) = next.filter(|_| !builder.is_full()) {
            builder.work += work;
            if let Some(session) = sessions.get(key)
                && self.matches(session, &request.filter)
            {
                builder.add_row(|| self.view(key, session));
            }
            next = sessions.key_from(key.index() + 1);
        }
        builder.page.next = next.map(|key| ListCursor {
            session: key.index(),
            subscription: 0,
        });
        builder.page
    }

    pub(super) fn find_clients(&self, ids: &BTreeSet<Box<str>>) -> ListPage<ClientView> {
        let keys = ids.iter().filter_map(|id| self.clients.find(id));
        let views = keys.filter_map(|key| Some(self.view(key, self.clients.sessions.get(key)?)));
        ListPage {
            rows: views.collect(),
            skipped: 0,
            next: None,
        }
    }

    pub(crate) fn connection_of(&self, session: &Session) -> Option<&Connection> {
        self.clients.connections.get(session.connection?)
    }

    pub(crate) fn matches(&self, session: &Session, filter: &ClientFilter) -> bool {
        let id = session.client.as_str();
        let has = |part: &Option<Box<str>>, text: &str| {
            part.as_ref().is_none_or(|part| text.contains(&**part))
        };
        let is_connected = session.connection.is_some();
        if !has(&filter.client_part, id)
            || filter
                .connected
                .is_some_and(|expected| expected != is_connected)
        {
            return false;
        }
        if filter.queued_min > 0 && queued(session) < filter.queued_min {
            return false;
        }
        let created = || {
            self.info
                .clock
                .at(session.origin.created_at(self.clients.now))
        };
        let (since, until) = filter.created;
        if since.is_some_and(|it| created() < it) || until.is_some_and(|it| it < created()) {
            return false;
        }
        if filter.username.is_some() || filter.username_part.is_some() {
            let same = |name: &str| {
                filter
                    .username
                    .as_deref()
                    .is_none_or(|expected| expected == name)
            };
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
            let connected_at = self.info.clock.at(connection.accepted_at);
            let names =
                |it: &str| it == &**listener || it.ends_with(':') && listener.starts_with(it);
            filter.address.is_none_or(|it| it == connection.peer.ip())
                && filter.listener.as_deref().is_none_or(names)
                && filter.version.is_none_or(|it| it == connection.version)
                && filter
                    .clean_start
                    .is_none_or(|it| it == connection.clean_start)
                && filter.since.is_none_or(|it| it <= connected_at)
                && filter.until.is_none_or(|it| connected_at <= it)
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
        let stored_inflight = on_disk.map_or(0, |disk| disk.inflight());
        ClientView {
            client: session.client.clone(),
            username: session.username().map(Into::into),
            attributes: session
                .grant()
                .map_or_default(|grant| grant.attributes.clone()),
            mountpoint: session.mount().into(),
            connection: connection.ok_or_else(|| clock.at(session.detached_at)),
            last_address: self.clients.diagnostics.last_addresses().of(key),
            created_at: clock.at(session.origin.created_at(self.clients.now)),
            expiry_s: self.clients.expiry_of(session).interval_s(),
            is_stored: session.is_stored(),
            is_imported: session.is_imported(),
            subscriptions: session.subscriptions.len(),
            subscriptions_max: mqtt.subscriptions_max,
            inflight: session.outbound.len() + stored_inflight,
            inflight_max: mqtt.connect.inflight_max,
            queued: queued(session),
            unmeasured: self
                .clients
                .awaits_measuring(session)
                .then_some((self.info.shard, session.number)),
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
