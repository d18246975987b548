//! A client of EMQX's REST API, and the recognition of its archives.

use core::time::Duration;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_migrate::{RequestError, emqx_rows};
use broker_net::Trust;
use flate2::read::GzDecoder;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use ureq::Agent;

use crate::broker::{CliError, JSON};

/// Connections that stay open between requests.
const CONNECTIONS: usize = 32;

/// Time limit for one request to EMQX.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Largest answer of EMQX, in bytes. Larger: the command fails.
const RESPONSE_BYTES_MAX: u64 = 64 << 20;

/// Rows per request. Full: the next page is requested.
const PAGE_ROWS: usize = 1000;

/// The REST API of a running EMQX.
pub(crate) struct Emqx {
    agent: Agent,
    /// Up to and including `/api/v5`, without credentials.
    base: String,
    authorization: String,
}

impl Emqx {
    pub(crate) fn new(
        url: &str,
        key: Option<&Path>,
        cacert: Option<&Path>,
    ) -> Result<Self, String> {
        let url = url.split_once("://");
        let url = url.filter(|(scheme, _)| ["http", "https"].contains(scheme));
        let (scheme, rest) = url.ok_or("the URL must begin with http:// or https://")?;
        let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let key = match key {
            Some(file) => read_file(file)?.trim().to_owned(),
            None => percent_decode_str(login).decode_utf8_lossy().into_owned(),
        };
        if !key.contains(':') {
            return Err("EMQX needs an API key: create one in its dashboard, and give `--emqx-key` a file with `key:secret`".to_owned());
        }
        let place = place.trim_end_matches('/').trim_end_matches("/api/v5");
        Ok(Self {
            agent: broker_net::http::agent(&trust(cacert)?, CONNECTIONS),
            base: format!("{scheme}://{place}/api/v5"),
            authorization: format!("Basic {}", STANDARD.encode(key)),
        })
    }

    pub(crate) fn read(&self, path: &str) -> Result<Value, RequestError> {
        self.request(path, None)?
    }

    /// `None` for status 404.
    pub(crate) fn find(&self, path: &str) -> Result<Option<Value>, RequestError> {
        self.request(path, None).map(Result::ok)
    }

    pub(crate) fn put(&self, path: &str, body: &Value) -> Result<Value, RequestError> {
        self.request(path, Some(body))?
    }

    /// All rows of a list, which the fields in `key` identify.
    pub(crate) fn list(&self, path: &str, key: &[&str]) -> Result<Vec<Value>, RequestError> {
        self.list_in_pages(path, key, PAGE_ROWS)
    }

    /// Like [`Self::list`], with another page size.
    pub(crate) fn list_in_pages(
        &self,
        path: &str,
        key: &[&str],
        page_rows: usize,
    ) -> Result<Vec<Value>, RequestError> {
        emqx_rows(&mut |path, _| self.read(path), path, key, page_rows)
    }

    /// Sends `GET`, or `PUT` if there is a body. The inner error is status 404.
    fn request(
        &self,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Result<Value, RequestError>, RequestError> {
        let url = format!("{}{path}", self.base);
        let (method, reply) = if let Some(body) = body {
            let request = self
                .agent
                .put(&url)
                .header("authorization", &self.authorization);
            let request = request.config().timeout_global(Some(TIMEOUT)).build();
            ("PUT", request.content_type(JSON).send(body.to_string()))
        } else {
            let request = self
                .agent
                .get(&url)
                .header("authorization", &self.authorization);
            (
                "GET",
                request
                    .config()
                    .timeout_global(Some(TIMEOUT))
                    .build()
                    .call(),
            )
        };
        let failed =
            |why: &dyn core::fmt::Display| RequestError::Failed(format!("{method} {url}: {why}"));
        let mut reply = reply.map_err(|error| failed(&error))?;
        let body = reply.body_mut().with_config().limit(RESPONSE_BYTES_MAX);
        let body = body.read_to_vec().map_err(|error| failed(&error))?;
        let body = serde_json::from_slice::<Value>(&body).ok();
        match (reply.status().as_u16(), body) {
            (200, Some(body)) => Ok(Ok(body)),
            (401, _) => Err(failed(&"EMQX refuses the API key")),
            (status, Some(body)) => {
                let message = body["message"].as_str().unwrap_or_default();
                let error =
                    RequestError::Refused(format!("{method} {url}: status {status} {message}"));
                if status == 404 {
                    Ok(Err(error))
                } else {
                    Err(error)
                }
            }
            (status, None) => Err(failed(&format!(
                "status {status} without JSON; is this the address of EMQX 5's dashboard?"
            ))),
        }
    }
}

impl From<RequestError> for CliError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused(why) => Self::Refused(why),
            RequestError::Failed(why) => Self::Failed(why),
        }
    }
}

/// Fails, and names the right commands, if `file` comes from `emqx ctl data export`.
pub(crate) fn refuse_archive(file: &Path) -> Result<(), CliError> {
    // A tar file begins with the name of its first entry. A pipe must not be consumed.
    let mut name = [0; 11];
    let read = |file| GzDecoder::new(file).read_exact(&mut name);
    if !file.is_file() || File::open(file).and_then(read).is_err() || name != *b"emqx-export" {
        return Ok(());
    }
    Err(CliError::Refused(format!(
        "{} is an archive of EMQX, which Skein does not read. Unpack it, and translate its settings with \
         `skein config migrate --from emqx cluster.hocon`. Copy the data from a running EMQX with \
         `skein data import --from emqx-api URL` and `skein cutover start`",
        file.display()
    )))
}

pub(crate) fn read_file(file: &Path) -> Result<String, String> {
    broker_config::read_text(file).map_err(|error| format!("read {}: {error}", file.display()))
}

/// The CAs of a bundle, or else those of the system.
pub(crate) fn trust(cacert: Option<&Path>) -> Result<Trust, String> {
    let trust = match cacert {
        Some(file) => Trust::parse(&read_file(file)?)
            .map_err(|error| format!("{} {error}", file.display()))?,
        None => Trust::system_roots(),
    };
    Ok(trust)
}
