//! A node on a loopback address of its own, as an operator sees it.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scripts_testkit::{Port, Process};
use serde_json::Value;
use ureq::Agent;
use ureq::http::Request;

use crate::broker::is_error_line;

/// Every node has an address of its own, so all use the same ports.
pub(super) static MQTT_PORT: LazyLock<u16> = LazyLock::new(|| Port::reserve().keep().port());
static API_PORT: LazyLock<u16> = LazyLock::new(|| Port::reserve().keep().port());
static CLUSTER_PORT: LazyLock<u16> = LazyLock::new(|| Port::reserve().keep().port());

/// How long a request may take.
const REQUEST_TIME: Duration = Duration::from_secs(30);

/// A node, running or not.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
    binary: PathBuf,
    /// For configuration, data and log. The cluster key is beside it.
    folder: PathBuf,
    broker: Option<Process>,
}

impl Node {
    pub(super) fn new(binary: &Path, parent: &Path, name: String, address: Ipv4Addr) -> Self {
        Self {
            folder: parent.join(&name),
            name,
            address,
            binary: binary.to_owned(),
            broker: None,
        }
    }

    /// Starts the broker without waiting for it to listen.
    pub(super) fn start(&mut self, seeds: &[Ipv4Addr], join_wait: &str) -> Result<(), String> {
        let Self { name, address, .. } = &*self;
        let (mqtt, api, cluster) = (*MQTT_PORT, *API_PORT, *CLUSTER_PORT);
        let seeds: Vec<_> = seeds
            .iter()
            .map(|seed| format!("{seed}:{cluster}"))
            .collect();
        let config = format!(
            "node {{ name = {name}, data_dir = data, shards = 1 }}\nstore.memory_bytes = 8MB\n\
             listeners.tcp.default.bind = \"{address}:{mqtt}\"\napi.bind = \"{address}:{api}\"\n\
             cluster {{ key_file = \"../cluster.key\", bind = \"{address}:{cluster}\" }}\n\
             cluster {{ seeds = {seeds:?}, join_wait = {join_wait} }}\n"
        );
        let written = fs::create_dir_all(&self.folder);
        let written = written.and_then(|()| fs::write(self.folder.join("skein.conf"), config));
        written.map_err(|error| format!("configure {name}: {error}"))?;
        let mut command = self.command("run --config skein.conf");
        let log = self.folder.join("log");
        self.broker = Some(Process::spawn(&mut command, &log)?);
        Ok(())
    }

    /// Ends it with SIGTERM or SIGKILL, and waits for that.
    pub(super) fn stop(&mut self, is_graceful: bool) -> Result<(), String> {
        let mut broker = self.broker.take().ok_or("the node does not run")?;
        if is_graceful {
            broker.terminate().and_then(|()| broker.stopped())
        } else {
            broker.kill()
        }
    }

    pub(super) fn wipe(&self) -> Result<(), String> {
        fs::remove_dir_all(self.folder.join("data")).map_err(|error| format!("wipe: {error}"))
    }

    /// Makes an archive, and puts it where [`Self::restore`] finds it.
    pub(super) fn back_up(&self) -> Result<(), String> {
        let made = self.request("POST", "/api/v5/data/export", "")?;
        let archives = self.folder.join("data/archives");
        let archive = archives.join(made["filename"].as_str().unwrap_or_default());
        fs::rename(archive, self.folder.join("backup.skein")).map_err(|error| error.to_string())
    }

    /// Replaces the data of the stopped node by its last archive.
    pub(super) fn restore(&self) -> Result<(), String> {
        self.wipe()?;
        self.run("data import --data-dir data --from backup.skein --confirm")
    }

    /// Runs `skein cluster` with these space-separated arguments against this node.
    pub(super) fn cluster(&self, words: &str) -> Result<(), String> {
        self.run(&format!("cluster {words} --config skein.conf"))
    }

    fn run(&self, words: &str) -> Result<(), String> {
        let output = self.command(words).output();
        let output = output.map_err(|error| error.to_string())?;
        if output.status.success() {
            return Ok(());
        }
        let error = String::from_utf8_lossy(&output.stderr);
        Err(format!("`skein {words}` on {}: {error}", self.name))
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(&self.binary);
        command.current_dir(&self.folder).args(words.split(' '));
        command
    }

    /// The JSON of a successful response, or null if it has none.
    pub(super) fn request(&self, method: &str, path: &str, body: &str) -> Result<Value, String> {
        let key = fs::read_to_string(self.folder.join("data/api.key")).unwrap_or_default();
        let exchange = || -> Result<_, ureq::Error> {
            let request = Request::builder()
                .method(method)
                .uri(format!("http://{}:{}{path}", self.address, *API_PORT))
                .header(
                    "authorization",
                    format!("Basic {}", STANDARD.encode(key.trim())),
                )
                // A rule is also deleted while a node is down, which needs confirmation.
                .header("skein-confirm", "open-access")
                .header("content-type", "application/json");
            let config = Agent::config_builder()
                .proxy(None)
                .http_status_as_error(false);
            let config = config.timeout_global(Some(REQUEST_TIME)).build();
            let mut response = config.new_agent().run(request.body(body)?)?;
            Ok((response.status(), response.body_mut().read_to_string()?))
        };
        let failed = |why| format!("{method} {path} on {}: {why}", self.name);
        let (status, body) = exchange().map_err(|error| failed(error.to_string()))?;
        if !status.is_success() {
            return Err(failed(format!("{} {body}", status.as_u16())));
        }
        Ok(serde_json::from_str(&body).unwrap_or_default())
    }

    /// Fails if its log has an error or a panic.
    pub(super) fn check_log(&self) -> Result<(), String> {
        let log = fs::read_to_string(self.folder.join("log")).unwrap_or_default();
        let mut lines = log.lines();
        let error = lines.find(|line| is_error_line(line));
        error.map_or(Ok(()), |line| {
            Err(format!("in the log of {}: {line}", self.name))
        })
    }
}
