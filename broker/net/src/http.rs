//! The HTTP client.

mod blocking;

use core::error::Error as _;
use core::time::Duration;
use std::io::{self, ErrorKind};

use broker_values::{SettingError, Tls};
use reqwest::{Client, ClientBuilder, RequestBuilder, Response, StatusCode, Url};
use rustls::ClientConfig;

pub use self::blocking::agent;
use crate::{Trust, describe};

/// Length at which [`exchange`] truncates a response body.
const BODY_BYTES_MAX: usize = 4096;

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
                    "must start with https:// if `ssl.enable` is set",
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
    let response = request.send().await;
    let mut response = response.map_err(|error| describe(&error.without_url()))?;
    let mut body = Vec::new();
    // The status counts even if the body is cut short.
    _ = read_body(&mut response, &mut body, BODY_BYTES_MAX).await;
    let body = String::from_utf8_lossy(&body);
    Ok((response.status(), body.trim().to_owned()))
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
