//! A running broker, asked over HTTP with the key of whoever runs the command.

mod failed_nodes;
mod tls;

use core::fmt::Display;
use core::net::SocketAddr;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::{API_ADDRESS_FILE, API_KEY_FILE};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use ureq::http::{Request, Response, header};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector as _, TcpConnector};
use ureq::{Agent, Body};

use self::tls::{BrokerTls, Known};
use crate::{BrokerArguments, Outcome};

/// The configuration of a broker that was installed from a package.
pub(crate) const INSTALLED: &str = "/etc/skein/skein.conf";

/// The type of most bodies.
pub(crate) const JSON: &str = "application/json";

/// Largest answer, bytes: pages are smaller. Larger: an error.
const ANSWER_BYTES_MAX: u64 = 256 << 20;

/// Where a broker is asked, and with what right.
#[derive(Clone)]
pub(crate) struct Broker {
    agent: Agent,
    address: String,
    /// `name:secret`.
    key: String,
    /// The one node that requests are for.
    node: Option<String>,
}

/// Why nothing came of it.
pub(crate) enum Undone {
    /// The stream for what is said failed.
    Out(io::Error),
    /// The broker says no, and why.
    Refused(String),
    /// It can't be asked.
    Unable(String),
}

impl Undone {
    /// The reason in words.
    pub(crate) fn into_reason(self) -> String {
        match self {
            Self::Out(error) => error.to_string(),
            Self::Refused(why) | Self::Unable(why) => why,
        }
    }
}

impl From<io::Error> for Undone {
    fn from(error: io::Error) -> Self {
        Self::Out(error)
    }
}

/// Says what kept a command from its end.
pub(crate) fn outcome(done: Result<(), Undone>, errors: &mut dyn Write) -> io::Result<Outcome> {
    failed_nodes::warn(errors)?;
    let (outcome, why) = match done {
        Ok(()) => return Ok(Outcome::Done),
        Err(Undone::Out(error)) => return Err(error),
        Err(Undone::Refused(why)) => (Outcome::Refused, why),
        Err(Undone::Unable(why)) => (Outcome::Unable, why),
    };
    writeln!(errors, "skein: {why}").map(|()| outcome)
}

