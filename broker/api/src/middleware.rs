//! Nobody gets past without an API key, or a token for one, that allows what he wants.

mod revocation;

use core::convert::Infallible;
use core::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::{ConnectInfo, FromRequestParts, MatchedPath, Request, State};
use axum::http::request::Parts;
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, Method, header};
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
    Caller, KeyRing, LiveConfig, Lockout, RANDOM_CHARACTERS, RateLimiter, Role, Tokens, WatchSlots,
    name_and_secret,
};
use crate::cluster;
use crate::request::{ErrorCode, Names, Problem, Subjects, time};

/// What may be published with, and nothing else.
const PUBLISHING: [&str; 2] = ["/api/v5/publish", "/api/v5/publish/bulk"];

/// Not audited: it changes nothing, and an SQL editor calls it after every edit.
const RULE_TEST: &str = "/api/v5/rule_test";

/// What shows hashes of passwords, or all messages of all clients, which are nobody's business who only looks.
const EXPORTS: [&str; 3] = [
    "/api/v5/actions/{id}/dead_letters/download",
    "/api/v5/authentication/{id}/export_users",
    "/api/v5/data/files/{filename}",
];

/// Where anybody is told who gets here whether the broker takes clients, and more if he has a key.
const STATES: [&str; 3] = [
    "/api/v5/load_rebalance/availability_check",
    "/api/v5/status",
    "/status",
];

/// Where keys are exchanged for tokens.
const LOGIN: &str = "/api/v5/login";

/// Where a one-time link is exchanged for an administrator.
const SETUP: &str = "/api/v5/setup";

/// What monitoring systems may ask without a key, if the settings say so.
const METRICS: &str = "/metrics";
const SCRAPED: [&str; 3] = [
    METRICS,
    "/api/v5/prometheus/auth",
    "/api/v5/prometheus/stats",
];

/// What tells everybody who they are.
const CURRENT_USER: &str = "/api/v5/current_user";

/// What viewers may do for themselves; the handler sees to that.
const CHANGE_PASSWORD: &str = "/api/v5/users/{username}/change_pwd";

/// What only administrators may read.
const API_KEYS: [&str; 2] = ["/api/v5/api_key", "/api/v5/api_key/{name}"];

/// What everybody may ask who has a key: he ends nothing but his own token.
const LOGOUT: &str = "/api/v5/logout";

/// Bytes of a path and its parameters that are remembered. More: the rest is cut off, or a few requests would push all others out.
const PATH_BYTES_MAX: usize = 1024;

/// What the API is served with.
#[derive(Clone, Debug)]
pub struct ApiSettings {
    /// Who may ask.
    pub keys: KeyRing,
    /// The rules, schemas and bridges.
    pub integration: Integration,
    /// The users and keys of the configuration, and its access lists.
    pub live: LiveConfig,
    /// Whether the web dashboard answers the paths that are not the API's.
    pub serves_dashboard: bool,
    /// Bytes of a request's body. More: 413.
    pub body_bytes_max: usize,
    /// Requests with one key. More: they wait for up to a second, then 429. None: as many as come.
    pub request_rate: Option<Rate>,
    /// Who is shown `/metrics` without a key.
    pub metrics_for: Vec<IpNet>,
    /// Folder for traces and for who wanted which change; none: there are no traces, and changes are only logged.
    pub data_dir: Option<PathBuf>,
}

/// What decides who gets in. Clones are the same.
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

/// Where a request came from, if the server knows.
pub(crate) struct Peer(pub(crate) Option<IpAddr>);

impl<S: Sync> FromRequestParts<S> for Peer {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Infallible> {
        let info = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        Ok(Self(info.map(|ConnectInfo(address)| address.ip())))
    }
}

