//! The HTTP client of all kinds that speak HTTP.

use core::error::Error as StdError;
use core::time::Duration;

use reqwest::{Client, RequestBuilder, StatusCode, Url};
use rustls::ClientConfig;

use crate::Error;
use crate::setting::{Tls, Verify};

/// Bytes of a response body that are kept.
const BODY_BYTES_MAX: usize = 4096;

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
    pub fn new(key: &str, url: &str, ssl: &Tls, connect_timeout: Duration) -> Result<Self, Error> {
        let scheme = match (url.contains("://"), ssl.enable) {
            (true, _) => "",
            (false, true) => "https://",
            (false, false) => "http://",
        };
        let url = Url::parse(&format!("{scheme}{url}")).map_err(|error| Error::new(key, error))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(Error::new(key, "must not contain credentials"));
        }
        let tls = match url.scheme() {
            "https" => ssl.client()?,
            "http" if ssl.enable => {
                return Err(Error::new(
                    key,
                    "must start with https:// if `ssl.enable` is set",
                ));
            }
            // The client needs a configuration that it never uses. This one loads no CAs.
            "http" => Tls {
                verify: Verify::None,
                ..Tls::default()
            }
            .client()?,
            _ => return Err(Error::new(key, "must start with http:// or https://")),
        };
        Ok(Self {
            url,
            tls,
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
        let builder = Client::builder()
            .tls_backend_preconfigured(self.tls.clone())
            .connect_timeout(self.connect_timeout)
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy();
        builder.build().map_err(|error| describe(&error))
    }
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
    while body.len() < BODY_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend_from_slice(&chunk[..chunk.len().min(BODY_BYTES_MAX - body.len())]);
    }
    let body = String::from_utf8_lossy(&body);
    Ok((response.status(), body.trim().to_owned()))
}

/// An error with all its causes, on one line.
#[must_use]
pub fn describe(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let part = error.to_string();
        if !text.contains(&part) {
            text = format!("{text}: {part}");
        }
        cause = error.source();
    }
    text
}