impl Broker {
    /// The broker that has this configuration.
    pub(crate) fn of(
        arguments: &BrokerArguments,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, Undone> {
        let found = Self::find(
            arguments.config.as_deref(),
            arguments.key.as_deref(),
            environment,
        );
        let node = arguments.only_node.clone();
        found
            .map(|broker| Self { node, ..broker })
            .map_err(Undone::Unable)
    }

    /// The same; `key` is the file with the key, if not that of the broker's data folder.
    ///
    /// # Errors
    ///
    /// In one sentence why the broker can't be asked.
    pub(crate) fn find(
        config: Option<&Path>,
        key: Option<&Path>,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, String> {
        let place = config.or_else(installed);
        let environment: Vec<_> = environment.into_iter().collect();
        let loaded = broker_config::load_in_force(place, environment.iter().cloned());
        // Who has a key need not be allowed to read the file of changes.
        let loaded = loaded.or_else(|_| broker_config::load(place, environment.iter().cloned()));
        let config = match loaded {
            Ok(loaded) => loaded.config,
            // Somebody may be writing it, while the broker runs with what it was.
            Err(error) => broker_config::load_roughly(place, environment)
                .filter(|config| started(Path::new(&config.node.data_dir)).is_some())
                .ok_or_else(|| format!("the configuration is invalid\n{error}"))?,
        };
        let data_dir = Path::new(&config.node.data_dir);
        let own = data_dir.join(API_KEY_FILE);
        let file = key.unwrap_or(&own);
        // It is where it was started, wherever it is to be from the next start on.
        let started = started(data_dir);
        if started.is_none() && !config.api.enable {
            return Err("`api.enable` is false, so the broker's API is not available".to_owned());
        }
        let chain = &config.api.ssl_options.certfile;
        let (scheme, at) = started.unwrap_or_else(|| {
            let scheme = if chain.is_empty() { "http" } else { "https" };
            (scheme.to_owned(), config.api.bind.0)
        });
        let address = format!("{scheme}://{at}");
        let key = broker_config::read_text(file).map_err(|error| {
            let file = file.display();
            format!("query the broker at {address}: read its API key in {file}: {error}")
        })?;
        let known = if at.ip().is_loopback() || at.ip().is_unspecified() {
            Known::Any
        } else {
            Known::first_of(&named(chain, place))
        };
        Ok(Self {
            agent: agent(BrokerTls::new(at.ip(), known)),
            address,
            key: key.trim().to_owned(),
            node: None,
        })
    }

    /// Where it is.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The body of the answer.
    pub(crate) fn ask(&self, method: &str, path: &str, body: &str) -> Result<String, Undone> {
        self.send(method, path, (JSON, body))
    }

    /// The same for a body of any type, which stands before it.
    pub(crate) fn send(
        &self,
        method: &str,
        path: &str,
        (kind, body): (&str, &(impl AsRef<[u8]> + ?Sized)),
    ) -> Result<String, Undone> {
        let mut answer = self.answer(method, path, (kind, body.as_ref()))?;
        let said = answer.body_mut().with_config().limit(ANSWER_BYTES_MAX);
        said.read_to_string().map_err(|error| self.failed(&error))
    }

    /// An answer that goes on, to be read as it comes.
    pub(crate) fn follow(&self, path: &str, query: &Query) -> Result<impl BufRead + use<>, Undone> {
        let answer = self.answer("GET", &query.behind(path), (JSON, &[]))?;
        Ok(BufReader::new(answer.into_body().into_reader()))
    }

    fn answer(
        &self,
        method: &str,
        path: &str,
        (kind, body): (&str, &[u8]),
    ) -> Result<Response<Body>, Undone> {
        let separator = if path.contains('?') { '&' } else { '?' };
        let node = self
            .node
            .as_ref()
            .map(|node| format!("{separator}node={}", encoded(node)));
        let request = Request::builder()
            .method(method)
            .uri(format!(
                "{}{path}{}",
                self.address,
                node.unwrap_or_default()
            ))
            .header(
                header::AUTHORIZATION,
                format!("Basic {}", STANDARD.encode(&self.key)),
            )
            .header(header::CONTENT_TYPE, kind)
            .body(body.to_owned())
            .map_err(|error| self.failed(&error))?;
        let answer = if body.is_empty() {
            self.agent.run(request.map(|_| ()))
        } else {
            self.agent.run(request)
        };
        let mut answer = answer.map_err(|error| self.failed(&error))?;
        if answer.status().is_success() {
            failed_nodes::note(answer.headers());
            return Ok(answer);
        }
        let said = answer.body_mut().read_to_string();
        let said = said.map_err(|error| self.failed(&error))?;
        let problem = serde_json::from_str::<Value>(&said).ok();
        let message = problem
            .as_ref()
            .and_then(|problem| problem["message"].as_str());
        let message = message.unwrap_or(said.trim_end());
        Err(Undone::Refused(message.to_owned()))
    }

    fn failed(&self, error: &dyn Display) -> Undone {
        Undone::Unable(format!("query the broker at {}: {error}", self.address))
    }

    /// The answer as JSON.
    pub(crate) fn read(&self, path: &str) -> Result<Value, Undone> {
        let said = self.ask("GET", path, "")?;
        let value = serde_json::from_str(&said);
        value.map_err(|error| Undone::Unable(format!("invalid response from the broker: {error}")))
    }

    /// Gives `each` row of a list that comes in pages, at most `limit` of them.
    pub(crate) fn rows(
        &self,
        path: &str,
        query: &Query,
        limit: usize,
        mut each: impl FnMut(&Value) -> io::Result<()>,
    ) -> Result<(), Undone> {
        let (mut left, mut cursor) = (limit, None);
        while left > 0 {
            let mut query = query.clone();
            query.add("limit", Some(&left.min(1000).to_string()));
            query.add("cursor", cursor.as_deref());
            let page = self.read(&query.behind(path))?;
            for row in page["data"].as_array().into_iter().flatten() {
                each(row)?;
                left = left.saturating_sub(1);
            }
            cursor = page["meta"]["cursor"].as_str().map(str::to_owned);
            if cursor.is_none() {
                break;
            }
        }
        Ok(())
    }
}

/// Writes what the broker says that it has done: in words, or as it came.
pub(crate) fn report(said: &str, json: bool, out: &mut dyn Write) -> io::Result<()> {
    let report: Value = serde_json::from_str(said).unwrap_or_default();
    let message = report["message"].as_str().filter(|_| !json);
    writeln!(out, "{}", message.unwrap_or(said))
}

/// Where the broker with this data folder has its endpoint, as it said at its start.
pub(crate) fn started(data_dir: &Path) -> Option<(String, SocketAddr)> {
    let said = fs::read_to_string(data_dir.join(API_ADDRESS_FILE)).ok()?;
    let (scheme, place) = said.trim().split_once("://")?;
    Some((scheme.to_owned(), place.parse().ok()?))
}

/// A file that a configuration names: from the current folder, or beside the configuration, where an installed broker runs.
fn named(file: &str, config: Option<&Path>) -> PathBuf {
    let beside = config.and_then(Path::parent).map(|place| place.join(file));
    let beside = beside.filter(|beside| !Path::new(file).exists() && beside.exists());
    beside.unwrap_or_else(|| file.into())
}

/// What asks a broker.
fn agent(tls: BrokerTls) -> Agent {
    // Whatever goes between this machine and others is not for the broker's endpoint.
    let settings = Agent::config_builder().proxy(None);
    let settings = settings.http_status_as_error(false).build();
    let connector = ().chain(TcpConnector::default()).chain(tls);
    Agent::with_parts(settings, connector, DefaultResolver::default())
}

/// Nobody says which broker is meant: it is that of the current folder, or else the one that was installed.
pub(crate) fn installed<'a>() -> Option<&'a Path> {
    let is_here = Path::new("data").join(API_KEY_FILE).exists();
    let file = Path::new(INSTALLED);
    (!is_here && file.exists()).then_some(file)
}

/// What stands behind the path.
#[derive(Clone, Default)]
pub(crate) struct Query(String);

impl Query {
    /// Adds a parameter, if it has a value.
    pub(crate) fn add(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.0.push(if self.0.is_empty() { '?' } else { '&' });
            self.0 += name;
            self.0.push('=');
            self.0 += &encoded(value);
        }
    }

    /// A path with this behind it.
    pub(crate) fn behind(&self, path: &str) -> String {
        format!("{path}{}", self.0)
    }
}

/// Text as a part of an address.
pub(crate) fn encoded(text: &str) -> String {
    /// All but the unreserved characters of RFC 3986.
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_asked_where_it_is_and_not_where_it_will_be() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let address = || {
            let data_dir = folder.path().display().to_string();
            let variable = ("SKEIN__NODE__DATA_DIR".to_owned(), data_dir);
            Broker::find(None, None, [variable]).unwrap().address
        };
        write(API_KEY_FILE, "local:secret\n");
        assert_eq!(address(), "http://127.0.0.1:18083");
        let change = r#"{"api.bind": {"value": "\"127.0.0.1:7\"", "by": "ada", "at": "now"}}"#;
        write(broker_config::CHANGES_FILE, change);
        assert_eq!(address(), "http://127.0.0.1:7");
        write(API_ADDRESS_FILE, "https://127.0.0.1:8\n");
        assert_eq!(address(), "https://127.0.0.1:8");
        write(broker_config::CHANGES_FILE, "nonsense");
        assert_eq!(address(), "https://127.0.0.1:8");
        let data_dir = format!("node.data_dir = \"{}\"", folder.path().display());
        write(
            "skein.conf",
            &format!("{data_dir}\nmqtt.max_paket_size = 1MB\n"),
        );
        let file = folder.path().join("skein.conf");
        let address = || Broker::find(Some(&file), None, []).map(|broker| broker.address);
        assert_eq!(address().as_deref(), Ok("https://127.0.0.1:8"));
        fs::remove_file(folder.path().join(API_ADDRESS_FILE)).unwrap();
        assert!(address().is_err_and(|why| why.contains("max_paket_size")));
    }

    #[test]
    fn any_text_can_stand_in_an_address() {
        assert_eq!(encoded("a-1/ü?&"), "a-1%2F%C3%BC%3F%26");
        let mut query = Query::default();
        query.add("none", None);
        query.add("a", Some("x y"));
        query.add("b", Some("1"));
        assert_eq!(query.0, "?a=x%20y&b=1");
    }
}
