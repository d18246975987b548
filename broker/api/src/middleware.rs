//! Authentication, authorization, rate limiting and auditing of API requests.

mod revocation;

use core::convert::Infallible;
use core::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::{ConnectInfo, FromRequestParts, MatchedPath, Request, State};
use axum::http::request::Parts;
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker_control::{Authenticated, BrokerHandle, FromNode};
use broker_integration::Integration;
use broker_plugins::PACKAGES_PATH;
use ipnet::IpNet;
use shard_session::Rate;
use tokio::time::Instant;
use tracing::info;

pub(crate) use self::revocation::enforce_revocation;
use crate::audit::{Audit, AuditEntry};
use crate::auth::{
    Caller, GENERATED_SECRET_LENGTH, KeyRing, LiveConfig, Lockout, RateLimiter, Role, Tokens,
    WatchSlots, basic_credentials,
};
use crate::cluster;
use crate::request::{AuditNames, ErrorCode, Problem, Subjects, time};

/// The routes that the publisher role grants.
const PUBLISH_ROUTES: [&str; 2] = ["/api/v5/publish", "/api/v5/publish/bulk"];

/// Not audited, like a publish. It is cancelled when the caller disconnects.
const REQUEST: &str = "/api/v5/request";

/// Not audited: it changes nothing, and an SQL editor calls it after every edit.
const RULE_TEST: &str = "/api/v5/rule_test";

/// Downloads of password hashes or of messages in bulk, which viewers may not read.
const EXPORTS: [&str; 7] = [
    "/api/v5/actions/{id}/dead_letters/download",
    "/api/v5/authentication/{id}/export_users",
    "/api/v5/data/files/{filename}",
    "/api/v5/queue/{name}/dead_letters",
    "/api/v5/queue/{name}/messages",
    "/api/v5/stream/{name}/messages",
    "/api/v5/subscribe",
];

/// A WebSocket over which the caller can publish, so it is audited, and viewers may not open it.
const MQTT_CLIENT: &str = "/api/v5/mqtt/client";

/// Readiness checks. They need no credentials, but show more to an authenticated caller.
const STATUS_ROUTES: [&str; 3] = [
    "/api/v5/load_rebalance/availability_check",
    "/api/v5/status",
    "/status",
];

/// Exchanges credentials for a token.
const LOGIN: &str = "/api/v5/login";

/// Creates an administrator from a one-time link.
const SETUP: &str = "/api/v5/setup";

/// The Prometheus routes, which the configuration can open to scrapers without credentials.
const METRICS: &str = "/metrics";
const METRICS_ROUTES: [&str; 4] = [
    METRICS,
    "/api/v5/prometheus/auth",
    "/api/v5/prometheus/data_integration",
    "/api/v5/prometheus/stats",
];

/// Allowed for every role.
const CURRENT_USER: &str = "/api/v5/current_user";

/// Allowed for viewers. The handler limits them to their own account.
const CHANGE_PASSWORD: &str = "/api/v5/users/{username}/change_pwd";

/// Readable only by administrators.
const API_KEYS: [&str; 2] = ["/api/v5/api_key", "/api/v5/api_key/{name}"];

/// Allowed for every role: it revokes only the caller's own token.
const LOGOUT: &str = "/api/v5/logout";

/// Length at which an audited path and query are truncated, so that a few requests can't evict all other entries.
const PATH_BYTES_MAX: usize = 1024;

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
            audit: Audit::open(settings.data_dir.as_deref(), &broker),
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

