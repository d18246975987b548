//! `InfluxDB`, through the write API of version 1 or 2.

mod line;
mod ready;

use core::num::NonZeroU8;
use core::time::Duration;

use async_trait::async_trait;
use broker_net::http::{Endpoint, exchange_with_retry_after};
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Client, StatusCode, Url};
use serde::{Deserialize, Serialize};
use shard_rules::Output;
use utoipa::ToSchema;

use crate::contract::{Action, Batching, Connector, Failure, Identity, Settings};
use crate::setting::{Secret, Templated, Tls, authority, host_and_port};
use crate::{Entry, Error};
use line::{Lines, Precision};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// How `InfluxDB` 3 answers the health check, in some versions as plain text.
const EMPTY_WRITE: &str = "incoming write was empty";

/// `InfluxDB` 3 reports every such error with the status 400, also a failure of its own log.
const WRITE_BUFFER_ERROR: &str = "write buffer error";

/// Parts of the messages that blame a point.
const REJECTED_TEXTS: [&str; 4] = ["column type", "line protocol", "parsing", "partial write"];

/// An `InfluxDB` server.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct InfluxDbSettings {
    /// Server address: `host` or `host:port`.
    server: String,
    parameters: Api,
    /// Concurrent batches of each action, unless it sets `inflight_window`. Default: 2.
    #[schema(value_type = Option<u8>, minimum = 1)]
    pool_size: Option<NonZeroU8>,
    #[serde(default)]
    ssl: Tls,
}

/// The write API and its credentials.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Api {
    influxdb_type: Version,
    /// Database name. Required for version 1.
    database: Option<String>,
    /// User name, for version 1.
    username: Option<String>,
    /// Password, for version 1.
    password: Option<Secret>,
    /// Organization name. Required for version 2.
    org: Option<String>,
    /// Bucket name. Required for version 2.
    bucket: Option<String>,
    /// API token. Required for version 2.
    token: Option<Secret>,
}

/// Version of the write API. `InfluxDB` 3 offers both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
enum Version {
    #[serde(rename = "influxdb_api_v1")]
    One,
    #[serde(rename = "influxdb_api_v2")]
    Two,
}

/// The points to write.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct InfluxDbParameters {
    /// Line protocol with placeholders, one line per point: `measurement,tag=value field=value`
    /// and an optional timestamp. A placeholder in place of `field=value` adds all members
    /// of an object. A placeholder alone holds ready lines.
    write_syntax: Templated,
    #[serde(default)]
    precision: Precision,
}

impl Settings for InfluxDbSettings {
    const EXAMPLE: &'static str = r#"{"server": "127.0.0.1:8086",
        "parameters": {"influxdb_type": "influxdb_api_v1", "database": "mqtt"}}"#;
}

impl Settings for InfluxDbParameters {
    const EXAMPLE: &'static str =
        r#"{"write_syntax": "readings,clientid=${clientid} temp=${payload.temp}"}"#;
}

/// The connector.
pub(crate) struct InfluxDb {
    endpoint: Endpoint,
    target: Target,
    inflight: usize,
}

#[derive(Clone)]
struct Target {
    url: Url,
    login: Option<(String, Secret)>,
    token: Option<HeaderValue>,
}

/// Its HTTP client.
pub(crate) struct Session(Client, Target);

#[async_trait]
impl Connector for InfluxDb {
    type Settings = InfluxDbSettings;
    type Connection = Session;

    fn new(settings: InfluxDbSettings) -> Result<Self, Error> {
        let (host, port) =
            host_and_port(&settings.server, 8086).map_err(|error| Error::new("server", error))?;
        let server = authority(&host, port);
        let endpoint = Endpoint::new("server", &server, &settings.ssl, CONNECT_TIMEOUT)?;
        let target = Target::new(endpoint.url().clone(), settings.parameters);
        Ok(Self {
            target: target.map_err(|error| error.below("parameters"))?,
            endpoint,
            inflight: settings.pool_size.map_or(2, NonZeroU8::get).into(),
        })
    }

    async fn connect(&self, _: &Identity) -> Result<Session, String> {
        Ok(Session(self.endpoint.client()?, self.target.clone()))
    }

    /// Writes no points, which checks the credentials and the database or bucket.
    async fn check(&self, session: &Session) -> Result<(), String> {
        match session.write("\n".to_owned()).await {
            Err(Failure::Retry(message)) if !message.contains(EMPTY_WRITE) => Err(message),
            _ => Ok(()),
        }
    }
}

impl Target {
    fn new(mut url: Url, api: Api) -> Result<Self, Error> {
        let missing = |key| Error::new(key, "required for this `influxdb_type`");
        let required = |key, value: Option<String>| {
            let value = value.filter(|value| !value.is_empty());
            value.ok_or_else(|| missing(key))
        };
        let (mut login, mut token) = (None, None);
        if api.influxdb_type == Version::One {
            url.set_path("/write");
            let database = required("database", api.database)?;
            url.query_pairs_mut().append_pair("db", &database);
            let password = api.password.unwrap_or_default();
            login = api.username.map(|name| (name, password));
        } else {
            url.set_path("/api/v2/write");
            url.query_pairs_mut()
                .append_pair("org", &required("org", api.org)?)
                .append_pair("bucket", &required("bucket", api.bucket)?);
            let secret = api.token.ok_or_else(|| missing("token"))?;
            let value = HeaderValue::try_from(format!("Token {}", secret.expose()));
            let value = value.map_err(|error| Error::new("token", error))?;
            token.insert(value).set_sensitive(true);
        }
        Ok(Self { url, login, token })
    }
}

