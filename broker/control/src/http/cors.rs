//! Which web pages may use the endpoint. A browser sends whatever any page wants to any address, this machine's among
//! them, but it names the page's origin.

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

/// For how long a browser need not ask again what a page may send.
const REMEMBERED: Duration = Duration::from_mins(10);

/// Origins of pages that are let in, such as `https://dashboard.example.org`, beside those of the endpoint itself.
#[derive(Clone, Debug, Default)]
pub struct CorsPolicy(Arc<[String]>);

impl CorsPolicy {
    /// Lets in pages of these origins, as browsers write them.
    #[must_use]
    pub fn of(origins: &[String]) -> Self {
        Self(origins.into())
    }

    /// Whether a request that names this origin is served.
    fn admits(&self, origin: &HeaderValue, headers: &HeaderMap) -> bool {
        let Ok(origin) = origin.to_str() else {
            return false;
        };
        self.0.iter().any(|known| known == origin) || is_own(origin, headers)
    }

    /// Keeps all other pages out, and tells browsers what these may do.
    pub(crate) fn guard(self, routes: Router) -> Router {
        let pages = self.clone();
        let known = move |origin: &HeaderValue, parts: &axum::http::request::Parts| {
            pages.admits(origin, &parts.headers)
        };
        let cors = CorsLayer::new()
            .allow_origin(AllowOrigin::predicate(known))
            .allow_methods([Method::GET, Method::POST, Method::PUT, Method::DELETE])
            .allow_headers([header::AUTHORIZATION, header::CONTENT_TYPE])
            .expose_headers([
                header::CONTENT_DISPOSITION,
                header::RETRY_AFTER,
                header::HeaderName::from_static("skein-failed-nodes"),
            ])
            // A page from elsewhere may be meant for brokers in private networks.
            .allow_private_network(true)
            .max_age(REMEMBERED);
        let refuse = middleware::from_fn_with_state(self, refuse);
        routes.layer(cors).layer(refuse)
    }
}

async fn refuse(State(pages): State<CorsPolicy>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    let mut origins = headers.get_all(header::ORIGIN).iter();
    // Browsers name the origin when they load the dashboard's own scripts, which are public.
    let is_public = request.method() == Method::GET && request.uri().path().starts_with("/assets/");
    if is_public || origins.all(|origin| pages.admits(origin, headers)) {
        return next.run(request).await;
    }
    let why = "this origin is not allowed: see `api.allowed_origins`\n";
    (StatusCode::FORBIDDEN, why).into_response()
}

/// Whether a page came from this endpoint. Without TLS only if it was asked for by its address, or as `localhost`:
/// any other name may be an attacker's (DNS rebinding).
fn is_own(origin: &str, headers: &HeaderMap) -> bool {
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
    fn pages_are_let_in_by_name_or_if_they_are_our_own() {
        let pages = CorsPolicy::of(&["https://dash.example.org".to_owned()]);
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
            // A stranger's name that leads here.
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
            assert_eq!(pages.admits(&origin, &headers), is_admitted, "{origin:?}");
        }
    }
}
