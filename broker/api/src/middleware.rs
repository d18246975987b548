//! Authentication, authorization, rate limiting and auditing of API requests.

mod recording;
mod revocation;
mod tenancy;

use core::convert::Infallible;
use core::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::{ConnectInfo, FromRequestParts, MatchedPath, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker_control::{Authenticated, BrokerHandle, FromNode};
use broker_integration::Integration;
use ipnet::IpNet;
use shard_session::Rate;
use tracing::info;

use self::recording::Recording;
pub(crate) use self::revocation::enforce_revocation;
pub(crate) use self::tenancy::{describe_tenant, select_tenant};
use crate::audit::Audit;
use crate::auth::{
    Caller, GENERATED_SECRET_LENGTH, KeyRing, LiveConfig, Lockout, RateLimiter, Tokens, WatchSlots,
    basic_credentials,
};
use crate::cluster;
use crate::operation::{Access, AuditedRequests, Declaration, Declarations};
use crate::request::{ErrorCode, Problem, time};

/// The settings and shared state of the API.
#[derive(Clone, Debug)]
pub struct ApiSettings {
    /// The API keys from key files.
    pub keys: KeyRing,
    /// The rules, schemas and bridges.
    pub integration: Integration,
    /// The users and keys of the configuration, and its access lists.
    pub live: LiveConfig,
    /// Whether the web dashboard answers the paths that are not the API's.
    pub serves_dashboard: bool,
    /// Size limit of a request body. A larger one gets 413.
    pub body_bytes_max: usize,
    /// Request rate per caller; `None` for unlimited. Excess requests wait for up to a second, then get 429.
    pub request_rate: Option<Rate>,
    /// Networks that may scrape metrics without credentials.
    pub metrics_for: Vec<IpNet>,
    /// Directory for traces and the audit log. Without one, traces are unavailable and changes are only logged.
    pub data_dir: Option<PathBuf>,
}

/// The credentials, limits and audit log of the API. Clones share their state.
#[derive(Clone)]
pub(crate) struct ApiAuth {
    broker: BrokerHandle,
    pub(crate) keys: KeyRing,
    pub(crate) live: LiveConfig,
    pub(crate) lockout: Arc<Lockout>,
    pub(crate) tokens: Tokens,
    pub(crate) limiter: Arc<RateLimiter>,
    pub(crate) audit: Audit,
    pub(crate) watch_slots: WatchSlots,
    metrics_for: Arc<[IpNet]>,
}

/// Extracts the client's IP address, if it is known.
pub(crate) struct Peer(pub(crate) Option<IpAddr>);

impl<S: Sync> FromRequestParts<S> for Peer {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Infallible> {
        let info = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        Ok(Self(info.map(|ConnectInfo(address)| address.ip())))
    }
}

/// The bearer token of a request.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let header = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = header.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// The `Authorization` header for a token that is offered as a WebSocket subprotocol, since browsers can set no other header.
fn offered_token(headers: &HeaderMap) -> Option<HeaderValue> {
    let offers = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let token = offers
        .split(',')
        .find_map(|it| it.trim().strip_prefix("bearer."))?;
    let token = String::from_utf8(hex::decode(token).ok()?).ok()?;
    HeaderValue::try_from(format!("Bearer {token}")).ok()
}

impl ApiAuth {
    /// Opens the audit log on the current runtime.
    pub(crate) fn new(broker: BrokerHandle, settings: &ApiSettings) -> Self {
        Self {
            audit: Audit::open(settings.data_dir.as_deref(), &broker, &settings.integration),
            broker,
            keys: settings.keys.clone(),
            live: settings.live.clone(),
            lockout: Arc::default(),
            tokens: Tokens::default(),
            limiter: Arc::new(RateLimiter::new(settings.request_rate)),
            watch_slots: WatchSlots::default(),
            metrics_for: settings.metrics_for.as_slice().into(),
        }
    }

    /// Checks an API key; `None` if it is wrong. Fails after too many wrong secrets for this name from this address.
    pub(crate) fn authenticate_key(
        &self,
        address: Option<IpAddr>,
        name: &str,
        secret: &str,
    ) -> Result<Option<Caller>, Problem> {
        let stored = || {
            self.live
                .accounts()
                .keys
                .authenticate(name, secret, time::now())
        };
        let verify = || {
            self.keys
                .authenticate(name, secret, time::now())
                .or_else(stored)
        };
        // Generated secrets are too long to guess. Exempting them keeps an attacker from locking their owner out.
        if secret.len() >= GENERATED_SECRET_LENGTH {
            return Ok(verify());
        }
        self.limiter.attempt(address, name, verify)
    }

    /// The owner of a token, with its current permissions.
    fn authenticate_token(&self, token: &str) -> Option<Caller> {
        match self.tokens.look_up(token, self.limiter.now()) {
            None => self.live.accounts().verify(token, time::now()),
            Some(caller) => self.revalidate(&caller),
        }
    }

    /// Whether this request needs no credentials.
    fn is_open(&self, access: Access, address: Option<IpAddr>, request: &Request) -> bool {
        match access {
            Access::Public | Access::Probe => true,
            Access::Scraper => {
                is_in_networks(address, &self.metrics_for)
                    || !self.broker.latest_config().prometheus.enable_basic_auth
            }
            Access::Node => request.extensions().get::<FromNode>().is_some(),
            Access::Administrator | Access::Viewer | Access::Publisher | Access::AnyRole => false,
        }
    }

    /// Authenticates a request by its bearer token or basic credentials.
    fn authenticate(
        &self,
        headers: &HeaderMap,
        address: Option<IpAddr>,
    ) -> Result<Caller, Problem> {
        if let Some(token) = bearer(headers) {
            let caller = self.authenticate_token(token);
            let message = "the token is invalid or has expired: log in again";
            return caller.ok_or_else(|| Problem::new(ErrorCode::BadApiKeyOrSecret, message));
        }
        let header = headers.get(header::AUTHORIZATION);
        let pair = header.and_then(|header| basic_credentials(header.to_str().ok()?));
        let caller = match &pair {
            Some((name, secret)) => self.authenticate_key(address, name, secret)?,
            None => None,
        };
        let message = "send an API key: basic authentication with its name and secret";
        caller.ok_or_else(|| Problem::new(ErrorCode::BadApiKeyOrSecret, message))
    }
}

/// The outermost middleware: finds the operation's declaration, identifies the caller, and applies its rate limit, role and scopes.
pub(crate) async fn authenticate_request(
    State((auth, declarations)): State<(ApiAuth, Arc<Declarations>)>,
    mut request: Request,
    next: Next,
) -> Response {
    let matched = request.extensions().get::<MatchedPath>().cloned();
    let declared = declarations.of(request.method(), matched.as_ref().map(MatchedPath::as_str));
    if matched.is_some() {
        request.extensions_mut().insert(declared);
        request.extensions_mut().insert(declared.cluster);
    }
    let address = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let address = address.map(|ConnectInfo(address)| address.ip());
    if declared.access == Access::Probe {
        // Treat invalid credentials as none, or a probe with an expired key would take the broker out of service.
        let caller = cluster::caller(&request).filter(|it| auth.reauthorize(it).is_ok());
        let caller = caller.or_else(|| auth.authenticate(request.headers(), address).ok());
        let caller = caller.filter(|it| it.tenant.is_none());
        if let Some(caller) = caller.filter(|it| declared.access.allows(it.role, request.method()))
        {
            request.extensions_mut().insert(Authenticated);
            request.extensions_mut().insert(caller);
        }
        return next.run(request).await;
    }
    if auth.is_open(declared.access, address, &request) {
        return run_open(&auth, declared, address, request, next).await;
    }
    if let Some(caller) = cluster::caller(&request) {
        // The forwarding node rate-limits and audits the request, but it may have missed a revocation.
        if let Err(problem) = auth.reauthorize(&caller) {
            return problem.into_response();
        }
        request.extensions_mut().insert(caller.clone());
        let run = async move { run_to_effect(&auth, &caller, declared, request, next).await };
        return run_detached(run).await;
    }
    if declared.is_websocket
        && let Some(token) = offered_token(request.headers())
    {
        request.headers_mut().insert(header::AUTHORIZATION, token);
    }
    let mut caller = match auth.authenticate(request.headers(), address) {
        Ok(caller) => caller,
        Err(problem) => {
            let mut response = problem.into_response();
            // The dashboard sends a token. A challenge would open the browser's dialog over its login page.
            if response.status() == StatusCode::UNAUTHORIZED && bearer(request.headers()).is_none()
            {
                let challenge = HeaderValue::from_static("Basic realm=\"skein\"");
                response
                    .headers_mut()
                    .insert(header::WWW_AUTHENTICATE, challenge);
            }
            return response;
        }
    };
    if let Err(problem) = auth.limiter.acquire(&caller.name).await {
        return problem.into_response();
    }
    caller.is_replicated = auth.live.accounts().replicated.contains(&*caller.name);
    request.extensions_mut().insert(caller.clone());
    if !declared.is_audited(request.method()) {
        return run_authorized(&caller, declared, request, next).await;
    }
    let recording = Recording::start(&auth.audit, declared.audited, &mut request, address);
    if !recording.is_change() {
        let response = run_authorized(&caller, declared, request, next).await;
        return recording.finish(response).await;
    }
    run_detached(async move {
        let response = run_change(&auth, &caller, declared, request, next).await;
        recording.finish(response).await
    })
    .await
}

/// Runs a request that needs no credentials, and records it if it is a login.
async fn run_open(
    auth: &ApiAuth,
    declared: Declaration,
    address: Option<IpAddr>,
    mut request: Request,
    next: Next,
) -> Response {
    if declared.audited != AuditedRequests::Logins {
        return next.run(request).await;
    }
    let recording = Recording::start(&auth.audit, declared.audited, &mut request, address);
    recording.finish(next.run(request).await).await
}

/// Runs a request in its own task, so that a disconnect does not cancel it.
async fn run_detached(request: impl Future<Output = Response> + Send + 'static) -> Response {
    tokio::spawn(request).await.unwrap_or_else(|_| {
        let message = "the broker is shutting down";
        Problem::unavailable(message).into_response()
    })
}

fn is_in_networks(address: Option<IpAddr>, networks: &[IpNet]) -> bool {
    // An IPv4 address may arrive mapped into IPv6.
    let address = address.map(|address| address.to_canonical());
    address.is_some_and(|address| networks.iter().any(|net| net.contains(&address)))
}

/// Runs the handler if the caller's tenant, role and scopes allow the operation.
async fn run_authorized(
    caller: &Caller,
    declared: Declaration,
    request: Request,
    next: Next,
) -> Response {
    let role = caller.role;
    let denial = if caller.tenant.is_some() && !declared.admits_tenants {
        Some("a tenant's key may not do this".to_owned())
    } else if declared.access.allows(role, request.method()) {
        caller.scopes.refusal(declared.scope)
    } else {
        let role = role.name();
        Some(format!("a key with the role {role} may not do this"))
    };
    match denial {
        None => next.run(request).await,
        Some(message) => Problem::new(ErrorCode::ApiKeyNotAllow, message).into_response(),
    }
}

/// Like [`run_authorized`], but waits for a change's effects on connected clients and other nodes.
async fn run_to_effect(
    auth: &ApiAuth,
    caller: &Caller,
    declared: Declaration,
    request: Request,
    next: Next,
) -> Response {
    let query = request.uri().query().unwrap_or_default();
    let is_change = declared.changes_database && !query.split('&').any(|it| it == "dry_run=true");
    let response = run_authorized(caller, declared, request, next).await;
    if is_change && response.status().is_success() {
        auth.broker.until_access_applied().await;
    }
    response
}

/// Like [`run_to_effect`], and logs the change.
async fn run_change(
    auth: &ApiAuth,
    caller: &Caller,
    declared: Declaration,
    request: Request,
    next: Next,
) -> Response {
    let path = request.extensions().get::<MatchedPath>().cloned();
    let path = path.as_ref().map_or("", MatchedPath::as_str);
    let method = request.method().clone();
    let response = run_to_effect(auth, caller, declared, request, next).await;
    let (key, status) = (&caller.name, response.status());
    info!(code = "api_change", key, %method, path, status = status.as_u16(), "Change requested through the API");
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_in_the_networks_may_scrape() {
        let known = ["127.0.0.1/32", "10.0.0.0/8"].map(|net| net.parse().expect("a network"));
        let is_known = |address: &str| is_in_networks(address.parse().ok(), &known);
        assert!(is_known("127.0.0.1") && is_known("::ffff:10.1.2.3"));
        assert!(!is_known("192.0.2.1") && !is_known("::1") && !is_known(""));
    }
}
