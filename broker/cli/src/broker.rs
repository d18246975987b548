//! HTTP client for the management API of a running broker.

mod failed_nodes;
mod remote;
mod tls;

use core::fmt::Display;
use core::net::SocketAddr;
use core::time::Duration;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::{fs, thread};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_api::{CONFIRM, ErrorCode, OPEN_ACCESS};
use broker_config::{API_ADDRESS_FILE, API_KEY_FILE, Config};
use broker_control::UNCONFIRMED;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use ureq::http::{HeaderValue, Request, Response, header};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector as _, TcpConnector};
use ureq::{Agent, Body};

use self::tls::{BrokerTls, CertificatePin};
use crate::{ApiArguments, BrokerArguments, Outcome};

/// The configuration of a broker that was installed from a package.
pub(crate) const INSTALLED: &str = "/etc/skein/skein.conf";

/// What to do if the data directory has no API key.
const NOT_FOUND_REMEDY: &str = "\nStart a broker with `skein run`. If one runs already, use this command in its directory, \
    pass its --config FILE, or set SKEIN__NODE__DATA_DIR to its data directory. For a broker on another machine, pass --url and --key.";

/// The default content type of requests.
pub(crate) const JSON: &str = "application/json";

/// Maximum size of a response body. Larger: the request fails.
const RESPONSE_BYTES_MAX: u64 = 256 << 20;

/// Time limit for connecting, with the TLS handshake. A response has none, because a backup can take long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How often an idempotent request is repeated, and the pause before each time. After the last, the request fails.
const REPEATS_MAX: usize = 2;
const REPEAT_DELAY: Duration = Duration::from_secs(1);

/// The address of a broker's API, and the key to authenticate with.
#[derive(Clone)]
pub(crate) struct Broker {
    agent: Agent,
    address: String,
    /// `name:secret`.
    key: String,
    /// The one node that requests are for.
    node: Option<String>,
    /// Further headers of every request.
    headers: Vec<(&'static str, String)>,
}

/// An error response of the API.
struct Refusal {
    code: Option<String>,
    message: String,
}

/// Why a command failed.
pub(crate) enum CliError {
    /// Writing the output failed.
    Output(io::Error),
    /// The broker refused the request, or the input is invalid: exit code 1.
    Refused(String),
    /// The broker is unreachable, or a file is unusable: exit code 2.
    Failed(String),
}

impl CliError {
    /// The refusal of an offline change that ends this protection without `--yes`.
    pub(crate) fn unconfirmed(ended: &[String]) -> Self {
        let ended = ended.join("; ");
        Self::Refused(format!(
            "{UNCONFIRMED}{ended}\nto confirm, add `--yes` to the command"
        ))
    }

