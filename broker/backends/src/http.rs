//! A question over HTTP.

use core::time::Duration;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Instant;

use broker_access::{Answer, HttpRequest, KeySet, Request, read_answer};
use ureq::http::Response;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
use ureq::{Agent, Body, Error};

use crate::failure::Failure;
use crate::line::unfit;
use crate::trust::{Identity, Trust};

/// Longest body that is read, bytes. More: it is no answer.
const BODY_BYTES_MAX: u64 = 64 << 10;

/// How a connection fails that the server has closed.
const CLOSED: [ErrorKind; 4] = [
    ErrorKind::BrokenPipe,
    ErrorKind::ConnectionAborted,
    ErrorKind::ConnectionReset,
    ErrorKind::UnexpectedEof,
];

/// An HTTP client that believes servers whom `trust` certifies, and keeps so many connections. It follows nobody elsewhere
/// and takes errors for answers.
#[must_use]
#[expect(
    deprecated,
    reason = "ring lacks key exchange against quantum computers, which decision 17 weighs"
)]
pub fn agent(trust: &Trust, connections: usize) -> Agent {
    let provider = rustls::crypto::ring::default_provider();
    let certificates = trust.authorities.iter();
    let certificates = certificates.map(|it| Certificate::from_der(it).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::from(certificates))
        .client_cert(trust.identity.as_ref().and_then(shown))
        .unversioned_rustls_crypto_provider(Arc::new(provider))
        .build();
    let config = Agent::config_builder()
        .tls_config(tls)
        .http_status_as_error(false)
        // Whoever answers sends nobody elsewhere, and neither does the environment.
        .max_redirects(0)
        .max_redirects_will_error(false)
        .proxy(None)
        .user_agent("skein")
        .max_idle_connections(connections)
        .max_idle_connections_per_host(connections);
    config.build().new_agent()
}

/// What a server sees of who we are.
fn shown(identity: &Identity) -> Option<ClientCert> {
    let (chain, _) = identity.read()?;
    let chain = chain.iter().map(|it| Certificate::from_der(it).to_owned());
    let key = PrivateKey::from_pem(identity.key.as_bytes()).ok()?;
    Some(ClientCert::new_with_certs(&chain.collect::<Vec<_>>(), key))
}

/// Sends questions, over connections that are kept.
#[derive(Clone)]
pub(crate) struct Client(Agent);

impl Client {
    /// Keeps as many connections as there are threads to use them.
    pub(crate) fn new(trust: &Trust, threads: usize) -> Self {
        Self(agent(trust, threads))
    }

    /// Whether it answers at all: there may be nothing for anybody at this place.
    pub(crate) fn check(&self, root: &str, timeout: Duration) -> Result<(), Failure> {
        let head = self.0.head(root).config();
        head.timeout_global(Some(timeout)).build().call()?;
        Ok(())
    }

    pub(crate) fn ask(&self, request: &Request, timeout: Duration) -> Result<Answer, Failure> {
        let (request, is_for_keys, form) = match request {
            Request::Http(request) => (request, false, None),
            Request::Keys(request, _) => (request, true, None),
            Request::Kept(request, form) => (request, false, Some(form)),
            Request::Ldap(_) | Request::Mongo(_) | Request::Redis(_) | Request::Sql(_) => {
                return Err(unfit());
            }
        };
        let response = self.send(request, timeout);
        if is_for_keys {
            // No client has a part in what is said to that, so it is a silence if it can't be used.
            let (status, body) = response.map_err(|error| Failure::Transport(error.to_string()))?;
            let keys = KeySet::parse(&body).filter(|_| status == 200);
            let keys = keys.map(|keys| Answer::Keys(Arc::new(keys)));
            return keys.ok_or(Failure::Away(status));
        }
        let (status, body) = response?;
        if let Some(form) = form.filter(|_| status == 200) {
            return Ok(form.read(&body)?);
        }
        read_answer(status, &body)?.ok_or(match status {
            408 | 429 | 502..=504 => Failure::Away(status),
            _ => Failure::Response(status),
        })
    }

    /// The status and body of the response. A server may close an idle connection just as it is reused (RFC 9112 section 9.3.1),
    /// so a request that finds its connection closed is sent once more, on a new one.
    fn send(&self, request: &HttpRequest, timeout: Duration) -> Result<(u16, Vec<u8>), Failure> {
        let begun = Instant::now();
        let mut response = match self.call(request, timeout, self.0.config().max_idle_age()) {
            Err(Error::Io(error)) if CLOSED.contains(&error.kind()) => {
                let left = timeout.saturating_sub(begun.elapsed());
                self.call(request, left, Duration::ZERO)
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
            // Nothing was sent: a client's names make it too long, or something else than a request.
            Self::Refused(error.to_string())
        } else {
            Self::Transport(error.to_string())
        }
    }
}
