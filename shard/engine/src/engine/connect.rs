//! CONNECT: validation, handover to the home shard, authentication, and the session.

mod accept;
mod authenticate;
mod disconnect;
mod enhanced_auth;
mod first_bytes;
mod hold;
mod home;
mod listeners;
mod normalize;
mod resume;
mod streams;
mod will;

use core::num::NonZeroU32;
use std::sync::Arc;

use shard_session::{Negotiated, negotiate};
use shard_topics::SubscriptionId;
use wire_message::{ClientId, Instant};
use wire_mqtt::{
    Connack, ConnackProperties, Connect, DecodeError, Packet, ReasonCode, UserProperties, Version,
    Will, connect_version,
};

use self::accept::{Accepted, success_properties};
use self::normalize::normalized;
use super::Engine;
use super::publish::split_delay;
use super::receive::Step;
use crate::access::{Granted, TransportInfo};
use crate::admission::RETRY_AFTER;
use crate::clients::{Clients, limit, reference};
use crate::interface::{Cause, DenyReason, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::metrics::RefusalCause;

pub(crate) use self::authenticate::AuthHandler;
pub(crate) use self::disconnect::Detach;
pub(crate) use self::first_bytes::{claimed_client_id, guess_protocol};
pub(crate) use self::resume::ResumeHandler;
pub use self::streams::StreamInfo;
pub(crate) use self::will::{PendingWills, WillHandler};

impl Engine {
    pub(super) fn handle_connect(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let transport_info = self.record_version(key, connect);
        if let Err(reason) = self.check_listener(key, connect.version) {
            self.clients
                .name_connecting(key, ClientId::new(connect.client_id));
            return self.refuse_connect(key, reason, None, now, out);
        }
        let transport_info = transport_info.as_deref();
        let connect = normalized(connect);
        let connect = &transport_info.map_or(connect, |info| info.apply(&connect));
        let settings = self.clients.settings_at(key).clone();
        let mqtt = settings.zone(self.clients.zone_at(key));
        let negotiated = match negotiate(connect, &mqtt.connect) {
            Ok(negotiated) => negotiated,
            Err(reason) => {
                let client = ClientId::new(connect.client_id);
                return self.refuse_client(key, (connect, &client), reason, now, out);
            }
        };
        let mut client = self.client_id(key, transport_info, &negotiated);
        if let Some(step) = self.relocate(key, &client, (connect, &negotiated), out) {
            return step;
        }
        if let Err(fault @ (_, reason)) = self.check_will(connect)
            && self.refuses_will(key, (connect, &client), fault, out)
        {
            return self.refuse_client(key, (connect, &client), reason, now, out);
        }
        let mut auth = self.auth_handler();
        let granted = match auth.admit_client(key, connect, &mut client, transport_info, out) {
            None => return Step::Parked,
            Some(Err(reason)) => {
                return self.refuse_client(key, (connect, &client), reason, now, out);
            }
            Some(Ok(granted)) if auth.is_held(key) => return auth.hold(key, granted, out),
            Some(Ok(granted)) => granted,
        };
        let renamed = granted.clone();
        let connect = &renamed.apply(connect);
        if let Some(reason) = self.deny_reason(key, connect, &negotiated, (&client, &granted)) {
            return self.reject(key, connect, (&client, &granted), reason, now, out);
        }
        if let Some(step) = self.acquire_place(key, connect, (&client, &granted), now, out) {
            return step;
        }
        let before = self.clients.store.journal().operations();
        let user = connect.username.filter(|_| granted.is_user);
        self.clients
            .record_takeover(key, client.as_str(), user, now);
        let old = match self.take_over(client.as_str(), negotiated.clean_start, now, out) {
            None => None,
            Some(old) => match self.reopen(key, connect, (&client, &granted), old, now, out) {
                Ok(resumed) => Some(resumed),
                Err(step) => return step,
            },
        };
        // Acquire the zone's permit after the takeover, which frees that of the old connection.
        let granted = match self.clients.permit(key, granted) {
            Ok(granted) => granted,
            Err(code) => return self.reject(key, connect, (&client, &renamed), code, now, out),
        };
        let accepted = Accepted {
            client: &client,
            granted,
            old,
            before,
        };
        self.accept_connect(key, connect, &negotiated, accepted, now, out);
        Step::Done
    }

    /// Acquires the client ID on this shard and in the cluster, and a place in the client's tenant. Returns `None` if the CONNECT may go on.
    fn acquire_place(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        connecting @ (client, granted): (&ClientId, &Granted),
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        if self.clients.park_before_takeover(key, client.as_str(), now) {
            return Some(Step::Parked);
        }
        if let Some(step) = self.acquire_in_cluster(key, client, out) {
            return Some(step);
        }
        if let Some(step) = self.check_owner(key, connect, connecting, now, out) {
            return Some(step);
        }
        // Without a grant, it has no tenant.
        granted.full.as_ref()?;
        let (reason, limit) = self.clients.admit_to_tenant(client, granted).err()?;
        let why = (DenyReason::Limit, reason);
        self.auth_handler()
            .deny_connect(key, connect, connecting, why, out);
        self.clients.set_limit(key, limit);
        Some(self.refuse_client(key, (connect, client), reason, now, out))
    }

    /// Refuses a client whose ID has another user's session, before that is resumed, taken over or discarded.
    fn check_owner(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        connecting @ (client, _): (&ClientId, &Granted),
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        let session = self.clients.find(client.as_str())?;
        let mut handler = self.resume_handler();
        let reason = match handler.is_foreign(key, connect, connecting, session, out) {
            None => return Some(Step::Parked),
            Some(Ok(false)) => return None,
            Some(Err(reason)) => reason,
            Some(Ok(true)) => {
                let pending = self.clients.connections.get_mut(key)?.pending_mut();
                pending.refusal_detail =
                    Some("the session of this client ID belongs to another user".into());
                let why = (DenyReason::Owner, ReasonCode::NotAuthorized);
                self.auth_handler()
                    .deny_connect(key, connect, connecting, why, out)
            }
        };
        Some(self.refuse_client(key, (connect, client), reason, now, out))
    }

    /// Records the version and maximum packet size needed to encode a refusal. Returns the
    /// transport info.
    fn record_version(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
    ) -> Option<Arc<TransportInfo>> {
        let connection = self.clients.connections.get_mut(key)?;
        connection.version = connect.version;
        let packet_bytes_max = connect.properties.maximum_packet_size;
        connection.packet_bytes_max = packet_bytes_max.map_or(u32::MAX, NonZeroU32::get);
        connection.pending.as_ref()?.transport_info.clone()
    }

    /// The reason, if any, to refuse an authenticated client.
    fn deny_reason(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        negotiated: &Negotiated<'_>,
        (client, granted): (&ClientId, &Granted),
    ) -> Option<ReasonCode> {
        if self.clients.lacks_memory_for(client) {
            return Some(ReasonCode::ServerBusy);
        }
        let unavailable = self.unavailable_reason(negotiated);
        unavailable.or_else(|| {
            let is_unlimited = negotiated.packet_bytes_max == u32::MAX;
            let fits =
                is_unlimited || self.connack_fits(key, connect, negotiated, granted.own_id(client));
            (!fits).then_some(ReasonCode::PacketTooLarge)
        })
    }

    /// Whether a client accepts packets as large as the CONNACK that it would get, \[v5 3.1.2-24\].
    fn connack_fits(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        negotiated: &Negotiated<'_>,
        client: &str,
    ) -> bool {
        let pending = self.clients.pending(key);
        let exchange = pending.and_then(|it| it.exchange.as_ref());
        let answer = exchange.and_then(|exchange| exchange.answer.as_deref());
        let limits = &self.clients.mqtt_at(key).connect;
        let connack = Packet::Connack(Connack {
            session_present: false,
            reason: ReasonCode::Success,
            properties: success_properties(connect, negotiated, client, answer, limits),
        });
        let limit = negotiated.packet_bytes_max;
        let encoded = connack.encode_within(connect.version, limit, &mut Vec::new());
        encoded.is_ok()
    }

    /// The reason to refuse a client during shutdown or store overload.
    fn unavailable_reason(&self, negotiated: &Negotiated<'_>) -> Option<ReasonCode> {
        if self.stopping.disconnects() {
            // The connection was being handed over while the shutdown closed the others.
            return Some(ReasonCode::ServerUnavailable);
        }
        let is_stored = negotiated.session_expiry.outlives_connection();
        (is_stored && self.clients.store.journal().is_overfull()).then_some(ReasonCode::ServerBusy)
    }

    /// Checks that the listener is open and allows this version, and that the node is not
    /// evacuating.
    ///
    /// # Specification
    ///
    /// \[v5 3.1.2-2\], \[v311 3.1.2-2\]; MQTT 5.0 section 4.11.
    fn check_listener(&self, key: ConnectionKey, version: Version) -> Result<(), ReasonCode> {
        let Some(connection) = self.clients.connections.get(key) else {
            return Ok(());
        };
        let listeners = &self.clients.listeners;
        let versions = &listeners.of(connection.listener).versions;
        if !versions.contains(&version) {
            return Err(ReasonCode::UnsupportedProtocolVersion);
        }
        if listeners.is_draining(connection.listener) {
            return Err(ReasonCode::ServerUnavailable);
        }
        let evacuation = self.clients.cluster.evacuation();
        let evacuation = evacuation.filter(|_| !self.cluster.is_tunneled(key));
        evacuation.map_or(Ok(()), |evacuation| Err(evacuation.reason))
    }

    /// Validates the will topic, independently of the client's permissions.
    fn check_will<'c>(&self, connect: &'c Connect<'c>) -> Result<(), (&'c Will<'c>, ReasonCode)> {
        let Some(will) = &connect.will else {
            return Ok(());
        };
        let checked = self.clients.check_topic(will.topic.as_str());
        checked.map_err(|reason| (will, reason))?;
        let now = self.info.clock.at(self.clients.now);
        if self.is_delayed_topic(will.topic)
            && split_delay(&self.clients.rules, will.topic, now).is_err()
        {
            return Err((will, ReasonCode::TopicNameInvalid));
        }
        Ok(())
    }

    /// Reports a will whose topic no client may use. Returns whether the client is refused for it.
    fn refuses_will(
        &mut self,
        key: ConnectionKey,
        (connect, client): (&Connect<'_>, &ClientId),
        (will, reason): (&Will<'_>, ReasonCode),
        out: &mut Outputs,
    ) -> bool {
        if self.clients.is_will_withheld(key) {
            return false;
        }
        let anonymous = (client, &Granted::default());
        let principal = |clients: &Clients| clients.new_principal(key, connect, anonymous);
        self.clients.deny_will(principal, will, reason, out);
        reason != ReasonCode::NotAuthorized || !self.clients.withhold_will(key)
    }

    /// Refuses an authenticated client, and reports a denial if a limit or overload is the cause.
    fn reject(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        connecting: (&ClientId, &Granted),
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let limits = [
            ReasonCode::ConnectionRateExceeded,
            ReasonCode::QuotaExceeded,
        ];
        if limits.contains(&reason) {
            self.auth_handler().deny_connect(
                key,
                connect,
                connecting,
                (DenyReason::Limit, reason),
                out,
            );
        } else if reason == ReasonCode::ServerBusy {
            self.auth_handler().deny_connect(
                key,
                connect,
                connecting,
                (DenyReason::Load, reason),
                out,
            );
            let is_store = self.clients.store.journal().is_overfull();
            let limit = if is_store {
                limit::STORE_BACKLOG
            } else {
                limit::MEMORY
            };
            self.clients.set_limit(key, limit);
        }
        self.refuse_client(key, (connect, connecting.0), reason, now, out)
    }

    /// The same as [`Self::refuse_connect`] for a client whose id is known.
    fn refuse_client(
        &mut self,
        key: ConnectionKey,
        (connect, client): (&Connect<'_>, &ClientId),
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients
            .raise_connack(key, (connect, client.as_str()), reason);
        let cause = (Cause::ConnectRefused, Some(reason));
        let limit = self.clients.pending(key).and_then(|it| it.limit);
        let limit = limit.or(limit::of_reason_code(reason));
        let limit = limit.or(limit::of_authentication(reason));
        let diagnostics = self.clients.diagnostics.recent_mut();
        diagnostics.note_with_limit(client.as_str(), cause, limit, None, now);
        let explained = self
            .clients
            .pending(key)
            .and_then(|it| it.refusal_detail.clone());
        let detail = limit.or(explained.as_deref()).unwrap_or_default();
        if let Some(mut refusal) = self
            .clients
            .refusal_of(key, RefusalCause::of(reason), detail)
        {
            refusal.reason = Some(reason);
            refusal.username = connect.username.unwrap_or_default();
            // An assigned ID differs with each attempt.
            if self.clients.pending(key).and_then(|it| it.client.as_ref()) != Some(client) {
                refusal.client = client.as_str();
            }
            if is_about_packet(reason) {
                self.clients.report_refusal(&refusal, out);
            } else {
                self.clients.note_refusal(&refusal);
            }
        }
        self.send_refusal(key, reason, None, now, out)
    }

    /// Reports and refuses a CONNECT.
    pub(super) fn refuse_connect(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        why: Option<&str>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let cause = (RefusalCause::of(reason), Some(reason));
        self.clients
            .report_failed(key, cause, why.unwrap_or_default(), out);
        self.send_refusal(key, reason, why, now, out)
    }

    /// Sends a failure CONNACK, with a retry delay where that helps, and closes the connection.
    ///
    /// # Specification
    ///
    /// \[v5 3.1.4-2\], \[v5 3.2.2-7\], \[v311 3.2.2-5\].
    pub(super) fn send_refusal(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        why: Option<&str>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let counters = &mut self.clients.counters;
        counters.packets_connect_received += 1;
        counters.client_connack += 1;
        counters.packets_connack_sent += 1;
        counters.packets_connack_error += 1;
        if matches!(
            reason,
            ReasonCode::BadUserNameOrPassword | ReasonCode::NotAuthorized
        ) {
            counters.packets_connack_auth_error += 1;
        }
        let evacuation = self.clients.cluster.evacuation();
        let after = self.retry_after(reason);
        let retry_after = after.as_deref().map(|after| [(RETRY_AFTER, after)]);
        let retry_after = retry_after
            .as_ref()
            .map(|retry_after| UserProperties::new(retry_after));
        let properties = ConnackProperties {
            reason_string: why,
            user_properties: retry_after.unwrap_or_default(),
            server_reference: reference(evacuation.as_deref(), reason),
            ..ConnackProperties::default()
        };
        let connack = Connack {
            session_present: false,
            reason,
            properties,
        };
        self.clients.send(key, &Packet::Connack(connack), out);
        self.close(key, now, out);
        Step::Last
    }

    /// Reports a connection that has no session, and closes it without a CONNACK.
    pub(super) fn fail_connect(
        &mut self,
        key: ConnectionKey,
        cause: RefusalCause,
        detail: &str,
        out: &mut Outputs,
    ) -> Step {
        self.clients.report_failed(key, (cause, None), detail, out);
        self.close(key, self.clients.now, out)
    }

    /// Refuses a malformed CONNECT. Sends a CONNACK only if the version has a code for the error.
    pub(super) fn refuse_malformed_connect(
        &mut self,
        key: ConnectionKey,
        packet: &[u8],
        error: DecodeError,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let (version, reason, why) = (
            connect_version(packet),
            error.reason_code(),
            error.to_string(),
        );
        if let Some(client) = claimed_client_id(packet) {
            self.clients.name_connecting(key, ClientId::new(client));
        }
        // A TLS record begins like a CONNECT with reserved flags.
        let (cause, detail) = if version.is_none() && error == DecodeError::ReservedFlags {
            ((RefusalCause::WrongProtocol, None), guess_protocol(packet))
        } else {
            ((RefusalCause::of(reason), Some(reason)), why.as_str())
        };
        self.clients.report_failed(key, cause, detail, out);
        let has_reason_code = match version {
            Some(Version::V5) => true,
            Some(Version::V31 | Version::V311) | None => error.v3_return_code().is_some(),
        };
        if !has_reason_code {
            return self.close(key, now, out);
        }
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.version = version.unwrap_or(Version::V311);
        }
        self.send_refusal(key, reason, Some(&why), now, out)
    }

    /// Loads a session for resumption and returns it with its denied subscriptions.
    ///
    /// # Errors
    ///
    /// The outcome of the CONNECT if it was parked or refused.
    fn reopen(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        connecting: (&ClientId, &Granted),
        session: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(SessionKey, Vec<SubscriptionId>), Step> {
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.pending_mut().resumed_session = Some(session);
        }
        let denied = match self
            .resume_handler()
            .denied_subscriptions(key, connect, connecting, session, out)
        {
            Some(Ok(denied)) => denied,
            Some(Err(reason)) => return Err(self.refuse_connect(key, reason, None, now, out)),
            None => return Err(Step::Parked),
        };
        if self.clients.must_load(session) {
            self.clients.park_for_load(key, now);
            self.load(session, key, now, out);
            return Err(Step::Parked);
        }
        if self.clients.needs_promotion(key, connect, session)
            && self.promote_session(key, session, now, out)
        {
            return Err(Step::Parked);
        }
        Ok((session, denied))
    }
}

/// Whether the content of the CONNECT is the reason. The code that denies a client for any other
/// reason also reports that denial, with the rule or the authenticator.
const fn is_about_packet(reason: ReasonCode) -> bool {
    matches!(
        reason,
        ReasonCode::ClientIdentifierNotValid
            | ReasonCode::PacketTooLarge
            | ReasonCode::PayloadFormatInvalid
            | ReasonCode::ProtocolError
            | ReasonCode::QosNotSupported
            | ReasonCode::RetainNotSupported
    )
}
