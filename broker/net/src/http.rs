//! The HTTP client.

mod blocking;

use core::error::Error as _;
use core::time::Duration;
use std::io::{self, ErrorKind};
use std::time::SystemTime;

use broker_values::{SettingError, Tls};
use reqwest::header::{DATE, HeaderMap, HeaderName, RETRY_AFTER};
use reqwest::{Client, ClientBuilder, RequestBuilder, Response, StatusCode, Url};
use rustls::ClientConfig;

pub use self::blocking::agent;
use crate::{Trust, describe};

/// Length at which [`exchange`] truncates a response body.
pub const BODY_BYTES_MAX: usize = 4096;

/// Errors that indicate a connection closed by the server.
const CLOSED: [ErrorKind; 4] = [
    ErrorKind::BrokenPipe,
    ErrorKind::ConnectionAborted,
    ErrorKind::ConnectionReset,
    ErrorKind::UnexpectedEof,
];

/// The validated address of an HTTP server, with its TLS settings.
#[derive(Clone, Debug)]
pub struct Endpoint {
    url: Url,
    tls: ClientConfig,
    connect_timeout: Duration,
}

impl Endpoint {
    /// Validates the setting `key`. Without a scheme in `url`, `ssl.enable` selects it.
    ///
    /// # Errors
    ///
    /// The URL or `ssl` is invalid.
    pub fn new(
        key: &str,
        url: &str,
        ssl: &Tls,
        connect_timeout: Duration,
    ) -> Result<Self, SettingError> {
        let scheme = match (url.contains("://"), ssl.enable) {
            (true, _) => "",
            (false, true) => "https://",
            (false, false) => "http://",
        };
        let url =
            Url::parse(&format!("{scheme}{url}")).map_err(|error| SettingError::new(key, error))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(SettingError::new(key, "must not contain credentials"));
        }
        let trust = match url.scheme() {
            "https" => Trust::from_settings(ssl)?,
            "http" if ssl.enable => {
                return Err(SettingError::new(
                    key,
                    "must start with https:// if `ssl.enable` is set, or is implied by `cacertfile` or `certfile`",
                ));
            }
            // The client needs a configuration that it never uses. This one loads no CAs.
            "http" => Trust::default(),
            _ => {
                return Err(SettingError::new(
                    key,
                    "must start with http:// or https://",
                ));
            }
        };
        Ok(Self {
            url,
            tls: trust.client_config(),
            connect_timeout,
        })
    }

    /// The URL.
    #[must_use]
    pub const fn url(&self) -> &Url {
        &self.url
    }

    /// The TLS configuration.
    #[must_use]
    pub const fn tls(&self) -> &ClientConfig {
        &self.tls
    }

    /// A connection pool. It follows no redirects and uses no proxy.
    ///
    /// # Errors
    ///
    /// The client cannot be initialised.
    pub fn client(&self) -> Result<Client, String> {
        let builder = client_builder(self.tls.clone()).connect_timeout(self.connect_timeout);
        builder.build().map_err(|error| describe(&error))
    }
}

/// Starts a client that follows no redirects and uses no proxy.
pub fn client_builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
}

/// Sends `request`, and returns the status and the first 4 KB of the body as text.
///
/// # Errors
///
/// No response arrived. The message omits the URL, which may contain a token.
pub async fn exchange(request: RequestBuilder) -> Result<(StatusCode, String), String> {
    let (status, body, _) = exchange_with_retry_after(request).await?;
    Ok((status, body))
}

/// Like [`exchange`], and also returns how long a `Retry-After` header asks to wait.
///
/// # Errors
///
/// No response arrived.
pub async fn exchange_with_retry_after(
    request: RequestBuilder,
) -> Result<(StatusCode, String, Option<Duration>), String> {
    let response = request.send().await;
    let mut response = response.map_err(|error| describe(&error.without_url()))?;
    let mut body = Vec::new();
    // The status counts even if the body is cut short.
    _ = read_body(&mut response, &mut body, BODY_BYTES_MAX).await;
    let body = String::from_utf8_lossy(&body);
    let wait = retry_after(response.headers());
    Ok((response.status(), body.trim().to_owned(), wait))
}

/// The delay in a `Retry-After` header, unless it is invalid or over. A date is compared with the server's own clock.
#[expect(clippy::disallowed_methods, reason = "a response may have no `Date`")]
#[must_use]
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok();
    let date = |name: HeaderName| httpdate::parse_http_date(headers.get(name)?.to_str().ok()?).ok();
    let wait = match seconds {
        Some(seconds) => Duration::from_secs(seconds),
        None => date(RETRY_AFTER)?
            .duration_since(date(DATE).unwrap_or_else(SystemTime::now))
            .ok()?,
    };
    (!wait.is_zero()).then_some(wait)
}

/// Appends the response body to `body`, until that has `bytes_max` bytes.
///
/// # Errors
///
/// The connection fails.
pub async fn read_body(
    response: &mut Response,
    body: &mut Vec<u8>,
    bytes_max: usize,
) -> reqwest::Result<()> {
    while body.len() < bytes_max
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk[..chunk.len().min(bytes_max - body.len())]);
    }
    Ok(())
}

/// Whether the server closed the connection before it responded.
#[must_use]
pub fn is_closed(error: &reqwest::Error) -> bool {
    core::iter::successors(error.source(), |&cause| cause.source()).any(|cause| {
        let socket = cause.downcast_ref::<io::Error>();
        let protocol = cause.downcast_ref::<hyper::Error>();
        socket.is_some_and(|it| CLOSED.contains(&it.kind()))
            || protocol.is_some_and(|it| it.is_incomplete_message() || it.is_canceled())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_on_the_clock_of_the_server() {
        let seconds = |value: &str| {
            let headers = [
                (RETRY_AFTER, value),
                (DATE, "Sat, 01 Jan 2000 10:00:00 GMT"),
            ];
            let headers = headers.map(|(name, value)| (name, value.parse().unwrap()));
            retry_after(&HeaderMap::from_iter(headers)).map(|it| it.as_secs())
        };
        assert_eq!(seconds("7"), Some(7));
        assert_eq!(seconds("Sat, 01 Jan 2000 10:01:30 GMT"), Some(90));
        for ignored in ["0", "-1", "soon", "", "Sat, 01 Jan 2000 09:00:00 GMT"] {
            assert_eq!(seconds(ignored), None, "{ignored}");
        }
    }
}
