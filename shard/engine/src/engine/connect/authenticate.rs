//! Authentication: by the shard's policy, or else by the control plane.

use wire_message::ClientId;
use wire_mqtt::{Connect, ReasonCode, UserProperties};

use crate::access::{AuthDecision, CredentialKind, Granted, Principal, TransportInfo};
use crate::clients::{Authorization, Clients, PendingPacket, Tenancy, Wait, limit};
use crate::engine::admin::Tracer;
use crate::engine::authorize::AclHandler;
use crate::interface::{ControlOutput, Credentials, DeniedAction, DenyReason, Outputs};
use crate::key::ConnectionKey;
use crate::limits::USER_PROPERTY_BYTES_MAX;
use crate::settings::ShardInfo;

/// Admits and authenticates a client, and runs its enhanced authentication exchange.
pub(crate) struct AuthHandler<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) tracer: &'a mut Option<Box<Tracer>>,
    pub(crate) info: &'a ShardInfo,
}

impl AuthHandler<'_> {
    /// Runs the admission checks, authenticates the client and authorizes its will.
    ///
    /// Returns `None` while waiting for the control plane. In an isolated tenant, `id` is replaced
    /// by the session's tenant-qualified ID.
    pub(super) fn admit_client(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        id: &mut ClientId,
        transport_info: Option<&TransportInfo>,
        out: &mut Outputs,
    ) -> Option<Result<Granted, ReasonCode>> {
        let client = &*id;
        let anonymous = (client, &Granted::default());
        if self.clients.rules.hooks.signals {
            self.clients.signal_connect(key, connect, client.as_str());
        }
        if self.refuses_for_overload(key) {
            let why = (DenyReason::Load, ReasonCode::ServerBusy);
            return Some(Err(self.deny_connect(key, connect, anonymous, why, out)));
        }
        let has_client_id = !connect.client_id.is_empty()
            || transport_info.is_some_and(|transport_info| transport_info.client_id.is_some());
        let client_id = has_client_id.then_some(client.as_str());
        if self.clients.exceeds_connect_rate(key, client_id) {
            let why = (DenyReason::ConnectRate, ReasonCode::ConnectionRateExceeded);
            return Some(Err(self.deny_connect(key, connect, anonymous, why, out)));
        }
        // Check the claimed username first, to avoid verifying a flapping client's password.
        let name = connect.username;
        if name.is_some() && self.clients.is_flapping(key, client.as_str(), name) {
            let why = (DenyReason::Flapping, ReasonCode::Banned);
            return Some(Err(self.deny_connect(key, connect, anonymous, why, out)));
        }
        let mut granted = match self.grant(key, connect, client, transport_info, out)? {
            Ok(granted) => granted,
            Err(reason) => return Some(Err(reason)),
        };
        let in_tenant = match self.id_in_tenant(key, connect, (client, &granted), out) {
            Ok(in_tenant) => in_tenant,
            Err(reason) => return Some(Err(reason)),
        };
        let connect = &granted.apply(connect);
        let user = connect.username.filter(|_| granted.is_user);
        let connecting = (client, &granted);
        let session = in_tenant.as_ref().unwrap_or(client);
        if self.clients.is_flapping(key, session.as_str(), user) {
            let why = (DenyReason::Flapping, ReasonCode::Banned);
            return Some(Err(self.deny_connect(key, connect, connecting, why, out)));
        }
        if !self.clients.has_safe_placeholders(key, connect, connecting) {
            let why = (DenyReason::Placeholder, ReasonCode::NotAuthorized);
            return Some(Err(self.deny_connect(key, connect, connecting, why, out)));
        }
        match self
            .acl_handler()
            .authorize_will(key, connect, client, &granted, out)
        {
            Authorization::Deferred => None,
            decided if decided.is_unavailable() => Some(Err(ReasonCode::ServerUnavailable)),
            decided if decided.allows_all() || self.clients.withhold_will(key) => {
                if let Some(in_tenant) = in_tenant {
                    granted.set_own_id(client);
                    *id = in_tenant;
                }
                Some(Ok(granted))
            }
            Authorization::Known(_) | Authorization::Disconnect => {
                Some(Err(ReasonCode::NotAuthorized))
            }
        }
    }

    /// Authenticates a client and loads its stored ACL rules. Returns `None` while waiting for the control plane.
    fn grant(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        client: &ClientId,
        transport_info: Option<&TransportInfo>,
        out: &mut Outputs,
    ) -> Option<Result<Granted, ReasonCode>> {
        let verdict = self.authenticate_client(key, connect, client, transport_info, out)?;
        let clients = &mut *self.clients;
        Some(match verdict {
            // The next attempt gets the user's current record.
            Ok(granted) if clients.is_login_revoked(key, connect, client, &granted) => {
                Err(ReasonCode::ServerUnavailable)
            }
            Ok(mut granted) if clients.authorizer.has_stored_rules() => clients
                .load_stored_rules(key, connect, client, &mut granted, out)?
                .map(|()| granted),
            Ok(granted) => Ok(granted),
            Err(reason) => {
                clients.counters.authentication_failure += 1;
                clients.raise_authentication(key, (client.as_str(), connect.username), Err(reason));
                Err(reason)
            }
        })
    }

    /// The ID of an authenticated client's session, if it belongs to an isolated tenant.
    ///
    /// # Errors
    ///
    /// The CONNACK reason code if a required tenant is missing or that ID is banned.
    fn id_in_tenant(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        (client, granted): (&ClientId, &Granted),
        out: &mut Outputs,
    ) -> Result<Option<ClientId>, ReasonCode> {
        let tenancy = self.clients.settings.tenancy(client, granted);
        let connect = &granted.apply(connect);
        let id = match tenancy {
            Tenancy::Global => return Ok(None),
            Tenancy::Refused => {
                let why = (DenyReason::Tenant, ReasonCode::NotAuthorized);
                return Err(self.deny_connect(key, connect, (client, granted), why, out));
            }
            Tenancy::Tenant(id) => id,
        };
        let (clients, time) = (&*self.clients, self.info.clock.at(self.clients.now));
        let principal = clients.connecting_principal(key, connect, client, granted);
        match principal.and_then(|principal| {
            clients
                .authorizer
                .session_disconnect_reason(&principal, &id, time)
        }) {
            None => Ok(Some(id)),
            Some(reason) => {
                let why = (DenyReason::Access, reason);
                Err(self.deny_connect(key, connect, (&id, granted), why, out))
            }
        }
    }

    /// Reports a denied CONNECT and returns its reason code.
    pub(super) fn deny_connect(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        connecting: (&ClientId, &Granted),
        why: (DenyReason, ReasonCode),
        out: &mut Outputs,
    ) -> ReasonCode {
        let principal = |clients: &Clients| clients.new_principal(key, connect, connecting);
        let clients = &mut *self.clients;
        clients.report_denial(principal, DeniedAction::Connect, why, out);
        if let Some(limit) = limit::of_deny_reason(why) {
            clients.set_limit(key, limit);
        }
        why.1
    }

    /// Authenticates a client. Returns `None` while waiting for the control plane.
    fn authenticate_client(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        client: &ClientId,
        transport_info: Option<&TransportInfo>,
        out: &mut Outputs,
    ) -> Option<Result<Granted, ReasonCode>> {
        let time = self.info.clock.at(self.clients.now);
        let is_name_verified = transport_info.is_some_and(|known| known.username.is_some());
        let pending = self.clients.connections.get(key)?.pending.as_ref();
        match pending.and_then(|it| it.authenticated.clone()) {
            None => {}
            Some(Err(reason)) => return Some(Err(reason)),
            Some(Ok(mut granted)) => {
                // The transport vouches for the user only if it supplied the username, not just a
                // client ID.
                granted.is_user |= is_name_verified;
                // Check bans again: one may have been added, or authentication may have changed the
                // identity.
                let connect = &granted.apply(connect);
                let principal = self
                    .clients
                    .connecting_principal(key, connect, client, &granted)?;
                let access = self.clients.authorizer.policy();
                // An overridden client ID does not escape a ban on the original one.
                let given = granted.client_id().map(|_| connect.client_id);
                let banned = given.and_then(|client| {
                    access.disconnect_reason(
                        &Principal {
                            client,
                            ..principal
                        },
                        time,
                    )
                });
                let Some(reason) = banned.or_else(|| access.disconnect_reason(&principal, time))
                else {
                    return Some(Ok(granted));
                };
                let (connecting, why) = ((client, &granted), (DenyReason::Access, reason));
                return Some(Err(self.deny_connect(key, connect, connecting, why, out)));
            }
        }
        let unverified = Granted {
            is_user: is_name_verified,
            ..Granted::default()
        };
        let method = connect.properties.authentication_method;
        let has_password = connect.password.is_some() || method.is_some();
        let kind = CredentialKind::new(has_password, transport_info.is_some());
        let principal = self
            .clients
            .connecting_principal(key, connect, client, &unverified)?;
        let policy = self.clients.authorizer.policy();
        match policy.authenticate(&principal, kind, time) {
            // [v5 4.12.0-1]: no authenticator is consulted, so the method is unsupported.
            AuthDecision::Accept if method.is_some() => {
                let why = (DenyReason::Method, ReasonCode::BadAuthenticationMethod);
                let connecting = (client, &unverified);
                return Some(Err(self.deny_connect(key, connect, connecting, why, out)));
            }
            AuthDecision::Accept => {
                let certificate = self.clients.certificate_of(key);
                return Some(Ok(Granted {
                    is_user: is_name_verified,
                    ..Granted::of(certificate)
                }));
            }
            AuthDecision::Refuse(reason) => {
                // The explanation depends on whether the client has a certificate.
                let refused = Granted {
                    is_user: is_name_verified,
                    ..Granted::of(self.clients.certificate_of(key))
                };
                let (connecting, why) = ((client, &refused), (DenyReason::Access, reason));
                return Some(Err(self.deny_connect(key, connect, connecting, why, out)));
            }
            AuthDecision::Defer => {}
        }
        self.request_authentication(key, connect, client, (kind, is_name_verified), out);
        None
    }

    /// Counts a successful authentication and raises its event.
    pub(super) fn count_authenticated(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        (client, granted): (&ClientId, &Granted),
    ) {
        let pending = self.clients.pending(key);
        let has_transport_identity = pending.is_some_and(|it| it.transport_info.is_some());
        // A listener may accept a client without verifying its password.
        let is_verified = pending.is_some_and(|it| it.authenticated.is_some());
        let has_proof =
            connect.password.is_some() || connect.properties.authentication_method.is_some();
        let is_known = granted.is_user || has_transport_identity || is_verified && has_proof;
        let counters = &mut self.clients.counters;
        counters.authentication_success += 1;
        counters.authentication_success_anonymous += u64::from(!is_known);
        let names = (client.as_str(), connect.username);
        let verdict = (granted.full.as_deref(), !is_known);
        self.clients.raise_authentication(key, names, Ok(verdict));
    }

    /// Sends an authentication request to the control plane.
    fn request_authentication(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        client: &ClientId,
        (kind, is_name_verified): (CredentialKind, bool),
        out: &mut Outputs,
    ) {
        self.clients.counters.client_authenticate += 1;
        let properties = &connect.properties;
        let data = properties.authentication_data;
        let step = properties
            .authentication_method
            .map(|method| self.next_auth_step(key, method, data));
        let certificate = self.clients.certificate_of(key);
        let user_properties = bounded_user_properties(properties.user_properties);
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let (listener, zone, peer) = (connection.listener, connection.zone, connection.peer.into());
        let pending = connection.pending_mut();
        pending.waiting = Some(Wait::Authenticated);
        pending.revocations = self.clients.revoked_users.version();
        let credentials = Credentials {
            client: client.clone(),
            username: connect.username.map(Into::into),
            password: connect.password.map(Into::into),
            version: connect.version,
            listener: self.clients.listeners.of(listener).name.clone(),
            zone: self.clients.listeners.zone_name(zone).into(),
            peer,
            process: pending.process,
            certificate,
            step,
            kind,
            is_name_verified,
            reauth_attributes: None,
            user_properties,
        };
        out.control(ControlOutput::Authenticate {
            connection: key,
            credentials,
        });
    }

    /// Whether to refuse a CONNECT because of overload. One that has a control plane reply already
    /// is exempt, since most of its cost is paid.
    fn refuses_for_overload(&mut self, key: ConnectionKey) -> bool {
        let pending = self.clients.pending(key);
        let is_refused =
            self.clients.is_overloaded() && !pending.is_some_and(PendingPacket::has_replies);
        self.clients.counters.client_overload_refused += u64::from(is_refused);
        is_refused
    }

    const fn acl_handler(&mut self) -> AclHandler<'_> {
        AclHandler {
            clients: self.clients,
            tracer: self.tracer,
        }
    }
}

/// The leading user properties that fit [`USER_PROPERTY_BYTES_MAX`], as input for client
/// attributes.
fn bounded_user_properties(properties: UserProperties<'_>) -> Box<[(Box<str>, Box<str>)]> {
    let mut left = USER_PROPERTY_BYTES_MAX;
    let fits = |(name, text): &(&str, &str)| {
        let rest = left.checked_sub(name.len() + text.len());
        left = rest.unwrap_or(0);
        rest.is_some()
    };
    let properties = properties.iter().take_while(fits);
    let pair = |(name, text): (&str, &str)| (name.into(), text.into());
    properties.map(pair).collect()
}