impl Session {
    async fn write(&self, lines: String) -> Result<(), Failure> {
        let Self(client, target) = self;
        let mut request = client.post(target.url.clone()).body(lines);
        if let Some((name, password)) = &target.login {
            request = request.basic_auth(name, Some(password.expose()));
        }
        if let Some(token) = &target.token {
            request = request.header(AUTHORIZATION, token);
        }
        let (status, body, wait) = exchange_with_retry_after(request)
            .await
            .map_err(Failure::Retry)?;
        classify(status, &body).map_err(|failure| failure.with_retry_after(wait))
    }
}

/// After a partial write the good points are sent again, and overwrite themselves.
fn classify(status: StatusCode, body: &str) -> Result<(), Failure> {
    // A proxy in front of a TLS port also answers 400, but not in JSON.
    let is_about_point = (body.starts_with('{') && !body.contains(WRITE_BUFFER_ERROR))
        || REJECTED_TEXTS.iter().any(|text| body.contains(text));
    match status.as_u16() {
        200..300 => Ok(()),
        400 if !is_about_point => Err(Failure::Retry(format!("HTTP {status}: {body}"))),
        400 | 413 | 422 => Err(Failure::Rejected(format!("HTTP {status}: {body}"))),
        _ => Err(Failure::Retry(format!("HTTP {status}: {body}"))),
    }
}

/// The action.
pub(crate) struct InfluxDbAction {
    lines: Lines,
    inflight: usize,
}

#[async_trait]
impl Action for InfluxDbAction {
    type Connector = InfluxDb;
    type Parameters = InfluxDbParameters;
    type Item = String;

    fn new(parameters: InfluxDbParameters, connector: &InfluxDb) -> Result<Self, Error> {
        let lines = Lines::new(&parameters.write_syntax, parameters.precision);
        Ok(Self {
            lines: lines.map_err(|error| Error::new("write_syntax", error))?,
            inflight: connector.inflight,
        })
    }

    fn batching(&self) -> Batching {
        Batching::new(5000, self.inflight)
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<String, String> {
        // Points of a series with the same time replace each other, so the sequence number fills the
        // digits below a millisecond.
        let time_ns = i128::from(entry.created_ms) * 1_000_000;
        let time_ns = time_ns + i128::from(entry.sequence % 1_000_000);
        self.lines.render(output, time_ns)
    }

    async fn send(&self, session: &Session, lines: &[String]) -> Result<(), Failure> {
        session.write(lines.concat()).await
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::connector;

    #[test]
    fn each_version_has_its_url_and_required_keys() {
        let url = |api| {
            let built = connector::<InfluxDb>(&json!({"server": "[::1]", "parameters": api}));
            built.map(|it| it.target.url.to_string())
        };
        let one = json!({"influxdb_type": "influxdb_api_v1", "database": "a&b"});
        assert_eq!(url(one).unwrap(), "http://[::1]:8086/write?db=a%26b");
        let mut two = json!({"influxdb_type": "influxdb_api_v2", "org": "o", "bucket": "b"});
        assert_eq!(url(two.clone()).unwrap_err().key, "parameters.token");
        two["token"] = json!("t");
        assert_eq!(
            url(two).unwrap(),
            "http://[::1]:8086/api/v2/write?org=o&bucket=b"
        );
    }

    #[test]
    fn only_errors_that_a_point_causes_reject_it() {
        let result = |status, body| classify(StatusCode::from_u16(status).unwrap(), body);
        assert_eq!(result(204, ""), Ok(()));
        for status in [400, 413, 422] {
            assert!(matches!(result(status, "{}"), Err(Failure::Rejected(_))));
        }
        for status in [301, 401, 403, 404, 429, 500, 503] {
            assert!(matches!(result(status, "{}"), Err(Failure::Retry(_))));
        }
        let plain = result(400, "Client sent an HTTP request to an HTTPS server.");
        assert!(matches!(plain, Err(Failure::Retry(_))));
    }

    #[test]
    fn a_write_buffer_error_rejects_a_point_only_if_it_names_one() {
        for (cause, is_rejected) in [
            ("parsing for line protocol failed", true),
            ("column type mismatch for column v", true),
            ("error from wal: wal is shutdown", false),
            ("cannot write to a read-only server", false),
        ] {
            let body = format!(r#"{{"code":"invalid","message":"write buffer error: {cause}"}}"#);
            let failure = classify(StatusCode::BAD_REQUEST, &body).unwrap_err();
            assert_eq!(
                matches!(failure, Failure::Rejected(_)),
                is_rejected,
                "{cause}"
            );
        }
    }
}
