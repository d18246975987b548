//! The HTTP client.

use core::time::Duration;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Instant;

use broker_access::{Answer, HttpRequest, KeySet, Request, read_answer};
use ureq::http::Response;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
use ureq::{Agent, Body, Error};

use crate::client::wrong_protocol;
use crate::failure::Failure;
use crate::trust::{Identity, Trust};

/// Maximum size of a response body, in bytes. A larger response is unusable.
const BODY_BYTES_MAX: u64 = 64 << 10;

/// Errors that indicate a connection closed by the server.
const CLOSED: [ErrorKind; 4] = [
    ErrorKind::BrokenPipe,
    ErrorKind::ConnectionAborted,
    ErrorKind::ConnectionReset,
    ErrorKind::UnexpectedEof,
];

/// Builds an HTTP client that verifies servers against `trust` and keeps up to `connections` idle connections.
///
/// It does not follow redirects, and returns error statuses as ordinary responses.
#[must_use]
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; see ADR 17"
)]
pub fn agent(trust: &Trust, connections: usize) -> Agent {
    let provider = rustls::crypto::ring::default_provider();
    let certificates = trust.authorities.iter();
    let certificates = certificates.map(|it| Certificate::from_der(it).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::from(certificates))
        .client_cert(trust.identity.as_ref().and_then(client_certificate))
        .unversioned_rustls_crypto_provider(Arc::new(provider))
        .build();
    let config = Agent::config_builder()
        .tls_config(tls)
        .http_status_as_error(false)
        // Neither a redirect nor a proxy environment variable may divert a request.
        .max_redirects(0)
        .max_redirects_will_error(false)
        .proxy(None)
        .user_agent("skein")
        .max_idle_connections(connections)
        .max_idle_connections_per_host(connections);
    config.build().new_agent()
}

/// Converts the client certificate and key for `ureq`.
fn client_certificate(identity: &Identity) -> Option<ClientCert> {
    let (chain, _) = identity.read()?;
    let chain = chain.iter().map(|it| Certificate::from_der(it).to_owned());
    let key = PrivateKey::from_pem(identity.key.as_bytes()).ok()?;
    Some(ClientCert::new_with_certs(&chain.collect::<Vec<_>>(), key))
}

/// An HTTP client with a connection pool, which its clones share.
#[derive(Clone)]
pub(crate) struct Client(Agent);

impl Client {
    /// Creates a pool with one connection per worker thread.
    pub(crate) fn new(trust: &Trust, threads: usize) -> Self {
        Self(agent(trust, threads))
    }

    /// Health check. Any status counts as healthy, because the server need not serve `root`.
    pub(crate) fn check(&self, root: &str, timeout: Duration) -> Result<(), Failure> {
        let head = self.0.head(root).config();
        head.timeout_global(Some(timeout)).build().call()?;
        Ok(())
    }

    pub(crate) fn execute(&self, request: &Request, timeout: Duration) -> Result<Answer, Failure> {
        let (request, is_for_keys, form) = match request {
            Request::Http(request) => (request, false, None),
            Request::Keys(request, _) => (request, true, None),
            Request::ScramVerifier(request, form) => (request, false, Some(form)),
            Request::Ldap(_) | Request::Mongo(_) | Request::Redis(_) | Request::Sql(_) => {
                return Err(wrong_protocol());
            }
        };
        let response = self.send(request, timeout);
        if is_for_keys {
            // Clients cannot influence a JWKS response, so an unusable one counts as an outage.
            let (status, body) = response.map_err(|error| Failure::Transport(error.to_string()))?;
            let keys = KeySet::parse(&body).filter(|_| status == 200);
            let keys = keys.map(|keys| Answer::Keys(Arc::new(keys)));
            return keys.ok_or(Failure::Unavailable(status));
        }
        let (status, body) = response?;
        if let Some(form) = form.filter(|_| status == 200) {
            return Ok(form.read(&body)?);
        }
        read_answer(status, &body)?.ok_or(match status {
            408 | 429 | 502..=504 => Failure::Unavailable(status),
            _ => Failure::Response(status),
        })
    }

    /// The status and body of the response. A server may close an idle connection just as it is reused (RFC 9112 section 9.3.1),
    /// so a request that finds its connection closed is sent once more, on a new one.
    fn send(&self, request: &HttpRequest, timeout: Duration) -> Result<(u16, Vec<u8>), Failure> {
        let started = Instant::now();
        let mut response = match self.call(request, timeout, self.0.config().max_idle_age()) {
            Err(Error::Io(error)) if CLOSED.contains(&error.kind()) => {
                let remaining = timeout.saturating_sub(started.elapsed());
                self.call(request, remaining, Duration::ZERO)
            }
            other => other,
        }?;
        let status = response.status().as_u16();
        let body = response.body_mut().with_config().limit(BODY_BYTES_MAX);
        Ok((status, body.read_to_vec()?))
    }

    /// Sends a request, on a pooled connection if one has been idle for less than `idle_max`.
    fn call(
        &self,
        request: &HttpRequest,
        timeout: Duration,
        idle_max: Duration,
    ) -> Result<Response<Body>, Error> {
        match &request.body {
            None => {
                let mut get = self.0.get(&request.url);
                for (name, value) in &request.headers {
                    get = get.header(&**name, value.as_bytes());
                }
                let get = get.config().timeout_global(Some(timeout));
                get.max_idle_age(idle_max).build().call()
            }
            Some(body) => {
                let mut post = self.0.post(&request.url);
                for (name, value) in &request.headers {
                    post = post.header(&**name, value.as_bytes());
                }
                let post = post.config().timeout_global(Some(timeout));
                post.max_idle_age(idle_max).build().send(body)
            }
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        if matches!(error, Error::Timeout(_)) {
            Self::Timeout
        } else if matches!(error, Error::BodyExceedsLimit(_)) {
            Self::Refused("the response is too large".to_owned())
        } else if matches!(error, Error::BadUri(_) | Error::Http(_)) {
            // Nothing was sent: values from the client made the request too long or malformed.
            Self::Refused(error.to_string())
        } else {
            Self::Transport(error.to_string())
        }
    }
}
