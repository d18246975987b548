//! Amazon S3 and compatible object stores. Credentials come only from the settings.

mod container;
mod key;
mod upload;

use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_net::Trust;
use broker_net::http::{Endpoint, exchange};
use bytes::Bytes;
use md5::{Digest as _, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequest;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{HeaderMap, HeaderValue};
use reqwest::{Client, Method, Url};
use serde::{Deserialize, Serialize};
pub(crate) use upload::S3Action;
use utoipa::ToSchema;

use crate::Error;
use crate::contract::{Connector, Identity, Settings};
use crate::setting::{Interval, Secret, Tls};

/// What a signed path encodes.
const PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/');

/// An S3 endpoint.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct S3Settings {
    /// Host name of the endpoint, without a bucket.
    host: String,
    /// Port of the endpoint.
    port: u16,
    /// Access key ID.
    access_key_id: String,
    /// Secret access key.
    secret_access_key: Secret,
    /// Region for signatures. Default: the one in an AWS host name, or `us-east-1`.
    region: Option<String>,
    #[serde(default)]
    access_method: AccessMethod,
    #[serde(default)]
    transport_options: Transport,
}

/// Put the bucket in the path (`path`), or in front of the host name (`vhost`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum AccessMethod {
    #[default]
    Path,
    Vhost,
}

/// Connection settings.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct Transport {
    /// Connection time-out.
    connect_timeout: Interval,
    ssl: Tls,
}

impl Default for Transport {
    fn default() -> Self {
        Self {
            connect_timeout: Interval::seconds(15),
            ssl: Tls::default(),
        }
    }
}

impl Settings for S3Settings {
    const EXAMPLE: &'static str = r#"{"host": "127.0.0.1", "port": 9000,
        "access_key_id": "skein", "secret_access_key": "secret"}"#;
}

/// The connector.
#[derive(Clone)]
pub(crate) struct S3 {
    endpoint: Endpoint,
    credential: Arc<AwsCredential>,
    region: String,
    access_method: AccessMethod,
}

/// Its HTTP client.
pub(crate) struct Session {
    client: Client,
    s3: S3,
    node: String,
}

/// Why a request failed.
#[derive(Debug, PartialEq, Eq)]
struct Refusal {
    /// S3's error code, or empty.
    code: String,
    message: String,
}

#[async_trait]
impl Connector for S3 {
    type Settings = S3Settings;
    type Connection = Session;

    fn new(settings: S3Settings) -> Result<Self, Error> {
        let Transport {
            connect_timeout,
            ssl,
        } = &settings.transport_options;
        Trust::if_enabled(ssl).map_err(|error| error.below("transport_options"))?;
        let (host, _) = crate::setting::host_and_port(&settings.host, settings.port)
            .map_err(|error| Error::new("host", error))?;
        let server = crate::setting::authority(&host, settings.port);
        let endpoint = Endpoint::new("host", &server, ssl, connect_timeout.0)?;
        if settings.access_method == AccessMethod::Vhost && endpoint.url().domain().is_none() {
            return Err(Error::new("access_method", "`vhost` needs a host name"));
        }
        let region = settings
            .region
            .unwrap_or_else(|| region_of(&host).to_owned());
        // They are parts of a header.
        for (key, text) in [
            ("access_key_id", &settings.access_key_id),
            ("region", &region),
        ] {
            if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(Error::new(key, "expected printable ASCII without spaces"));
            }
        }
        let credential = Arc::new(AwsCredential {
            key_id: settings.access_key_id,
            secret_key: settings.secret_access_key.expose().to_owned(),
            token: None,
        });
        Ok(Self {
            endpoint,
            credential,
            region,
            access_method: settings.access_method,
        })
    }

    async fn connect(&self, identity: &Identity) -> Result<Session, String> {
        Ok(Session {
            client: self.endpoint.client()?,
            s3: self.clone(),
            node: identity.node.clone(),
        })
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        session.list(self.endpoint.url().clone()).await
    }
}

impl S3 {
    /// The URL of an object. Both names must have been validated.
    fn url(&self, bucket: &str, key: &str) -> Result<Url, String> {
        let (mut url, key) = (self.endpoint.url().clone(), utf8_percent_encode(key, PATH));
        if self.access_method == AccessMethod::Vhost {
            let host = format!("{bucket}.{}", url.host_str().unwrap_or_default());
            url.set_host(Some(&host))
                .map_err(|error| error.to_string())?;
            url.set_path(&format!("/{key}"));
        } else {
            url.set_path(&format!("/{bucket}/{key}"));
        }
        Ok(url)
    }
}

