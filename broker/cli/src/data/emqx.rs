//! `skein data import --from emqx-api URL`.

use core::time::Duration;
use std::io::Write;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_migrate::{ImportReport, RequestError, import_from_emqx};
use broker_net::Trust;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use ureq::Agent;

use crate::ImportArguments;
use crate::broker::{Broker, CliError};

/// Time limit for one request to EMQX.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Largest answer of EMQX, in bytes. Larger: the import ends.
const RESPONSE_BYTES_MAX: u64 = 64 << 20;

/// The REST API of a running EMQX.
struct Emqx {
    agent: Agent,
    /// Up to and including `/api/v5`, without credentials.
    base: String,
    authorization: String,
}

/// Copies the data, and writes a table of counts to `out` and warnings and errors to `errors`.
pub(super) fn import_emqx(
    arguments: &ImportArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    let emqx = Emqx::new(arguments).map_err(CliError::Failed)?;
    let folder = arguments.data_dir.iter().map(|folder| {
        let folder = json!(folder.to_string_lossy()).to_string();
        ("SKEIN__NODE__DATA_DIR".to_owned(), folder)
    });
    let broker = Broker::of(&arguments.broker, environment.into_iter().chain(folder))?;
    // Fails before EMQX is read if the broker is down or refuses the key.
    broker.read("/api/v5/authorization/sources")?;
    let report = import_from_emqx(&mut |path, _| emqx.read(path), &mut |path, body| {
        let method = if body.is_some() { "POST" } else { "GET" };
        let body = body.map(Value::to_string).unwrap_or_default();
        match broker.request(method, &format!("/api/v5{path}"), &body) {
            Ok(reply) => Ok(serde_json::from_str(&reply).unwrap_or_default()),
            Err(CliError::Refused(why)) => Err(RequestError::Refused(why)),
            Err(other) => Err(RequestError::Failed(other.into_reason())),
        }
    });
    for warning in &report.warnings {
        writeln!(errors, "{warning}")?;
    }
    for error in &report.errors {
        writeln!(errors, "error: {error}")?;
    }
    write_counts(&report, arguments.broker.json, out)?;
    let failed: usize = report.tallies.iter().map(|(_, tally)| tally.failed).sum();
    match report.failure {
        Some(why) => Err(CliError::Failed(why)),
        None if failed > 0 => Err(CliError::Refused(format!(
            "items that were not copied: {failed}"
        ))),
        None => Ok(()),
    }
}

fn write_counts(report: &ImportReport, is_json: bool, out: &mut dyn Write) -> std::io::Result<()> {
    if is_json {
        let counts = report.tallies.iter().map(|(kind, it)| {
            let counts = json!({"copied": it.copied, "skipped": it.skipped, "failed": it.failed});
            ((*kind).to_owned(), counts)
        });
        return writeln!(out, "{:#}", Value::from(counts.collect::<Map<_, _>>()));
    }
    writeln!(out, "DATA                  COPIED   SKIPPED    FAILED")?;
    for (kind, it) in &report.tallies {
        writeln!(
            out,
            "{kind:<18}{:>10}{:>10}{:>10}",
            it.copied, it.skipped, it.failed
        )?;
    }
    Ok(())
}

fn read(file: &Path) -> Result<String, String> {
    broker_config::read_text(file).map_err(|error| format!("read {}: {error}", file.display()))
}

impl Emqx {
    fn new(arguments: &ImportArguments) -> Result<Self, String> {
        if arguments.from != Path::new("emqx-api") {
            return Err("a URL needs `--from emqx-api`".to_owned());
        }
        let url = arguments
            .url
            .as_deref()
            .and_then(|url| url.split_once("://"));
        let url = url.filter(|(scheme, _)| ["http", "https"].contains(scheme));
        let (scheme, rest) = url.ok_or("the URL must begin with http:// or https://")?;
        let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let key = match &arguments.emqx_key {
            Some(file) => read(file)?.trim().to_owned(),
            None => percent_decode_str(login).decode_utf8_lossy().into_owned(),
        };
        if !key.contains(':') {
            return Err("EMQX needs an API key: create one in its dashboard, and give `--emqx-key` a file with `key:secret`".to_owned());
        }
        let trust = match &arguments.emqx_cacert {
            Some(file) => {
                Trust::parse(&read(file)?).map_err(|error| format!("{} {error}", file.display()))?
            }
            None => Trust::system_roots(),
        };
        let place = place.trim_end_matches('/').trim_end_matches("/api/v5");
        Ok(Self {
            agent: broker_net::http::agent(&trust, 1),
            base: format!("{scheme}://{place}/api/v5"),
            authorization: format!("Basic {}", STANDARD.encode(key)),
        })
    }

    fn read(&self, path: &str) -> Result<Value, RequestError> {
        let url = format!("{}{path}", self.base);
        let failed =
            |why: &dyn core::fmt::Display| RequestError::Failed(format!("GET {url}: {why}"));
        let request = self
            .agent
            .get(&url)
            .header("authorization", &self.authorization);
        let request = request.config().timeout_global(Some(TIMEOUT)).build();
        let mut reply = request.call().map_err(|error| failed(&error))?;
        let body = reply.body_mut().with_config().limit(RESPONSE_BYTES_MAX);
        let body = body.read_to_vec().map_err(|error| failed(&error))?;
        let body = serde_json::from_slice::<Value>(&body).ok();
        match (reply.status().as_u16(), body) {
            (200, Some(body)) => Ok(body),
            (401, _) => Err(failed(&"EMQX refuses the API key")),
            (status, Some(body)) => {
                let message = body["message"].as_str().unwrap_or_default();
                Err(RequestError::Refused(format!(
                    "GET {url}: status {status} {message}"
                )))
            }
            (status, None) => Err(failed(&format!(
                "status {status} without JSON; is this the address of EMQX 5's dashboard?"
            ))),
        }
    }
}