/// The outermost middleware: identifies the caller, and applies its rate limit, role and scopes.
pub(crate) async fn authenticate_request(
    State(auth): State<ApiAuth>,
    mut request: Request,
    next: Next,
) -> Response {
    let matched = request.extensions().get::<MatchedPath>().cloned();
    let path = matched.as_ref().map_or("", MatchedPath::as_str);
    let address = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let address = address.map(|ConnectInfo(address)| address.ip());
    if STATUS_ROUTES.contains(&path) {
        // Treat invalid credentials as none, or a probe with an expired key would take the broker out of service.
        let caller = cluster::caller(&request).filter(|it| auth.reauthorize(it).is_ok());
        let caller = caller.or_else(|| auth.authenticate(request.headers(), address).ok());
        if let Some(caller) = caller.filter(|it| role_allows(it.role, request.method(), path)) {
            request.extensions_mut().insert(Authenticated);
            request.extensions_mut().insert(caller);
        }
        return next.run(request).await;
    }
    let is_public = || {
        auth.broker
            .is_set_to("prometheus.enable_basic_auth", "false")
    };
    if is_open(path, address, &auth.metrics_for) || METRICS_ROUTES.contains(&path) && is_public() {
        return next.run(request).await;
    }
    if is_peer_download(path, &request) {
        return next.run(request).await;
    }
    if let Some(caller) = cluster::caller(&request) {
        // The forwarding node rate-limits and audits the request, but it may have missed a revocation.
        if let Err(problem) = auth.reauthorize(&caller) {
            return problem.into_response();
        }
        request.extensions_mut().insert(caller.clone());
        let path = path.to_owned();
        return run_detached(async move { run_authorized(&caller, &path, request, next).await })
            .await;
    }
    if path == MQTT_CLIENT
        && let Some(token) = offered_token(request.headers())
    {
        request.headers_mut().insert(header::AUTHORIZATION, token);
    }
    let mut caller = match auth.authenticate(request.headers(), address) {
        Ok(caller) => caller,
        Err(problem) => {
            let mut response = problem.into_response();
            if bearer(request.headers()).is_some() {
                // A challenge would open the browser's dialog over the login page.
                response.headers_mut().remove(header::WWW_AUTHENTICATE);
            }
            return response;
        }
    };
    if let Err(problem) = auth.limiter.acquire(&caller.name).await {
        return problem.into_response();
    }
    caller.is_replicated = auth.live.accounts().replicated.contains(&*caller.name);
    request.extensions_mut().insert(caller.clone());
    let only_reads = request.method().is_safe() && path != MQTT_CLIENT;
    if only_reads
        || PUBLISH_ROUTES.contains(&path)
        || path == REQUEST
        || path.starts_with(RULE_TEST)
    {
        return run_authorized(&caller, path, request, next).await;
    }
    run_detached(run_audited(auth, caller, address, matched, request, next)).await
}

/// Runs a request in its own task, so that a disconnect does not cancel it.
async fn run_detached(request: impl Future<Output = Response> + Send + 'static) -> Response {
    tokio::spawn(request).await.unwrap_or_else(|_| {
        let message = "the broker is shutting down";
        Problem::unavailable(message).into_response()
    })
}

/// Whether another node is downloading a plugin package, which it does without a caller. `path` is the route.
fn is_peer_download(path: &str, request: &Request) -> bool {
    path.starts_with(PACKAGES_PATH) && request.extensions().get::<FromNode>().is_some()
}

/// Whether this route needs no credentials from this address.
fn is_open(path: &str, address: Option<IpAddr>, metrics_for: &[IpNet]) -> bool {
    // An IPv4 address may arrive mapped into IPv6.
    let address = address.map(|address| address.to_canonical());
    let is_known = |address| metrics_for.iter().any(|net| net.contains(&address));
    [LOGIN, SETUP].contains(&path)
        || METRICS_ROUTES.contains(&path) && address.is_some_and(is_known)
}

/// Whether a change through this route is about the built-in users, ACL rules or bans.
fn changes_database(path: &str) -> bool {
    path.starts_with("/api/v5/banned")
        || path.contains("/authentication/") && path.contains("users")
        || path.contains("/authorization/sources/built_in_database/")
}

/// Runs the handler if the caller's role and scopes allow the route.
async fn run_authorized(caller: &Caller, path: &str, request: Request, next: Next) -> Response {
    let role = caller.role;
    let denial = if role_allows(role, request.method(), path) {
        caller.scopes.refusal(path)
    } else {
        let role = role.name();
        Some(format!("a key with the role {role} may not do this"))
    };
    match denial {
        None => next.run(request).await,
        Some(message) => Problem::new(ErrorCode::ApiKeyNotAllow, message).into_response(),
    }
}

