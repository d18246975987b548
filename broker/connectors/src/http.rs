//! The HTTP connector and its action: one request per message.

mod body;
mod headers;

use core::time::Duration;
use std::sync::Arc;

use async_trait::async_trait;
use broker_net::dial;
use broker_net::http::{Endpoint, exchange_with_retry_after};
use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Client, Url};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_rules::Output;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Semaphore;
use utoipa::ToSchema;

use self::body::Body;
use self::headers::Headers;
use crate::contract::{Action, Batching, Connector, Failure, Identity, Settings};
use crate::limits::INFLIGHT_MAX;
use crate::setting::{Interval, Piece, Templated, Tls};
use crate::{Entry, Error};

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// An HTTP server.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct HttpSettings {
    /// Base URL, `http://` or `https://`. Its path and query may contain placeholders.
    url: String,
    /// Headers of every request. Values are templates; credentials may be `file://` paths.
    #[serde(default)]
    headers: Headers,
    /// Time limit for opening a connection.
    #[serde(default = "connect_timeout")]
    connect_timeout: Interval,
    /// Connection pool size: the maximum number of concurrent requests of all actions.
    #[serde(default = "pool_size")]
    pool_size: usize,
    /// TLS settings for an `https://` URL.
    #[serde(default)]
    ssl: Tls,
    #[serde(default, rename = "pool_type", skip_serializing)]
    _pool_type: Value,
    #[serde(default, rename = "enable_pipelining", skip_serializing)]
    _enable_pipelining: Value,
    #[serde(default, rename = "max_inactive", skip_serializing)]
    _max_inactive: Value,
}

const fn connect_timeout() -> Interval {
    Interval::seconds(15)
}

const fn pool_size() -> usize {
    32
}

impl Settings for HttpSettings {
    const EXAMPLE: &'static str = r#"{"url": "http://127.0.0.1:8080"}"#;
}

/// The request for each message.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct WebhookParameters {
    /// HTTP method. A `get` has no body.
    method: Method,
    /// Path and query, appended to the connector's URL. Inserted values are percent-encoded.
    path: Templated,
    /// Headers, added to those of the connector. Values are templates.
    headers: Headers,
    /// Request body. Empty: the rule's output as JSON.
    body: Templated,
    /// Status codes that are retried. Any other status outside 2xx rejects the message.
    retry_statuses: Vec<u16>,
    #[serde(rename = "max_retries", skip_serializing)]
    _max_retries: Value,
}

impl Default for WebhookParameters {
    fn default() -> Self {
        Self {
            method: Method::Post,
            path: Templated::literal(""),
            headers: Headers::default(),
            body: Templated::literal(""),
            retry_statuses: vec![401, 408, 429, 500, 502, 503, 504],
            _max_retries: Value::Null,
        }
    }
}

impl Settings for WebhookParameters {
    const EXAMPLE: &'static str = "{}";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Method {
    Post,
    Put,
    Patch,
    Get,
    Delete,
}

pub(crate) struct Http {
    /// Scheme, host and port.
    origin: Endpoint,
    /// The rest of the URL.
    path: Vec<Piece>,
    headers: Headers,
    connect_timeout: Duration,
    pool_size: usize,
}

pub(crate) struct Pool {
    client: Client,
    permits: Semaphore,
}

#[async_trait]
impl Connector for Http {
    type Settings = HttpSettings;
    type Connection = Pool;

    fn new(settings: HttpSettings) -> Result<Self, Error> {
        let url = settings.url.trim();
        let host = url.find("://").map_or(0, |at| at + 3);
        let end = url[host..]
            .find(['/', '?'])
            .map_or(url.len(), |at| host + at);
        let (origin, path) = url.split_at(end);
        if origin.contains("${") {
            return Err(Error::new("url", "the host must not contain a placeholder"));
        }
        if !(1..=INFLIGHT_MAX).contains(&settings.pool_size) {
            let message = format!("must be from 1 to {INFLIGHT_MAX}");
            return Err(Error::new("pool_size", message));
        }
        let path = Templated::try_from(Value::from(path)).map_err(|it| Error::new("url", it))?;
        Ok(Self {
            origin: Endpoint::new("url", origin, &settings.ssl, settings.connect_timeout.0)?,
            path: path.pieces(),
            headers: settings.headers,
            connect_timeout: settings.connect_timeout.0,
            pool_size: settings.pool_size,
        })
    }

