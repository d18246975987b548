//! Accepting a CONNECT: the former session is ended or resumed, and CONNACK is sent.

use shard_rules::Signal;
use shard_session::{
    ConnectLimits, Inbound, KeepAlive, Negotiated, Outbound, Queue, Subscriptions,
};
use shard_topics::{Mark, SubscriptionId};
use store_model::{ExpirySource, Number};
use wire_message::{ClientId, Instant};
use wire_mqtt::{Connack, ConnackProperties, Connect, Packet, ReasonCode};

use super::disconnect::{Detach, TAKEN_OVER};
use crate::access::{Granted, UserKey};
use crate::clients::{Identity, Origin, Placeholders, Session, UNARMED};
use crate::engine::Engine;
use crate::engine::cluster::SessionEvent;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::QueuedPacket as Waiting;
use crate::routing::index;
use crate::settings::{Durability, Zone};
use crate::subscribing::Requested;

/// A client that may connect.
pub(super) struct Accepted<'a> {
    pub(super) client: &'a ClientId,
    /// The authentication result.
    pub(super) granted: Granted,
    /// The session to resume, if any, and its denied subscriptions.
    pub(super) old: Option<(SessionKey, Vec<SubscriptionId>)>,
    /// The journal's operation count before this CONNECT.
    pub(super) before: u64,
}

