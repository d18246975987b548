//! Enhanced authentication, MQTT 5.0 section 4.12: the shard relays AUTH between a client and the control plane.
//!
//! CONNECT is consumed with the first step and kept until the last. A connected client may re-authenticate by the same method,
//! and is served as usual meanwhile.

use wire_message::{ClientId, Instant};
use wire_mqtt::{Auth, AuthProperties, Packet, PacketType, ReasonCode, Side, Version};

use super::authenticate::AuthHandler;
use crate::access::{CredentialKind, Grant, Granted};
use crate::clients::{Clients, EnhancedAuth, Wait};
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{
    AuthenticationStep, ControlOutput, Credentials, DeniedAction, DenyReason, Outputs, Violation,
};
use crate::key::ConnectionKey;

impl AuthHandler<'_> {
    fn enhanced_auth_mut(&mut self, key: ConnectionKey) -> Option<&mut EnhancedAuth> {
        let connection = self.clients.connections.get_mut(key)?;
        connection.pending.as_mut()?.exchange.as_deref_mut()
    }

    /// Sends a pending challenge in reply to CONNECT and saves the packet. Returns whether there
    /// was one.
    pub(crate) fn challenge_connect(
        &mut self,
        key: ConnectionKey,
        method: Option<&str>,
        bytes: &[u8],
        out: &mut Outputs,
    ) -> bool {
        let is_challenged = self.challenge(key, method, out);
        if is_challenged && let Some(exchange) = self.enhanced_auth_mut(key) {
            exchange.connect = Some(bytes.into());
        }
        is_challenged
    }

    /// Sends the authenticator's pending challenge, \[v5 4.12.0-2\]. Returns false if there is
    /// none.
    fn challenge(&mut self, key: ConnectionKey, method: Option<&str>, out: &mut Outputs) -> bool {
        let pending = self.clients.connections.get_mut(key);
        let Some(pending) = pending.and_then(|connection| connection.pending.as_mut()) else {
            return false;
        };
        // The final data goes in the packet that reports success.
        if pending.authenticated.is_some() {
            return false;
        }
        let exchange = pending.exchange.as_mut();
        let Some(data) = exchange.and_then(|exchange| exchange.answer.take()) else {
            return false;
        };
        self.send_auth(key, ReasonCode::ContinueAuthentication, method, &data, out);
        true
    }

    /// Sends AUTH with the method of CONNECT, \[v5 4.12.0-5\].
    fn send_auth(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        method: Option<&str>,
        data: &[u8],
        out: &mut Outputs,
    ) {
        let properties = AuthProperties {
            authentication_method: method,
            authentication_data: Some(data),
            ..AuthProperties::default()
        };
        self.clients.counters.packets_auth_sent += 1;
        let auth = Auth { reason, properties };
        self.clients.send(key, &Packet::Auth(auth), out);
    }

    /// Builds the next authentication step from the latest AUTH data, or initially that of CONNECT.
    pub(super) fn next_auth_step(
        &mut self,
        key: ConnectionKey,
        method: &str,
        first: Option<&[u8]>,
    ) -> AuthenticationStep {
        let exchange = self.enhanced_auth_mut(key);
        let later = exchange.and_then(|it| Some((it.client_data.take()?, it.auth_state.take())));
        let (data, auth_state) = later.unwrap_or_else(|| (first.unwrap_or_default().into(), None));
        AuthenticationStep {
            method: method.into(),
            data,
            auth_state,
        }
    }

    /// Ends the exchange and returns the server's final authentication data.
    pub(super) fn finish_enhanced_auth(&mut self, key: ConnectionKey) -> Option<Box<[u8]>> {
        let connection = self.clients.connections.get_mut(key)?;
        connection.pending.as_mut()?.exchange.take()?.answer
    }

    /// A connected client's identity and method. `None` if it did not use enhanced authentication.
    fn credentials_of(&self, key: ConnectionKey) -> Option<Credentials> {
        let connection = self.clients.connections.get(key)?;
        let session = self.clients.sessions.get(connection.session?)?;
        let method = session.grant()?.method.clone()?;
        Some(Credentials {
            client: ClientId::new(session.own_id()),
            username: session.username().map(Into::into),
            password: None,
            version: connection.version,
            listener: self.clients.listeners.of(connection.listener).name.clone(),
            zone: self.clients.listeners.zone_name(connection.zone).into(),
            peer: connection.peer.into(),
            process: None,
            certificate: session.grant()?.certificate.clone(),
            step: Some(AuthenticationStep {
                method,
                data: Box::default(),
                auth_state: None,
            }),
            kind: CredentialKind::Password,
            is_name_verified: false,
            reauth_attributes: Some(session.grant()?.attributes.clone()),
            user_properties: Box::default(),
        })
    }
}