impl Session {
    /// A health check. A user who may only write is denied, but only with valid credentials.
    async fn list(&self, url: Url) -> Result<(), String> {
        match self
            .request(Method::GET, url, HeaderMap::new(), Bytes::new())
            .await
        {
            Err(refusal) if refusal.code != "AccessDenied" => Err(refusal.message),
            _ => Ok(()),
        }
    }

    async fn request(
        &self,
        method: Method,
        url: Url,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<(), Refusal> {
        let Self { client, s3, .. } = self;
        let failed = |message| Refusal {
            code: String::new(),
            message,
        };
        if method == Method::PUT {
            // A bucket with Object Lock refuses an upload without a checksum.
            let checksum = HeaderValue::try_from(STANDARD.encode(Md5::digest(&body)));
            let checksum = checksum.expect("Base64 is ASCII");
            headers.insert("content-md5", checksum);
        }
        let mut signed = HttpRequest::new(body.clone().into());
        *signed.uri_mut() = url
            .as_str()
            .parse()
            .map_err(|_| failed("invalid URL".into()))?;
        *signed.method_mut() = method.clone();
        *signed.headers_mut() = headers;
        AwsAuthorizer::new(&s3.credential, "s3", &s3.region)
            .try_authorize(&mut signed, None)
            .map_err(|error| failed(error.to_string()))?;
        let mut request = client
            .request(method.clone(), url)
            .headers(signed.into_parts().0.headers);
        if method == Method::PUT {
            // S3 requires it, also for an empty object.
            request = request.header("content-length", body.len()).body(body);
        }
        match exchange(request).await.map_err(failed)? {
            (status, _) if status.is_success() => Ok(()),
            (status, body) => Err(refusal(status.as_u16(), &body)),
        }
    }
}

fn refusal(status: u16, body: &str) -> Refusal {
    let element = |name: &str| {
        let (_, rest) = body.split_once(&format!("<{name}>"))?;
        rest.split('<').next()
    };
    let code = element("Code").unwrap_or_default().to_owned();
    let message = match element("Message") {
        Some(message) => format!("{code}: {message}"),
        None => format!("HTTP {status}: {body}"),
    };
    Refusal { code, message }
}

/// The label in front of `.amazonaws.com`, as in `s3.eu-west-1.amazonaws.com`.
fn region_of(host: &str) -> &str {
    let prefix = host.split_once(".amazonaws.com").map(|it| it.0);
    let label = prefix.and_then(|it| it.rsplit('.').next());
    let label = label.map(|it| it.trim_start_matches("s3-"));
    label.filter(|&it| it != "s3").unwrap_or("us-east-1")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::harness::connector;

    fn settings() -> Value {
        serde_json::from_str(S3Settings::EXAMPLE).unwrap()
    }

    #[test]
    fn keys_are_required() {
        for key in ["access_key_id", "secret_access_key"] {
            let mut settings = settings();
            settings.as_object_mut().unwrap().remove(key);
            assert!(connector::<S3>(&settings).is_err_and(|it| it.message.contains(key)));
        }
    }

    #[test]
    fn a_key_stays_in_the_path() {
        let url = |settings: &Value| connector::<S3>(settings).unwrap().url("b", "a/?x#%2e é");
        let (mut settings, path) = (settings(), "a/%3Fx%23%252e%20%C3%A9");
        assert_eq!(
            url(&settings).unwrap().as_str(),
            format!("http://127.0.0.1:9000/b/{path}")
        );
        (settings["host"], settings["access_method"]) = (json!("localhost"), json!("vhost"));
        assert_eq!(
            url(&settings).unwrap().as_str(),
            format!("http://b.localhost:9000/{path}")
        );
    }

    #[test]
    fn the_region_is_read_from_the_host_name() {
        assert_eq!(region_of("s3.eu-west-1.amazonaws.com"), "eu-west-1");
        assert_eq!(region_of("s3-us-west-2.amazonaws.com"), "us-west-2");
        assert_eq!(region_of("s3.amazonaws.com"), "us-east-1");
        assert_eq!(region_of("localhost"), "us-east-1");
    }
}
