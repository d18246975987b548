//! The HTTP driver.

use core::time::Duration;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use broker_access::{Answer, HttpRequest, KeySet, Request, read_answer, read_form_answer};
use broker_net::describe;
use broker_net::http::{client_builder, is_closed, read_body};
use reqwest::{Client, Error, RequestBuilder, Response};
use rustls::ClientConfig;
use tokio::sync::Mutex;

use crate::client::Driver;
use crate::failure::{Failure, wrong_protocol};
use crate::service::HttpServer;

/// Maximum size of a response body, in bytes. A larger response is unusable.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Time after which an idle connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct Http {
    pool: Mutex<Client>,
    pool_size: usize,
    tls: ClientConfig,
    /// See [`HttpServer::root`].
    root: String,
}

#[async_trait]
impl Driver for Http {
    type Connection = ();

    const HAS_POOL: bool = true;

    async fn connect(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// Any status counts as healthy, because the server need not serve its root.
    async fn ping(&self, _connection: &mut ()) -> Result<(), Failure> {
        if !self.root.is_empty() {
            self.send(|pool| pool.head(&self.root)).await?;
        }
        Ok(())
    }

    async fn execute(
        &self,
        _connection: &mut (),
        request: &Request,
        _: Duration,
    ) -> Result<Answer, Failure> {
        let (request, is_for_keys, scram) = match request {
            Request::Http(request) => (request, false, None),
            Request::Keys(request, _) => (request, true, None),
            Request::ScramVerifier(request, scram) => (request, false, Some(scram)),
            Request::Ldap(_) | Request::Mongo(_) | Request::Redis(_) | Request::Sql(_) => {
                return Err(wrong_protocol());
            }
        };
        let response = self.exchange(request).await;
        if is_for_keys {
            // Clients cannot influence a JWKS response, so an unusable one counts as an outage.
            let (status, body, _) =
                response.map_err(|error| Failure::Transport(error.to_string()))?;
            let keys = KeySet::parse(&body).filter(|_| status == 200);
            let keys = keys.map(|keys| Answer::Keys(Arc::new(keys)));
            return keys.ok_or(Failure::Unavailable(status));
        }
        let (status, body, is_form) = response?;
        if let Some(scram) = scram.filter(|_| status == 200) {
            return Ok(scram.read(&body)?);
        }
        // Some servers label JSON with the content type of the request.
        if is_form && status == 200 && !body.trim_ascii_start().starts_with(b"{") {
            return Ok(read_form_answer(&body)?);
        }
        read_answer(status, &body)?.ok_or(match status {
            408 | 429 | 502..=504 => Failure::Unavailable(status),
            _ => Failure::Response(status),
        })
    }
}

impl Http {
    pub(crate) fn new(server: &HttpServer, pool_size: usize) -> io::Result<Self> {
        let tls = server.trust.client_config();
        Ok(Self {
            pool: Mutex::new(new_pool(&tls, pool_size).map_err(io::Error::other)?),
            pool_size,
            tls,
            root: server.root.clone(),
        })
    }

    /// Returns the status and body of the response, and whether its content type is that of a form.
    async fn exchange(&self, request: &HttpRequest) -> Result<(u16, Vec<u8>, bool), Failure> {
        let mut response = self.send(|pool| build_request(pool, request)).await?;
        let mut body = Vec::new();
        read_body(&mut response, &mut body, BODY_BYTES_MAX + 1).await?;
        if body.len() > BODY_BYTES_MAX {
            return Err(Failure::Refused("the response is too large".to_owned()));
        }
        let is_form = response.headers().get(CONTENT_TYPE).is_some_and(|kind| {
            let kind = kind.as_bytes().to_ascii_lowercase();
            kind.starts_with(b"application/x-www-form-urlencoded")
        });
        Ok((response.status().as_u16(), body, is_form))
    }

    /// Sends a request. A server may close an idle connection just as it is reused (RFC 9112 section 9.3.1). The request
    /// is then sent once more, through a new pool, because the other idle connections may be closed too.
    async fn send(&self, request: impl Fn(&Client) -> RequestBuilder) -> Result<Response, Error> {
        let first = request(&*self.pool.lock().await);
        match first.send().await {
            Err(error) if is_closed(&error) => {}
            result => return result,
        }
        let pool = new_pool(&self.tls, self.pool_size)?;
        let response = request(&pool).send().await?;
        *self.pool.lock().await = pool;
        Ok(response)
    }
}

fn new_pool(tls: &ClientConfig, size: usize) -> Result<Client, Error> {
    client_builder(tls.clone())
        .user_agent("skein")
        .pool_max_idle_per_host(size)
        .pool_idle_timeout(IDLE_TIMEOUT)
        .build()
}

fn build_request(pool: &Client, request: &HttpRequest) -> RequestBuilder {
    let mut builder = match &request.body {
        None => pool.get(&request.url),
        Some(body) => pool.post(&request.url).body(body.clone()),
    };
    let mut headers = HeaderMap::new();
    for (name, value) in &request.headers {
        match (
            HeaderName::try_from(&**name),
            HeaderValue::from_bytes(value.as_bytes()),
        ) {
            (Ok(name), Ok(value)) => _ = headers.append(name, value),
            // The builder reports the error.
            _ => builder = builder.header(&**name, value.as_bytes()),
        }
    }
    // A configured `Authorization` header replaces the one for credentials in the URL.
    builder.headers(headers)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        // The URL may contain the client's password.
        let error = error.without_url();
        if error.is_builder() {
            // Nothing was sent: values from the client made the request too long or malformed.
            Self::Refused(describe(&error))
        } else {
            Self::transport(&error)
        }
    }
}