impl Engine {
    /// Whether a client that is not connected may send such a packet now.
    ///
    /// # Specification
    ///
    /// \[v5 3.1.0-1\], \[v311 3.1.0-1\]; \[v5 3.1.2-30\]: AUTH and DISCONNECT only, once there is a method.
    pub(crate) fn is_expected(&self, key: ConnectionKey, first: u8) -> bool {
        let exchange = self.clients.pending(key);
        let exchange = exchange.and_then(|it| it.exchange.as_ref());
        let kind = first >> 4;
        if exchange.is_some_and(|exchange| exchange.connect.is_some()) {
            kind == PacketType::Auth as u8 || kind == PacketType::Disconnect as u8
        } else {
            kind == PacketType::Connect as u8
        }
    }

    /// Handles AUTH before CONNACK.
    ///
    /// # Specification
    ///
    /// \[v5 4.12.0-4\], \[v5 4.12.0-5\].
    pub(crate) fn handle_early_auth(
        &mut self,
        key: ConnectionKey,
        auth: &Auth<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let bytes = self
            .auth_handler()
            .enhanced_auth_mut(key)
            .and_then(|it| it.connect.take());
        let Some(bytes) = bytes else {
            return self.close(key, now, out);
        };
        let decoded = Packet::decode_lenient(&bytes, Version::V5, Side::Server);
        let Ok(Packet::Connect(connect)) = decoded else {
            unreachable!("the saved CONNECT is valid");
        };
        let method = connect.properties.authentication_method;
        if auth.properties.authentication_method != method
            || auth.reason != ReasonCode::ContinueAuthentication
        {
            self.clients.counters.packets_auth_received += 1;
            self.clients
                .name_connecting(key, ClientId::new(connect.client_id));
            return self.refuse_connect(key, ReasonCode::ProtocolError, None, now, out);
        }
        let step = if self.auth_handler().challenge(key, method, out) {
            Step::Done
        } else {
            if let Some(exchange) = self.auth_handler().enhanced_auth_mut(key) {
                let client_data = auth.properties.authentication_data;
                exchange.client_data = Some(client_data.unwrap_or_default().into());
            }
            self.handle_connect(key, &connect, now, out)
        };
        if matches!(step, Step::Done | Step::Last) {
            self.clients.counters.packets_auth_received += 1;
        }
        // If the exchange is still open, keep CONNECT for the next step.
        if let Some(exchange) = self.auth_handler().enhanced_auth_mut(key) {
            exchange.connect = Some(bytes);
        }
        step
    }