    async fn connect(&self, _identity: &Identity) -> Result<Pool, String> {
        Ok(Pool {
            client: self.origin.client()?,
            permits: Semaphore::new(self.pool_size),
        })
    }

    /// Opens a connection and sends no request, since none is known to be harmless.
    async fn check(&self, _pool: &Pool) -> Result<(), String> {
        let url = self.origin.url();
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_or_known_default().unwrap_or_default();
        let open = async {
            let stream = dial::tcp(host, port).await?;
            if url.scheme() == "https" {
                let config = Arc::new(self.origin.tls().clone());
                _ = dial::tls(stream, config, host).await?.shutdown().await;
            }
            Ok(())
        };
        let opened = tokio::time::timeout(self.connect_timeout, open).await;
        opened.unwrap_or_else(|_| Err(format!("cannot connect to {host}:{port}: timed out")))
    }
}

pub(crate) struct Webhook {
    origin: Url,
    /// Those of the connector, and of the action.
    paths: [Vec<Piece>; 2],
    headers: [Headers; 2],
    method: reqwest::Method,
    body: Option<Body>,
    retry_statuses: Vec<u16>,
    pool_size: usize,
}

#[derive(Debug)]
pub(crate) struct Request {
    url: Url,
    headers: HeaderMap,
    body: Option<Bytes>,
}

#[async_trait]
impl Action for Webhook {
    type Connector = Http;
    type Parameters = WebhookParameters;
    type Item = Request;

    fn new(parameters: WebhookParameters, connector: &Http) -> Result<Self, Error> {
        if parameters
            .retry_statuses
            .iter()
            .any(|it| !(300..600).contains(it))
        {
            return Err(Error::new("retry_statuses", "must be from 300 to 599"));
        }
        let body = Some(parameters.body).filter(|body| !body.source().is_empty());
        let body = body.unwrap_or_else(|| Templated::literal("${.}"));
        Ok(Self {
            origin: connector.origin.url().clone(),
            paths: [connector.path.clone(), parameters.path.pieces()],
            headers: [connector.headers.clone(), parameters.headers],
            method: match parameters.method {
                Method::Post => reqwest::Method::POST,
                Method::Put => reqwest::Method::PUT,
                Method::Patch => reqwest::Method::PATCH,
                Method::Get => reqwest::Method::GET,
                Method::Delete => reqwest::Method::DELETE,
            },
            body: (parameters.method != Method::Get).then(|| Body::new(body)),
            retry_statuses: parameters.retry_statuses,
            pool_size: connector.pool_size,
        })
    }

    fn batching(&self) -> Batching {
        Batching {
            size_max: 1,
            ..Batching::new(1, self.pool_size)
        }
    }

    fn render(&self, output: &Output<'_>, _entry: &Entry) -> Result<Request, String> {
        let mut headers = HeaderMap::new();
        if self.body.is_some() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        for some in &self.headers {
            some.render(output, &mut headers)?;
        }
        let body = self.body.as_ref().map(|body| body.render(output, &headers));
        Ok(Request {
            url: self.url(output)?,
            headers,
            body: body.transpose()?,
        })
    }

    async fn send(&self, pool: &Pool, requests: &[Request]) -> Result<(), Failure> {
        let _permit = pool.permits.acquire().await;
        for request in requests {
            let builder = pool
                .client
                .request(self.method.clone(), request.url.clone());
            let mut builder = builder.headers(request.headers.clone());
            if let Some(body) = &request.body {
                builder = builder.body(body.clone());
            }
            let (status, body, wait) = exchange_with_retry_after(builder)
                .await
                .map_err(Failure::Retry)?;
            let colon = if body.is_empty() { "" } else { ": " };
            let message = || format!("HTTP {status}{colon}{body}");
            if self.retry_statuses.contains(&status.as_u16()) {
                return Err(Failure::Retry(message()).with_retry_after(wait));
            } else if !status.is_success() {
                return Err(Failure::Rejected(message()));
            }
        }
        Ok(())
    }
}