    /// The error message.
    pub(crate) fn into_reason(self) -> String {
        match self {
            Self::Output(error) => error.to_string(),
            Self::Refused(why) | Self::Failed(why) => why,
        }
    }
}

impl From<io::Error> for CliError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

/// Prints warnings and the error, if any, and converts the result to an exit status.
pub(crate) fn outcome(done: Result<(), CliError>, errors: &mut dyn Write) -> io::Result<Outcome> {
    failed_nodes::warn(errors)?;
    let (outcome, why) = match done {
        Ok(()) if failed_nodes::is_partial() => (
            Outcome::Refused,
            "the values are not in force on every node that is up".to_owned(),
        ),
        Ok(()) => return Ok(Outcome::Done),
        Err(CliError::Output(error)) => return Err(error),
        Err(CliError::Refused(why)) => (Outcome::Refused, why),
        Err(CliError::Failed(why)) => (Outcome::Failed, why),
    };
    writeln!(errors, "skein: {why}").map(|()| outcome)
}

impl Broker {
    /// Locates the broker that the command-line arguments select.
    pub(crate) fn of(
        arguments: &BrokerArguments,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, CliError> {
        let node = arguments.only_node.clone();
        Self::find(&arguments.api, environment)
            .map(|broker| Self { node, ..broker })
            .map_err(CliError::Failed)
    }

    /// Locates a broker by its URL, or else by its configuration.
    ///
    /// # Errors
    ///
    /// If the URL or the configuration is invalid, the API is disabled, or the key is unreadable.
    pub(crate) fn find(
        api: &ApiArguments,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, String> {
        match &api.url {
            Some(url) => remote::broker(url, api.key.as_deref(), api.cacert.as_deref()),
            None => Self::local(api.config.as_deref(), api.key.as_deref(), environment),
        }
    }

    /// Locates a broker on this machine. `key` overrides the key file in its data directory.
    fn local(
        config: Option<&Path>,
        key: Option<&Path>,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, String> {
        let config_file = config.or_else(default_config);
        let config = local_config(config_file, environment)?;
        let data_dir = &data_dir(&config.node.data_dir, config_file);
        let default_key = data_dir.join(API_KEY_FILE);
        let file = key.unwrap_or(&default_key);
        // Prefer the address that the broker recorded: the configured one may need a restart.
        let started = recorded_address(data_dir);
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
            let remedy = match (key, file.try_exists()) {
                (Some(_), _) => "",
                (None, Ok(false)) => NOT_FOUND_REMEDY,
                (None, _) => "\nRun this command as the broker's user, or pass --key FILE.",
            };
            let file = file.display();
            format!("query the broker at {address}: read its API key in {file}: {error}{remedy}")
        })?;
        let pin = if at.ip().is_loopback() || at.ip().is_unspecified() {
            CertificatePin::Any
        } else {
            CertificatePin::first_of(&resolve_path(chain, config_file))
        };
        Ok(Self {
            agent: agent(BrokerTls::new(at.ip(), pin)),
            address,
            key: key.trim().to_owned(),
            node: None,
            headers: Vec::new(),
        })
    }

    /// The base URL.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// If `is_confirmed`, its changes may end protection or delete messages.
    pub(crate) fn confirmed(mut self, is_confirmed: bool) -> Self {
        if is_confirmed {
            self.headers.push((CONFIRM, OPEN_ACCESS.to_owned()));
        }
        self
    }

    /// Its writes fail unless `tag`, without its quotes, is current.
    pub(crate) fn if_match(mut self, tag: Option<&str>) -> Self {
        let condition = tag.map(|tag| ("if-match", format!("\"{tag}\"")));
        self.headers.extend(condition);
        self
    }

    /// The tag that its writes depend on, without its quotes.
    pub(crate) fn tag(&self) -> Option<&str> {
        let (_, tag) = self.headers.iter().rfind(|(name, _)| *name == "if-match")?;
        Some(tag.trim_start_matches("W/").trim_matches('"'))
    }

    /// Like [`Self::request`]. Also returns a client whose writes fail if what this request has read is no longer current.
    pub(crate) fn request_for_update(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<(String, Self), CliError> {
        let reply = self.execute(method, path, (JSON, body.as_bytes()))?;
        let mut conditional = self.clone();
        if let Some(Ok(tag)) = reply.headers().get(header::ETAG).map(HeaderValue::to_str) {
            conditional.headers.push(("if-match", tag.to_owned()));
        }
        Ok((self.text_of(reply)?, conditional))
    }

    /// Sends a POST with an `Idempotency-Key`, and repeats it if its response is lost.
    pub(crate) fn post_idempotent(&self, path: &str, body: &str) -> Result<String, CliError> {
        // Each `RandomState` has other keys.
        let [high, low] = [0, 1].map(|it: u8| RandomState::new().hash_one(it));
        let mut broker = self.clone();
        let key = format!("{high:016x}{low:016x}");
        broker.headers.push(("idempotency-key", key));
        for _ in 0..REPEATS_MAX {
            match broker.request("POST", path, body) {
                Err(CliError::Failed(_)) => thread::sleep(REPEAT_DELAY),
                answered => return answered,
            }
        }
        broker.request("POST", path, body)
    }

    /// Sends a POST that creates a resource. Returns `false` if the resource exists already.
    pub(crate) fn create(&self, path: &str, body: &str) -> Result<bool, CliError> {
        match self.exchange("POST", path, (JSON, body.as_bytes()))? {
            Ok(reply) => self.text_of(reply).map(|_| true),
            Err(it) if it.code.as_deref() == Some(ErrorCode::AlreadyExists.name()) => Ok(false),
            Err(it) => Err(CliError::Refused(it.message)),
        }
    }

    /// Sends a JSON request and returns the response body.
    pub(crate) fn request(&self, method: &str, path: &str, body: &str) -> Result<String, CliError> {
        self.send(method, path, (JSON, body))
    }

    /// Sends a request with the given content type and returns the response body.
    pub(crate) fn send(
        &self,
        method: &str,
        path: &str,
        (kind, body): (&str, &(impl AsRef<[u8]> + ?Sized)),
    ) -> Result<String, CliError> {
        self.text_of(self.execute(method, path, (kind, body.as_ref()))?)
    }

    fn text_of(&self, mut reply: Response<Body>) -> Result<String, CliError> {
        let reader = reply.body_mut().with_config().limit(RESPONSE_BYTES_MAX);
        reader.read_to_string().map_err(|error| self.failed(&error))
    }

    /// Sends a GET request and streams the response body.
    pub(crate) fn stream(
        &self,
        path: &str,
        query: &Query,
    ) -> Result<impl BufRead + use<>, CliError> {
        let reply = self.execute("GET", &query.append_to(path), (JSON, &[]))?;
        Ok(BufReader::new(reply.into_body().into_reader()))
    }

    fn execute(
        &self,
        method: &str,
        path: &str,
        content: (&str, &[u8]),
    ) -> Result<Response<Body>, CliError> {
        let reply = self.exchange(method, path, content)?;
        reply.map_err(|refusal| CliError::Refused(refusal.message))
    }

    /// Sends a request. The outer error means that the API has not answered.
    fn exchange(
        &self,
        method: &str,
        path: &str,
        (kind, body): (&str, &[u8]),
    ) -> Result<Result<Response<Body>, Refusal>, CliError> {
        let separator = if path.contains('?') { '&' } else { '?' };
        let node = self
            .node
            .as_ref()
            .map(|node| format!("{separator}node={}", encoded(node)));
        let mut request = Request::builder();
        for (name, value) in &self.headers {
            request = request.header(*name, value.as_str());
        }
        let request = request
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
        let request = self.agent.configure_request(request);
        let request = request.timeout_connect(Some(CONNECT_TIMEOUT)).build();
        let reply = if body.is_empty() {
            self.agent.run(request.map(|_| ()))
        } else {
            self.agent.run(request)
        };
        let mut reply = reply.map_err(|error| self.failed(&remote::describe(&error)))?;
        if reply.status().is_success() {
            failed_nodes::note(reply.headers());
            return Ok(Ok(reply));
        }
        let status = reply.status();
        if status.is_redirection() {
            let why =
                format!("status {status}: redirects are not followed, so use the API's own URL");
            return Err(self.failed(&why));
        }
        let text = reply.body_mut().read_to_string();
        let text = text.map_err(|error| self.failed(&error))?;
        // The broker's errors have a body, and are not HTML.
        if text.trim().is_empty() || reply.body().mime_type() == Some("text/html") {
            return Err(self.failed(&format!("status {status}; is this the address of its API?")));
        }
        let problem = serde_json::from_str::<Value>(&text).unwrap_or_default();
        let message = problem["message"].as_str().unwrap_or(text.trim_end());
        Ok(Err(Refusal {
            code: problem["code"].as_str().map(str::to_owned),
            message: message.to_owned(),
        }))
    }

    fn failed(&self, error: &dyn Display) -> CliError {
        CliError::Failed(format!("query the broker at {}: {error}", self.address))
    }

    /// Sends a GET request and parses the response as JSON.
    pub(crate) fn read(&self, path: &str) -> Result<Value, CliError> {
        parse_response(&self.request("GET", path, "")?)
    }

    /// Calls `each` for up to `limit` rows of a paginated list.
    pub(crate) fn rows(
        &self,
        path: &str,
        query: &Query,
        limit: usize,
        mut each: impl FnMut(&Value) -> io::Result<()>,
    ) -> Result<(), CliError> {
        let (mut left, mut cursor) = (limit, None);
        while left > 0 {
            let mut query = query.clone();
            query.add("limit", Some(&left.min(1000).to_string()));
            query.add("cursor", cursor.as_deref());
            let page = self.read(&query.append_to(path))?;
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

/// Refuses `--url` for a command that works on local files. `reason` says which.
pub(crate) fn require_local(api: &ApiArguments, reason: &str) -> Result<(), CliError> {
    let refusal = || {
        CliError::Failed(format!(
            "--url is not for commands that work on local files: {reason}"
        ))
    };
    api.url.is_none().then_some(()).ok_or_else(refusal)
}

/// As much of a local broker's configuration as is needed to find its data directory and its API.
pub(crate) fn local_config(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Config, String> {
    let environment: Vec<_> = environment.into_iter().collect();
    let loaded = broker_config::load_effective(file, environment.iter().cloned());
    // A user with an API key may lack permission to read `changes.json`.
    let loaded = loaded.or_else(|_| broker_config::load(file, environment.iter().cloned()));
    // The file may need secrets that only the broker has, or have been broken by an edit since it started.
    loaded.map(|loaded| loaded.config).or_else(|error| {
        broker_config::load_lenient(file, environment)
            .filter(|config| recorded_address(&data_dir(&config.node.data_dir, file)).is_some())
            .ok_or_else(|| format!("the configuration is invalid\n{error}"))
    })
}

/// Parses a response as JSON.
pub(crate) fn parse_response(response: &str) -> Result<Value, CliError> {
    let value = serde_json::from_str(response);
    value.map_err(|error| CliError::Failed(format!("invalid response from the broker: {error}")))
}

/// Prints the `message` field of a response or, with `json`, the whole response.
pub(crate) fn report(response: &str, json: bool, out: &mut dyn Write) -> io::Result<()> {
    let report: Value = serde_json::from_str(response).unwrap_or_default();
    let message = report["message"].as_str().filter(|_| !json);
    writeln!(out, "{}", message.unwrap_or(response))
}

/// The API scheme and address that the broker wrote to its data directory at startup.
pub(crate) fn recorded_address(data_dir: &Path) -> Option<(String, SocketAddr)> {
    let text = fs::read_to_string(data_dir.join(API_ADDRESS_FILE)).ok()?;
    let (scheme, address) = text.trim().split_once("://")?;
    Some((scheme.to_owned(), address.parse().ok()?))
}

/// The data directory that has an API key: a relative one is tried here, and then beside the configuration file.
pub(crate) fn data_dir(configured: &str, config: Option<&Path>) -> PathBuf {
    let mut key = resolve_path(Path::new(configured).join(API_KEY_FILE), config);
    key.pop();
    key
}

/// Resolves a path against the current directory or, failing that, the configuration's directory,
/// in which an installed broker runs.
fn resolve_path(file: impl AsRef<Path>, config: Option<&Path>) -> PathBuf {
    let file = file.as_ref();
    let beside = config.and_then(Path::parent).map(|place| place.join(file));
    let beside = beside.filter(|beside| !file.exists() && beside.exists());
    beside.unwrap_or_else(|| file.into())
}

fn agent(tls: BrokerTls) -> Agent {
    // Neither an HTTP proxy nor a redirect may divert a request.
    let settings = Agent::config_builder().proxy(None).max_redirects(0);
    let settings = settings.http_status_as_error(false).build();
    let connector = ().chain(TcpConnector::default()).chain(tls);
    Agent::with_parts(settings, connector, DefaultResolver::default())
}

/// The installed configuration file, unless the current directory holds a broker's data.
pub(crate) fn default_config<'a>() -> Option<&'a Path> {
    let is_here = Path::new("data").join(API_KEY_FILE).exists();
    let file = Path::new(INSTALLED);
    (!is_here && file.exists()).then_some(file)
}

/// A URL query string.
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

    /// Appends the query string to `path`.
    pub(crate) fn append_to(&self, path: &str) -> String {
        format!("{path}{}", self.0)
    }
}

/// A path without a query, for a request within `tenant` if one is given.
pub(crate) fn in_tenant(path: &str, tenant: Option<&str>) -> String {
    let mut query = Query::default();
    query.add("tenant", tenant);
    query.append_to(path)
}

/// Percent-encodes a path segment or query value.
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
    use std::net::TcpListener;

    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test server needs a thread")]
    fn an_existing_resource_is_recognized_by_its_error_code() {
        let create = |body: &'static str| {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            thread::spawn(move || {
                let (socket, _) = listener.accept().unwrap();
                let lines = BufReader::new(&socket).lines().map_while(Result::ok);
                lines.take_while(|line| !line.is_empty()).for_each(drop);
                let head = format!("HTTP/1.1 409 Conflict\r\ncontent-length: {}", body.len());
                write!(&socket, "{head}\r\n\r\n{body}").unwrap();
                // Closing with unread input would reset the connection.
                _ = io::copy(&mut &socket, &mut io::sink());
            });
            let key = tempfile::NamedTempFile::new().unwrap();
            fs::write(key.path(), "name:secret").unwrap();
            let broker = remote::broker(&url, Some(key.path()), None).unwrap();
            broker.create("/users", "{}").map_err(CliError::into_reason)
        };
        let exists = r#"{"code": "ALREADY_EXISTS", "message": "the name is taken"}"#;
        assert_eq!(create(exists), Ok(false));
        let other = r#"{"code": "CONFLICT", "message": "the user already exists"}"#;
        assert_eq!(create(other), Err("the user already exists".to_owned()));
    }

    #[test]
    fn the_recorded_address_overrides_the_configured_one() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let address = || {
            let data_dir = folder.path().display().to_string();
            let variable = ("SKEIN__NODE__DATA_DIR".to_owned(), data_dir);
            Broker::local(None, None, [variable]).unwrap().address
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
        let address = || Broker::local(Some(&file), None, []).map(|broker| broker.address);
        assert_eq!(address().as_deref(), Ok("https://127.0.0.1:8"));
        fs::remove_file(folder.path().join(API_ADDRESS_FILE)).unwrap();
        assert!(address().is_err_and(|why| why.contains("max_paket_size")));
    }

    #[test]
    fn query_values_are_percent_encoded() {
        assert_eq!(encoded("a-1/ü?&"), "a-1%2F%C3%BC%3F%26");
        let mut query = Query::default();
        query.add("none", None);
        query.add("a", Some("x y"));
        query.add("b", Some("1"));
        assert_eq!(query.0, "?a=x%20y&b=1");
    }
}