/// The token that comes with a request.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let header = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = header.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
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

    /// Who opens with a name and secret; refused if too many wrong ones came for that name from there.
    pub(crate) fn open(
        &self,
        address: Option<IpAddr>,
        name: &str,
        secret: &str,
    ) -> Result<Option<Caller>, Problem> {
        let stored = || self.live.accounts().keys.open(name, secret, time::now());
        let look = || self.keys.open(name, secret, time::now()).or_else(stored);
        // What was made by chance is found by nobody who tries, and whoever has it is not to be shut out by them.
        if secret.len() >= RANDOM_CHARACTERS {
            return Ok(look());
        }
        self.limiter.guess(address, name, look)
    }

    /// The user or key that a token stands for, with the rights that it has now.
    fn holder(&self, token: &str) -> Option<Caller> {
        match self.tokens.look_up(token, self.limiter.now()) {
            None => self.live.accounts().verify(token, time::now()),
            Some(caller) => self.current(&caller),
        }
    }

    /// Who comes with a request.
    fn recognise(&self, headers: &HeaderMap, address: Option<IpAddr>) -> Result<Caller, Problem> {
        if let Some(token) = bearer(headers) {
            let caller = self.holder(token);
            let message = "the token is invalid or has expired: log in again";
            return caller.ok_or_else(|| Problem::new(ErrorCode::BadApiKeyOrSecret, message));
        }
        let header = headers.get(header::AUTHORIZATION);
        let pair = header.and_then(|header| name_and_secret(header.to_str().ok()?));
        let caller = match &pair {
            Some((name, secret)) => self.open(address, name, secret)?,
            None => None,
        };
        let message = "send an API key: basic authentication with its name and secret";
        caller.ok_or_else(|| Problem::new(ErrorCode::BadApiKeyOrSecret, message))
    }
}

pub(crate) async fn admit(
    State(auth): State<ApiAuth>,
    mut request: Request,
    next: Next,
) -> Response {
    let matched = request.extensions().get::<MatchedPath>().cloned();
    let path = matched.as_ref().map_or("", MatchedPath::as_str);
    let address = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let address = address.map(|ConnectInfo(address)| address.ip());
    if STATES.contains(&path) {
        // A probe whose key has ended is answered like one without: it would take the broker out of service otherwise.
        let caller = cluster::caller(&request).filter(|it| auth.confirm(it).is_ok());
        let caller = caller.or_else(|| auth.recognise(request.headers(), address).ok());
        if let Some(caller) = caller.filter(|it| allows(it.role, request.method(), path)) {
            request.extensions_mut().insert(Authenticated);
            request.extensions_mut().insert(caller);
        }
        return next.run(request).await;
    }
    let is_public = || {
        auth.broker
            .is_set_to("prometheus.enable_basic_auth", "false")
    };
    if is_open(path, address, &auth.metrics_for) || SCRAPED.contains(&path) && is_public() {
        return next.run(request).await;
    }
    if is_peer_download(path, &request) {
        return next.run(request).await;
    }
    if let Some(caller) = cluster::caller(&request) {
        // The node that was asked checks the rate and audits the request, but it may have missed a revocation.
        if let Err(problem) = auth.confirm(&caller) {
            return problem.into_response();
        }
        request.extensions_mut().insert(caller.clone());
        let path = path.to_owned();
        return finish(async move { answer(&caller, &path, request, next).await }).await;
    }
    let mut caller = match auth.recognise(request.headers(), address) {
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
    if let Err(problem) = auth.limiter.turn(&caller.name).await {
        return problem.into_response();
    }
    caller.is_replicated = auth.live.accounts().replicated.contains(&*caller.name);
    request.extensions_mut().insert(caller.clone());
    if request.method().is_safe() || PUBLISHING.contains(&path) || path == RULE_TEST {
        return answer(&caller, path, request, next).await;
    }
    finish(change(auth, caller, address, matched, request, next)).await
}

/// Runs a request to its end, also if the caller hangs up meanwhile.
async fn finish(request: impl Future<Output = Response> + Send + 'static) -> Response {
    tokio::spawn(request).await.unwrap_or_else(|_| {
        let message = "the broker is shutting down";
        Problem::unavailable(message).into_response()
    })
}

/// Whether another node asks for a package, which it does in nobody's name. `path` is the route.
fn is_peer_download(path: &str, request: &Request) -> bool {
    path.starts_with(PACKAGES_PATH) && request.extensions().get::<FromNode>().is_some()
}

/// Whether whoever asks this from there needs no key.
fn is_open(path: &str, address: Option<IpAddr>, metrics_for: &[IpNet]) -> bool {
    // An address of the old kind may come as one of the new.
    let address = address.map(|address| address.to_canonical());
    let is_known = |address| metrics_for.iter().any(|net| net.contains(&address));
    [LOGIN, SETUP].contains(&path) || SCRAPED.contains(&path) && address.is_some_and(is_known)
}

/// Does what is wanted, if the key is for that.
async fn answer(caller: &Caller, path: &str, request: Request, next: Next) -> Response {
    let role = caller.role;
    let refused = if allows(role, request.method(), path) {
        caller.scopes.refuse(path)
    } else {
        let role = role.name();
        Some(format!("a key with the role {role} may not do this"))
    };
    match refused {
        None => next.run(request).await,
        Some(why) => Problem::new(ErrorCode::ApiKeyNotAllow, why).into_response(),
    }
}

/// The same, and remembers who wanted it.
async fn change(
    auth: ApiAuth,
    caller: Caller,
    address: Option<IpAddr>,
    path: Option<MatchedPath>,
    mut request: Request,
    next: Next,
) -> Response {
    let begun = Instant::now();
    let path = path.as_ref().map_or("", MatchedPath::as_str);
    let method = request.method().clone();
    let subjects = Subjects::default();
    request.extensions_mut().insert(subjects.clone());
    let wanted = request.uri().path_and_query();
    let wanted = wanted.map_or("", PathAndQuery::as_str);
    let wanted = wanted[..wanted.floor_char_boundary(PATH_BYTES_MAX)].to_owned();
    let response = answer(&caller, path, request, next).await;
    let (key, status) = (&caller.name, response.status());
    info!(code = "api_change", key, %method, path, status = status.as_u16(), "Change requested through the API");
    let result = if status.is_success() {
        "success"
    } else {
        "failure"
    };
    let Names {
        all: names,
        more: more_names,
        ..
    } = subjects.take();
    let entry = AuditEntry {
        source: caller.name.clone().into(),
        source_ip: address.map_or_else(String::new, |address| address.to_string()),
        http_method: method.to_string(),
        http_request: wanted,
        names,
        more_names,
        http_status_code: status.as_u16(),
        operation_result: result.to_owned(),
        duration_ms: u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX),
        created_at: time::now().0,
    };
    auth.audit.note(caller.role, entry).await;
    response
}

