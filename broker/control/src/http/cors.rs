//! The CORS policy. Any web page can make a browser send requests to any address, including local ones, so the `Origin`
//! header is checked.

use core::net::IpAddr;
use core::time::Duration;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use tower_http::cors::{AllowOrigin, CorsLayer};

/// How long a browser may cache a preflight response.
const PREFLIGHT_MAX_AGE: Duration = Duration::from_mins(10);

/// The allowed origins besides the server's own, such as `https://dashboard.example.org`.
#[derive(Clone, Debug, Default)]
pub struct CorsPolicy(Arc<[String]>);

impl CorsPolicy {
    /// Allows these origins, spelled as in the `Origin` header.
    #[must_use]
    pub fn of(origins: &[String]) -> Self {
        Self(origins.into())
    }

    /// Whether a request from `origin` is allowed.
    fn allows(&self, origin: &HeaderValue, headers: &HeaderMap) -> bool {
        let Ok(origin) = origin.to_str() else {
            return false;
        };
        self.0.iter().any(|allowed| allowed == origin) || is_same_origin(origin, headers)
    }

    /// Adds the layers that reject other origins and set the CORS headers.
    pub(crate) fn guard(self, routes: Router) -> Router {
        let policy = self.clone();
        let allowed = move |origin: &HeaderValue, parts: &axum::http::request::Parts| {
            policy.allows(origin, &parts.headers)
        };
        let cors = CorsLayer::new()
            .allow_origin(AllowOrigin::predicate(allowed))
            .allow_methods([Method::GET, Method::POST, Method::PUT, Method::DELETE])
            .allow_headers([
                header::AUTHORIZATION,
                header::CONTENT_TYPE,
                header::IF_MATCH,
                header::HeaderName::from_static("idempotency-key"),
                header::HeaderName::from_static("skein-confirm"),
            ])
            .expose_headers([
                header::CONTENT_DISPOSITION,
                header::ETAG,
                header::RETRY_AFTER,
                header::HeaderName::from_static("skein-failed-nodes"),
                header::HeaderName::from_static("skein-ignored-parameters"),
            ])
            // A publicly hosted page may manage brokers in private networks.
            .allow_private_network(true)
            .max_age(PREFLIGHT_MAX_AGE);
        let refuse = middleware::from_fn_with_state(self, refuse);
        routes.layer(cors).layer(refuse)
    }
}

/// Middleware that answers 403 to requests from origins that are not allowed.
async fn refuse(State(policy): State<CorsPolicy>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    let mut origins = headers.get_all(header::ORIGIN).iter();
    // Browsers also send `Origin` when they load the dashboard's own scripts, which are public.
    let is_public = request.method() == Method::GET && is_asset(request.uri().path());
    if is_public || origins.all(|origin| policy.allows(origin, headers)) {
        return next.run(request).await;
    }
    let why = "this origin is not allowed: see `api.allowed_origins`\n";
    (StatusCode::FORBIDDEN, why).into_response()
}

/// Whether `path` is in `/assets/`, or in that folder of a nested page, such as `/rules/assets/`.
fn is_asset(path: &str) -> bool {
    path.split_inclusive('/').take(3).any(|it| it == "assets/")
}

/// Whether `origin` is this server. Without TLS the host must be an IP address or `localhost`, because any other name may be
/// an attacker's (DNS rebinding).
fn is_same_origin(origin: &str, headers: &HeaderMap) -> bool {
    let host = headers.get(header::HOST).and_then(|it| it.to_str().ok());
    let page = origin
        .split_once("://")
        .filter(|(scheme, _)| ["http", "https"].contains(scheme));
    let Some(host) = host.filter(|host| page.map(|(_, page)| page) == Some(*host)) else {
        return false;
    };
    let Ok(authority) = host.parse::<Authority>() else {
        return false;
    };
    let name = authority.host().trim_matches(['[', ']']);
    origin.starts_with("https:") || name == "localhost" || name.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assets_of_nested_pages_are_public() {
        assert!(is_asset("/assets/index.js"));
        assert!(is_asset("/rules/assets/index.js"));
        assert!(!is_asset("/api/v5/assets/index.js"));
        assert!(!is_asset("/api/v5/clients/assets/subscriptions"));
    }

    #[test]
    fn only_configured_origins_and_the_same_origin_are_allowed() {
        let policy = CorsPolicy::of(&["https://dash.example.org".to_owned()]);
        for (origin, host, is_admitted) in [
            ("https://dash.example.org", "10.0.0.1:18083", true),
            ("http://dash.example.org", "10.0.0.1:18083", false),
            ("https://dash.example.org:444", "10.0.0.1:18083", false),
            ("http://127.0.0.1:18083", "127.0.0.1:18083", true),
            ("https://127.0.0.1:18083", "127.0.0.1:18083", true),
            ("https://mqtt.example.org", "mqtt.example.org", true),
            ("ftp://127.0.0.1:18083", "127.0.0.1:18083", false),
            ("http://[::1]:18083", "[::1]:18083", true),
            ("http://localhost:18083", "localhost:18083", true),
            ("http://127.0.0.1:80", "127.0.0.1:18083", false),
            // DNS rebinding: a foreign name that resolves to this server.
            (
                "http://evil.example.org:18083",
                "evil.example.org:18083",
                false,
            ),
            (
                "http://localhost.example.org",
                "localhost.example.org",
                false,
            ),
            (
                "http://127.0.0.1@evil.example.org",
                "127.0.0.1@evil.example.org",
                false,
            ),
            ("null", "null", false),
            ("", "", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, host.parse().expect("a value"));
            let origin = HeaderValue::from_static(origin);
            assert_eq!(policy.allows(&origin, &headers), is_admitted, "{origin:?}");
        }
    }
}