impl Webhook {
    fn url(&self, output: &Output<'_>) -> Result<Url, String> {
        let (mut path, mut queries) = (String::new(), Vec::new());
        for pieces in &self.paths {
            let mut text = String::new();
            for piece in pieces {
                match piece {
                    Piece::Text(literal) => text.push_str(literal),
                    Piece::Placeholder(it) => {
                        text.extend(percent_encode(&it.bytes(output)?, ESCAPED));
                    }
                }
            }
            let (more, query) = text.split_once('?').unwrap_or((&text, ""));
            if !more.is_empty() {
                let (before, more) = (
                    path.trim_end_matches('/'),
                    more.strip_prefix('/').unwrap_or(more),
                );
                path = format!("{before}/{more}");
            }
            queries.extend((!query.is_empty()).then(|| query.to_owned()));
        }
        // These would be resolved, even if percent-encoded, and lead to another resource.
        if path.split('/').any(|it| it == "." || it == "..") {
            return Err("the path has a `.` or `..` segment".to_owned());
        }
        let (mut url, query) = (self.origin.clone(), queries.join("&"));
        url.set_path(&path);
        url.set_query((!query.is_empty()).then_some(&query));
        // The client cannot build a longer one, and that error would be retried for ever.
        if url.as_str().len() > usize::from(u16::MAX - 1) {
            return Err("the URL is longer than 65534 bytes".to_owned());
        }
        Ok(url)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::{action, render};

    fn request(url: &str, parameters: &Value, value: &str) -> Result<Request, String> {
        let webhook: Webhook = action(&json!({"url": url}), parameters).unwrap();
        render(&webhook, &json!({"v": value}))
    }

    #[test]
    fn the_default_request_is_the_output_as_json() {
        let request = request("http://h", &json!({}), "x").unwrap();
        assert_eq!(request.url.as_str(), "http://h/");
        assert_eq!(request.headers["content-type"], "application/json");
        assert_eq!(request.body.unwrap(), r#"{"v":"x"}"#);
    }

    #[test]
    fn a_value_stays_data_in_the_url() {
        let parameters = json!({"path": "d/${v}?q=${v}"});
        let url = |value| request("http://h:1/api/?k=1", &parameters, value).map(|it| it.url);
        let escaped = "a%2F..%3Fb%26c%23%20%25";
        let expected = format!("http://h:1/api/d/{escaped}?k=1&q={escaped}");
        assert_eq!(url("a/..?b&c# %").unwrap().as_str(), expected);
        assert!(url("..").unwrap_err().contains("segment"));
        assert!(url(&"x".repeat(40_000)).unwrap_err().contains("longer"));
    }

    #[test]
    fn a_value_cannot_add_a_header() {
        let parameters = json!({"headers": {"x-v": "${v}"}});
        let error = request("http://h", &parameters, "a\r\nx-admin: 1").unwrap_err();
        assert!(error.contains("`x-v`"), "{error}");
    }

    #[test]
    fn invalid_settings_are_refused() {
        for (settings, key) in [
            (json!({"url": "http://${v}/"}), "url"),
            (json!({"url": "http://u:p@h/"}), "url"),
            (json!({"url": "http://h", "ssl": {"enable": true}}), "url"),
            (
                json!({"url": "http://h", "headers": {"a b": ""}}),
                "headers",
            ),
            (
                json!({"url": "http://h", "headers": {"a": "\n"}}),
                "headers",
            ),
            (json!({"url": "http://h", "pool_size": 0}), "pool_size"),
        ] {
            let error = action::<Webhook>(&settings, &json!({})).err().unwrap();
            assert_eq!(error.key, key, "{error}");
        }
    }
}