fn allows(role: Role, method: &Method, path: &str) -> bool {
    match role {
        _ if path == LOGOUT || path == CURRENT_USER => true,
        Role::Administrator => true,
        Role::Publisher => *method == Method::POST && PUBLISHING.contains(&path),
        Role::Viewer if path == CHANGE_PASSWORD => true,
        Role::Viewer => method.is_safe() && !EXPORTS.contains(&path) && !API_KEYS.contains(&path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_open_to_known_addresses_and_nothing_else_is() {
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
    fn roles_allow_what_they_are_for() {
        for (method, path, who) in [
            (Method::GET, "/api/v5/clients", "av"),
            (Method::DELETE, "/api/v5/clients/{clientid}", "a"),
            (Method::POST, "/api/v5/publish", "ap"),
            (Method::POST, "/api/v5/publish/bulk", "ap"),
            (Method::POST, LOGOUT, "apv"),
            (Method::PUT, "/log/level", "a"),
            (Method::GET, EXPORTS[0], "a"),
            (Method::GET, EXPORTS[1], "a"),
            (Method::GET, API_KEYS[0], "a"),
            (Method::GET, CURRENT_USER, "apv"),
            (Method::POST, CHANGE_PASSWORD, "av"),
            (Method::GET, "", "av"),
        ] {
            for role in Role::ALL {
                let expected = who.contains(&role.name()[..1]);
                assert_eq!(allows(role, &method, path), expected, "{role:?} {path}");
            }
        }
    }
}
