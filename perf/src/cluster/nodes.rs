//! Nodes of one cluster on this machine.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use shard_uring::available_cores;
use tempfile::TempDir;

use crate::adapter::{Folder, Found};
use crate::interrupt::Interrupt;
use crate::metrics::Metrics;
use crate::process::{Running, certificate};
use crate::watched;

/// One shard each, so that figures do not depend on the number of cores here.
const CONFIG: &str = "\
node.data_dir = \"{data}\"
node.name = \"node{port}\"
node.shards = 1
listeners.tcp.default.bind = \"127.0.0.1:{port}\"
api.bind = \"127.0.0.1:{port2}\"
api.metrics_without_key = \"127.0.0.1\"
log.level = warning
cluster.bind = \"127.0.0.1:{port3}\"
mqtt.subscribe_wait = cluster
";

/// Time allowed for the nodes to converge.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Time allowed for replicas to catch up and for leaders to move.
const BALANCE_TIMEOUT: Duration = Duration::from_mins(5);

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Timeout of a `skein cluster` command.
const COMMAND_TIME: Duration = Duration::from_secs(10);

/// The node executable and link options.
#[derive(Clone, Copy)]
pub(crate) struct Kind<'a> {
    /// The program that they run.
    pub(crate) program: &'a Path,
    /// Whether links use TLS.
    pub(crate) has_tls: bool,
    /// Whether links are compressed.
    pub(crate) compresses: bool,
}

/// Running nodes, stopped on drop.
pub(crate) struct Nodes {
    pub(crate) running: Vec<Running>,
    program: PathBuf,
    interrupt: Interrupt,
    /// Holds the cluster's key, and perhaps a certificate.
    folder: TempDir,
    has_tls: bool,
    compresses: bool,
}

impl Nodes {
    /// A cluster without nodes.
    ///
    /// # Errors
    ///
    /// If the program makes no key, or there is no certificate.
    pub(super) fn new(kind: Kind<'_>, interrupt: &Interrupt) -> Result<Self> {
        let Kind {
            program,
            has_tls,
            compresses,
        } = kind;
        let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
        let mut command = Command::new(program);
        let command = command.args(["cluster", "keygen"]).arg(key_path(&folder));
        watched::run(command, COMMAND_TIME, interrupt).context("make a key for the cluster")?;
        if has_tls {
            certificate::write(folder.path())?;
        }
        Ok(Self {
            running: Vec::new(),
            program: program.to_owned(),
            interrupt: interrupt.clone(),
            folder,
            has_tls,
            compresses,
        })
    }

    /// Starts `count` nodes, and waits until their partitions are balanced.
    ///
    /// # Errors
    ///
    /// If a node does not start, or that takes too long.
    pub(crate) fn form(kind: Kind<'_>, count: usize, interrupt: &Interrupt) -> Result<Self> {
        let mut nodes = Self::new(kind, interrupt)?;
        (0..count).try_for_each(|_| nodes.start())?;
        nodes.await_convergence(0)?;
        nodes.await_balance()?;
        Ok(nodes)
    }

    /// Waits until all replicas are in sync and no partition will move.
    ///
    /// # Errors
    ///
    /// If that takes too long.
    pub(crate) fn await_balance(&self) -> Result<()> {
        let deadline = Instant::now() + BALANCE_TIMEOUT;
        for node in &self.running {
            let mut command = Command::new(&self.program);
            command.args(["cluster", "status", "--json", "--config"]);
            command.arg(node.log_path().with_file_name("data/skein.conf"));
            loop {
                let printed = watched::run(&mut command, COMMAND_TIME, &self.interrupt)?;
                let status: Value = serde_json::from_str(&printed)?;
                let members = status["partitions"]["nodes"].as_array().map(Vec::len);
                if status["partitions"]["balanced"] == true && members == Some(self.running.len()) {
                    break;
                }
                ensure!(
                    Instant::now() < deadline,
                    "the partitions are not balanced: {status}"
                );
                thread::sleep(40 * POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Starts another node, with the first one as its seed.
    ///
    /// # Errors
    ///
    /// If it does not start.
    pub(super) fn start(&mut self) -> Result<()> {
        let key = key_path(&self.folder);
        let seed = self
            .running
            .first()
            .map(|first| first.others[1].to_string());
        let mut config = format!(
            "{CONFIG}cluster.key_file = \"{}\"\ncluster.seeds = \"{}\"\n",
            key.display(),
            seed.unwrap_or_default()
        );
        // By default, all nodes would pin their shard to the same CPU.
        if let Some(cpu) = available_cores()
            .iter()
            .rev()
            .cycle()
            .nth(self.running.len())
        {
            let line = format!("node.cpus = \"{cpu}\"\n");
            config += &line;
        }
        if self.compresses {
            config += "cluster.compress = true\n";
        }
        if self.has_tls {
            // The self-signed certificate is also the CA.
            for (key, file) in [
                ("certfile", "server.pem"),
                ("keyfile", "server.key"),
                ("cacertfile", "server.pem"),
            ] {
                let path = self.folder.path().join(file);
                let line = format!("cluster.tls.{key} = \"{}\"\n", path.display());
                config += &line;
            }
        }
        let mut adapter = Folder::default().load("skein")?;
        adapter.files = [("skein.conf".to_owned(), config)].into();
        let found = Found::at(&self.program);
        let node = Running::broker(&adapter, &found, &self.interrupt).context("start a node")?;
        self.running.push(node);
        Ok(())
    }

    /// Waits until all nodes have exchanged their interest, and one knows `filters` remote filters.
    ///
    /// # Errors
    ///
    /// If that takes too long.
    pub(super) fn await_convergence(&self, filters: u32) -> Result<()> {
        let deadline = Instant::now() + CONVERGE_TIMEOUT;
        while !self.has_converged(filters)? {
            self.interrupt.check()?;
            if Instant::now() > deadline {
                let seconds = CONVERGE_TIMEOUT.as_secs();
                let log = self.running.last().map(Running::log_tail);
                let log = log.unwrap_or_default();
                bail!("the nodes do not know each other after {seconds} s:\n{log}");
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn has_converged(&self, filters: u32) -> Result<bool> {
        let (others, mut known) = (self.running.len() - 1, 0.0_f64);
        for node in &self.running {
            let metrics = Metrics::ask(node.others[0])?;
            let links = metrics.value("skein_cluster_links")?;
            let unknown = metrics.value("mqtt_nodes_unknown")?;
            #[expect(clippy::cast_precision_loss, reason = "few nodes")]
            let is_alone = links < others as f64;
            if is_alone || unknown > 0.0 {
                return Ok(false);
            }
            known = known.max(metrics.value("mqtt_nodes_filters")?);
        }
        Ok(known >= f64::from(filters))
    }

    /// Listener addresses, used round robin.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.running.iter().map(|node| node.address).collect()
    }
}

fn key_path(folder: &TempDir) -> PathBuf {
    folder.path().join("cluster.key")
}