/// Like [`run_authorized`], and records the request in the audit log.
async fn run_audited(
    auth: ApiAuth,
    caller: Caller,
    address: Option<IpAddr>,
    path: Option<MatchedPath>,
    mut request: Request,
    next: Next,
) -> Response {
    let started = Instant::now();
    let path = path.as_ref().map_or("", MatchedPath::as_str);
    let method = request.method().clone();
    let subjects = Subjects::default();
    request.extensions_mut().insert(subjects.clone());
    let target = request.uri().path_and_query();
    let target = target.map_or("", PathAndQuery::as_str);
    let target = target[..target.floor_char_boundary(PATH_BYTES_MAX)].to_owned();
    let response = run_authorized(&caller, path, request, next).await;
    let (key, status) = (&caller.name, response.status());
    if status.is_success() && changes_database(path) && !target.contains("dry_run=true") {
        auth.broker.hold_restore().await;
    }
    info!(code = "api_change", key, %method, path, status = status.as_u16(), "Change requested through the API");
    let result = if status.is_success() || status.is_informational() {
        "success"
    } else {
        "failure"
    };
    let AuditNames {
        all: names,
        more: more_names,
        ..
    } = subjects.take();
    let entry = AuditEntry {
        source: caller.name.clone().into(),
        source_ip: address.map_or_else(String::new, |address| address.to_string()),
        http_method: method.to_string(),
        http_request: target,
        names,
        more_names,
        http_status_code: status.as_u16(),
        operation_result: result.to_owned(),
        duration_ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        created_at: time::now().0,
    };
    auth.audit.record(caller.role, entry).await;
    response
}

fn role_allows(role: Role, method: &Method, path: &str) -> bool {
    match role {
        _ if path == LOGOUT || path == CURRENT_USER => true,
        Role::Administrator => true,
        Role::Publisher => *method == Method::POST && PUBLISH_ROUTES.contains(&path),
        Role::Viewer if path == CHANGE_PASSWORD => true,
        Role::Viewer if path == MQTT_CLIENT => false,
        Role::Viewer => method.is_safe() && !EXPORTS.contains(&path) && !API_KEYS.contains(&path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_metrics_are_open_to_allowed_networks() {
        let known = ["127.0.0.1/32", "10.0.0.0/8"].map(|net| net.parse().expect("a network"));
        let is_open = |path, address: &str| is_open(path, address.parse().ok(), &known);
        assert!(is_open(METRICS, "127.0.0.1") && is_open(METRICS, "::ffff:10.1.2.3"));
        assert!(
            !is_open(METRICS, "192.0.2.1") && !is_open(METRICS, "::1") && !is_open(METRICS, "")
        );
        assert!(!is_open("/api/v5/clients", "127.0.0.1") && !is_open("", "127.0.0.1"));
        assert!(is_open(LOGIN, "192.0.2.1"));
    }

    #[test]
    fn each_role_allows_only_its_routes() {
        for (method, path, initials) in [
            (Method::GET, "/api/v5/clients", "av"),
            (Method::DELETE, "/api/v5/clients/{clientid}", "a"),
            (Method::POST, "/api/v5/publish", "ap"),
            (Method::POST, "/api/v5/publish/bulk", "ap"),
            (Method::POST, LOGOUT, "apv"),
            (Method::PUT, "/log/level", "a"),
            (Method::GET, EXPORTS[0], "a"),
            (Method::GET, EXPORTS[1], "a"),
            (Method::GET, API_KEYS[0], "a"),
            (Method::GET, MQTT_CLIENT, "a"),
            (Method::GET, CURRENT_USER, "apv"),
            (Method::POST, CHANGE_PASSWORD, "av"),
            (Method::GET, "", "av"),
        ] {
            for role in Role::ALL {
                let expected = initials.contains(&role.name()[..1]);
                assert_eq!(
                    role_allows(role, &method, path),
                    expected,
                    "{role:?} {path}"
                );
            }
        }
    }
}