    /// Handles AUTH from a connected client: re-authentication.
    ///
    /// # Specification
    ///
    /// MQTT 5.0 section 4.12.1; \[v5 4.12.0-7\], \[v5 4.12.1-1\], \[v5 4.12.1-2\].
    pub(crate) fn handle_auth(
        &mut self,
        key: ConnectionKey,
        auth: &Auth<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let method = auth.properties.authentication_method;
        let Some(credentials) = self.auth_handler().credentials_of(key).filter(|known| {
            let step = known.step.as_ref();
            step.is_some_and(|step| Some(&*step.method) == method)
        }) else {
            self.clients.counters.packets_auth_received += 1;
            self.disconnect_violator(key, Violation::OtherAuthenticationMethod, now, out);
            return Step::Last;
        };
        let connection = self.clients.connections.get_mut(key);
        let verdict = connection.and_then(|c| c.pending.as_mut()?.authenticated.take());
        let is_over = verdict.is_some();
        let step = match verdict {
            Some(Ok(granted)) => {
                self.finish_reauthentication(key, method, &credentials, granted, now, out)
            }
            Some(Err(reason)) => self.fail_reauthentication(key, reason, now, out),
            None if self.auth_handler().challenge(key, method, out) => Step::Done,
            None => self.request_reauthentication(key, auth, credentials, now, out),
        };
        if !is_over && step != Step::Done {
            return step;
        }
        self.clients.counters.packets_auth_received += 1;
        if step == Step::Gone { Step::Last } else { step }
    }

    fn request_reauthentication(
        &mut self,
        key: ConnectionKey,
        auth: &Auth<'_>,
        mut credentials: Credentials,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return Step::Gone;
        };
        let pending = connection.pending_mut();
        let auth_state = pending
            .exchange
            .take()
            .and_then(|exchange| exchange.auth_state);
        // Starting over abandons the exchange in progress.
        let is_first = auth.reason == ReasonCode::ReAuthenticate;
        if !is_first && auth_state.is_none() {
            self.clients.counters.packets_auth_received += 1;
            self.disconnect_violator(key, Violation::UnexpectedAuth, now, out);
            return Step::Last;
        }
        pending.waiting = Some(Wait::Authenticated);
        if let Some(step) = &mut credentials.step {
            let client_data = auth.properties.authentication_data;
            step.data = client_data.unwrap_or_default().into();
            step.auth_state = auth_state.filter(|_| !is_first);
        }
        self.clients.counters.client_authenticate += 1;
        out.control(ControlOutput::Authenticate {
            connection: key,
            credentials,
        });
        Step::Parked
    }

    /// Completes a re-authentication and installs the new grant.
    fn finish_reauthentication(
        &mut self,
        key: ConnectionKey,
        method: Option<&str>,
        before: &Credentials,
        mut granted: Granted,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let connection = self.clients.connections.get(key);
        let Some(session_key) = connection.and_then(|connection| connection.session) else {
            return Step::Gone;
        };
        let Some(session) = self.clients.sessions.get_mut(session_key) else {
            return Step::Gone;
        };
        let named = |grant: &Grant| grant.username.clone();
        let grant = granted.full.as_deref();
        // The authenticated username must not change: the session, will and mount point belong to
        // it.
        let is_same = match grant.and_then(named) {
            Some(name) => Some(name) == before.username,
            None => session.grant().and_then(named).is_none(),
        };
        if !is_same {
            let principal = |clients: &Clients| clients.principal(session_key);
            let why = (DenyReason::Name, ReasonCode::NotAuthorized);
            self.clients
                .report_denial(principal, DeniedAction::Stay, why, out);
            return self.fail_reauthentication(key, ReasonCode::NotAuthorized, now, out);
        }
        let expires_at = grant.and_then(|grant| grant.expires_at);
        // A username verified by the transport stays verified.
        granted.is_user |= session.is_user();
        if let Some(before) = session.grant() {
            granted.keep(before);
        }
        session.set_grant(granted);
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.reauthenticated = true;
        }
        if let Some(at) = expires_at {
            let at = self.info.clock.instant(at);
            self.clients.arm_connection(key, at);
        }
        let data = self
            .auth_handler()
            .finish_enhanced_auth(key)
            .unwrap_or_default();
        self.auth_handler()
            .send_auth(key, ReasonCode::Success, method, &data, out);
        self.force_recheck(session_key, now, out);
        Step::Done
    }

    /// Disconnects after a failed re-authentication, with a code valid in DISCONNECT,
    /// \[v5 4.12.1-2\].
    fn fail_reauthentication(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let reason = if reason.fits(PacketType::Disconnect, Side::Client) {
            reason
        } else {
            ReasonCode::NotAuthorized
        };
        self.disconnect(key, reason, now, out)
    }
}