impl Engine {
    pub(super) fn accept_connect(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        negotiated: &Negotiated<'_>,
        accepted: Accepted<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Accepted {
            client,
            granted,
            old,
            before,
        } = accepted;
        self.clients.counters.packets_connect_received += 1;
        self.clients.counters.client_connack += 1;
        self.auth_handler()
            .count_authenticated(key, connect, (client, &granted));
        let session_present = old.is_some();
        let identity = self.clients.identity(key, connect, (client, &granted));
        let (session, mut denied) = match old {
            Some(old) => old,
            None => (
                self.new_session(key, client.clone(), negotiated, now),
                Vec::new(),
            ),
        };
        self.session_event(session, SessionEvent::Accepted(key, client));
        self.apply_negotiated(key, session, negotiated, now);
        self.attach(key, session, negotiated, identity, now);
        denied.retain(|id| !self.recheck_handler().try_filter(session, *id));
        if session_present {
            self.clients.arm_release(session);
        }
        self.clients.write_session(session);
        self.will_handler().set_will(session, connect, now, out);
        let ids = (client, granted.own_id(client));
        if !self.clients.settings_at(key).auto_subscribe.is_empty() {
            self.clients.hold_connack(key);
        }
        self.send_connack(
            key,
            connect,
            negotiated,
            (ids, before),
            session_present,
            out,
        );
        // After CONNACK, which must not wait for this write.
        if connect.will.is_some() {
            self.session_event(session, SessionEvent::WillSet);
        }
        self.will_handler().record_will(session, now);
        self.will_handler().park_behind_will(key, session, now);
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.is_bridge = connect.is_bridge;
            connection.clean_start = negotiated.clean_start;
        }
        if session_present {
            self.clients.counters.session_resumed += 1;
            self.withhold_on_resume(session, &denied, now, out);
            self.set_group_presence(session, true, out);
            self.clients.signal(session, Signal::Resumed);
        } else {
            self.clients.signal(session, Signal::Created);
        }
        self.event_handler()
            .notify_connected((key, session), connect, negotiated);
        self.clients
            .raise_connack(key, (connect, client.as_str()), ReasonCode::Success);
        self.add_auto_subscriptions(key, session, now, out);
        if let Some(interval) = self.retry_interval(session) {
            self.clients.arm_session(session, now + interval);
        }
        self.pump(session, now, out);
    }

    /// Closes the client's previous connection and returns the session to resume, if any.
    ///
    /// # Specification
    ///
    /// \[v5 3.1.4-3\], \[v311 3.1.4-2\]: the older connection is closed with 0x8E. \[v5 3.1.2-4\]:
    /// Clean Start discards the session. A session with expiry 0 ends with that connection.
    pub(crate) fn take_over(
        &mut self,
        client: &str,
        clean_start: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<SessionKey> {
        let session = self.clients.find(client)?;
        let connection = self.clients.sessions.connection_of(session);
        if clean_start {
            self.clients.signal(session, Signal::Discarded);
        } else if connection.is_some() {
            self.clients.signal(session, Signal::TakenOver);
        }
        if let Some(connection) = connection {
            self.clients.counters.session_takenover += 1;
            self.clients
                .send_disconnect(connection, ReasonCode::SessionTakenOver, None, out);
            out.close(connection);
            let how = if clean_start {
                self.clients.set_emqx_reason(connection, "discarded");
                Detach::Lost
            } else {
                Detach::TakenOver
            };
            self.forget_connection(connection, how, TAKEN_OVER, now, out);
        }
        self.clients.sessions.get(session)?;
        if clean_start {
            self.clients.counters.session_discarded += 1;
            self.close_loading(session, now, out);
            self.end_session(session, now, out);
            return None;
        }
        Some(session)
    }

    fn new_session(
        &mut self,
        connection: ConnectionKey,
        client: ClientId,
        negotiated: &Negotiated<'_>,
        now: Instant,
    ) -> SessionKey {
        self.clients.counters.session_created += 1;
        let publisher = self.clients.publisher_id(client.as_str());
        let persistent = negotiated.session_expiry.outlives_connection();
        let is_stored = persistent && self.clients.is_durable_listener(connection);
        let number = if is_stored {
            self.clients.store.journal_mut().take_number()
        } else {
            Number(0)
        };
        let number = self.clients.session_number(connection, number);
        self.clients.insert(Session {
            client,
            connection: None,
            publisher,
            subscriptions: Subscriptions::new(),
            outbound: Outbound::new(negotiated.window),
            queue: Queue::new(),
            inbound: Inbound::new(),
            extras: None,
            disk: None,
            number,
            armed: UNARMED,
            origin: Origin::new(now, None),
            detached_at: now,
            expiry: negotiated.session_expiry,
            expiry_source: ExpirySource::Client,
            mark: if is_stored {
                Mark::Persistent
            } else {
                Mark::Transient
            },
            zone: Zone::default(),
            never_loaded: false,
        })
    }

    fn apply_negotiated(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        negotiated: &Negotiated<'_>,
        now: Instant,
    ) {
        let percent = self.clients.mqtt_at(key).keep_alive_percent;
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        connection.session = Some(session);
        connection.keep_alive = KeepAlive::new(negotiated.keep_alive_s, percent, now);
        connection.packet_bytes_max = negotiated.packet_bytes_max;
        connection.topic_alias_max = negotiated.alias_out_max;
        let listener = self.clients.listeners.of(connection.listener);
        connection.unsent_max = connection.unsent_max.min(listener.unsent_bytes_max);
        connection.strict =
            self.clients.store.journal().is_on() && listener.durability == Durability::Strict;
        connection.limit(listener.limits_rates(), listener.limits_deliveries());
        if let Some(due) = connection.keep_alive.due(now) {
            self.clients.arm_connection(key, due);
        }
    }

    /// Binds a session to its new connection, with the client's identity and negotiated limits.
    fn attach(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        negotiated: &Negotiated<'_>,
        identity: Identity,
        now: Instant,
    ) {
        self.clients.count_connected(now);
        let addresses = self.clients.diagnostics.last_addresses_mut();
        addresses.remove(session);
        self.clients.filtered.remove(session);
        if let Some(connection) = self.clients.connections.get_mut(key) {
            // Date the connection from now, so that it begins after the one that it replaces has
            // ended.
            let took = now.since(core::mem::replace(&mut connection.accepted_at, now));
            self.clients.latencies.connect.count(took, 1);
        }
        let (zone, expiry_source) = (self.clients.zone_at(key), self.clients.expiry_source(key));
        let grant = identity.grant.full.as_ref();
        if let Some(tenant) = grant.and_then(|grant| grant.tenant.as_ref())
            && let Some(connection) = self.clients.connections.get_mut(key)
        {
            connection.limit_shared(tenant);
        }
        if let Some(expires_at) = grant.and_then(|grant| grant.expires_at) {
            let expires_at = self.info.clock.instant(expires_at);
            self.clients.arm_connection(key, expires_at);
        }
        // Retries need the in-flight messages to be kept.
        let has_retries = self.clients.settings.mqtt.retry_interval.is_some();
        let (session_key, username) = (session, identity.username.as_deref());
        let is_account = identity.grant.account() == Some(UserKey::Username);
        let owner = self.clients.owner(username, is_account);
        let Some(session) = self.clients.sessions.get_mut(session) else {
            return;
        };
        session.origin.set_owner(owner);
        session.zone = zone;
        session.connection = Some(key);
        session.set_identity(identity);
        session.update_tenant();
        (session.expiry, session.expiry_source) = (negotiated.session_expiry, expiry_source);
        session.outbound.resume(negotiated.window);
        session.outbound.set_adaptive(negotiated.is_window_adaptive);
        session
            .outbound
            .set_keeps(has_retries || negotiated.session_expiry.outlives_connection());
        session.inbound.resume(now);
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.mounted = !session.mount().is_empty();
        }
        self.clients.update_plain(session_key);
    }

    fn send_connack(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        negotiated: &Negotiated<'_>,
        ((client, own_id), before): ((&ClientId, &str), u64),
        session_present: bool,
        out: &mut Outputs,
    ) {
        let settings = self.clients.settings_at(key).clone();
        let limits = &settings.zone(self.clients.zone_at(key)).connect;
        // [v5 4.12.0-5], [v5 4.12.0-6].
        let method = connect.properties.authentication_method;
        let answer = method.and_then(|_| self.auth_handler().finish_enhanced_auth(key));
        let connack = Connack {
            session_present,
            reason: ReasonCode::Success,
            properties: success_properties(connect, negotiated, own_id, answer.as_deref(), limits),
        };
        self.clients.counters.packets_connack_sent += 1;
        let start = out.bytes.len();
        let limit = negotiated.packet_bytes_max;
        let packet = Packet::Connack(connack);
        let encoded = packet.encode_within(connect.version, limit, &mut out.bytes);
        if encoded.is_ok() {
            let length = index(out.bytes.len() - start);
            let mut written = self.clients.store.waits_since(before);
            written.join(&self.clients.waits_ended(client));
            let waits = self.clients.if_strict(key, written);
            let connack = Waiting::Connack(length);
            self.clients.enqueue_packet(key, waits, connack, start, out);
        }
    }

    fn add_auto_subscriptions(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) {
        let settings = self.clients.settings_at(key).clone();
        if settings.auto_subscribe.is_empty() {
            return;
        }
        let (Some(connection), Some(state)) = (
            self.clients.connections.get(key),
            self.clients.sessions.get(session),
        ) else {
            return;
        };
        let (client, username) = (state.own_id(), state.username().unwrap_or(""));
        let placeholders = Placeholders {
            client,
            username,
            peer: connection.peer.into(),
            grant: state.grant(),
        };
        let automatic = settings.auto_subscribe.iter();
        let filled: Vec<(String, shard_topics::Subscription)> = automatic
            .map(|auto| (placeholders.fill(&auto.filter), auto.subscription()))
            .collect();
        let requested: Vec<Requested<'_>> = filled
            .iter()
            .map(|(text, s)| Requested {
                text,
                subscription: *s,
            })
            .collect();
        self.subscribe_automatically(key, session, &requested, now, out);
    }
}

/// The properties of a successful CONNACK. `answer` is the final enhanced authentication data.
pub(super) fn success_properties<'a>(
    connect: &Connect<'a>,
    negotiated: &Negotiated<'_>,
    client: &'a str,
    answer: Option<&'a [u8]>,
    limits: &'a ConnectLimits,
) -> ConnackProperties<'a> {
    let requested = connect.properties.session_expiry_interval_s;
    ConnackProperties {
        assigned_client_id: negotiated.client_id.is_none().then_some(client),
        authentication_method: connect.properties.authentication_method,
        authentication_data: answer,
        ..negotiated.connack_properties(requested, limits)
    }
}
