//! A node: a process of the broker with a network and a disk of its own.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use scripts_testkit::Process;
use serde_json::Value;

use super::network::{Network, address};
use crate::broker::{Threads, is_error_line};

const PORT: u16 = 1883;
const GOSSIP_PORT: u16 = 7946;

/// Shorter than the time after which the audit counts a will as lost.
const WILL_GRACE: (&str, &str) = ("SKEIN__CLUSTER__WILL_GRACE", "2s");

/// The log code of a store that is deleted to be refilled.
const REFILLING: &str = "damaged_store_deleted";

/// The errors that a node logs when it meets damage.
const DAMAGE_ERRORS: [&str; 3] = ["disk_failed", "store_failed", "store_unreadable"];

/// A node, running or not.
pub(super) struct Node {
    number: usize,
    /// For configuration, data and log.
    folder: PathBuf,
    pub(super) binary: PathBuf,
    broker: Option<Process>,
    /// The previous process, if it is shutting down.
    leaving: Option<Process>,
    /// The previous process, if it was killed.
    killed: Option<Process>,
    is_damaged: bool,
}

/// The configuration of all nodes.
pub(super) struct Plan<'a> {
    pub(super) binary: &'a Path,
    pub(super) key: &'a Path,
    /// The parent of the nodes' directories.
    pub(super) folder: &'a Path,
    /// The shards of each node.
    pub(super) shards: &'a [u32],
    /// Whether SUBACK waits for all nodes.
    pub(super) suback_waits: bool,
}

/// The command line of a node.
pub(super) struct Cli {
    number: usize,
    binary: PathBuf,
    config: PathBuf,
}

impl Cli {
    /// The output of a command; `None` if it fails.
    pub(super) fn run(&self, arguments: &[&str]) -> Option<String> {
        let mut command = Network::command(self.number);
        command.arg(&self.binary).args(arguments);
        let output = command.arg("--config").arg(&self.config).output().ok()?;
        String::from_utf8(output.stdout)
            .ok()
            .filter(|_| output.status.success())
    }
}

impl Node {
    /// A node that is not started.
    pub(super) fn new(number: usize, plan: &Plan<'_>) -> Result<Self, String> {
        let folder = plan.folder.join(format!("node{number}"));
        let seeds: Vec<_> = (0..plan.shards.len())
            .map(|node| format!("\"{}:{GOSSIP_PORT}\"", address(node)))
            .collect();
        let (own, shards) = (address(number), plan.shards[number]);
        let wait = if plan.suback_waits { "cluster" } else { "node" };
        let config = format!(
            "listeners.tcp.default.bind = \"{own}:{PORT}\"\n\
             node.name = node{number}\nnode.data_dir = \"{}\"\nnode.shards = {shards}\n\
             cluster.key_file = \"{}\"\ncluster.bind = \"{own}:{GOSSIP_PORT}\"\n\
             cluster.seeds = [{}]\nmqtt.subscribe_wait = {wait}\n\
             authentication_settings.allow_anonymous = true\n",
            folder.join("data").display(),
            plan.key.display(),
            seeds.join(", ")
        );
        let written = fs::create_dir_all(&folder);
        let written = written.and_then(|()| fs::write(folder.join("skein.conf"), config));
        written.map_err(|error| format!("configure a node: {error}"))?;
        Ok(Self {
            number,
            folder,
            binary: plan.binary.to_owned(),
            broker: None,
            leaving: None,
            killed: None,
            is_damaged: false,
        })
    }

    /// Where clients connect.
    pub(super) fn address(&self) -> SocketAddr {
        (address(self.number), PORT).into()
    }

    /// Waits for the previous process to exit, then spawns a new one.
    pub(super) fn start(&mut self) -> Result<(), String> {
        self.leaving.take().map_or(Ok(()), Process::stopped)?;
        let mut command = Network::command(self.number);
        command.arg(&self.binary).arg("run").arg("--config");
        command.arg(self.folder.join("skein.conf"));
        if self.number == 0 && !self.log_file().exists() {
            // At its first start, the first node has no cluster to wait for.
            command.env("SKEIN__CLUSTER__JOIN_WAIT", "0s");
        }
        command.envs([WILL_GRACE]);
        let broker = Process::spawn(&mut command, &self.log_file())?;
        self.broker = Some(broker);
        Ok(())
    }

    pub(super) fn signal(&mut self, signal: Signal) -> Result<(), String> {
        let broker = self.broker.as_mut().ok_or("the node does not run")?;
        broker.signal(signal)
    }

    /// Sends SIGKILL.
    pub(super) fn kill(&mut self) -> Result<(), String> {
        self.signal(Signal::SIGKILL)?;
        self.killed = self.broker.take();
        Ok(())
    }

    /// Whether the previous process has exited. On a busy machine that takes seconds even after
    /// SIGKILL, and clients keep running meanwhile.
    pub(super) fn has_previous_exited(&mut self) -> bool {
        self.killed.take_if(Process::has_ended);
        self.killed.is_none() && self.leaving.as_mut().is_none_or(Process::has_ended)
    }

    /// Starts a graceful shutdown.
    pub(super) fn terminate(&mut self) -> Result<(), String> {
        self.leaving = self.broker.take();
        self.leaving.as_mut().map_or(Ok(()), Process::terminate)
    }

    /// Shuts down gracefully and waits for the exit.
    pub(super) fn stop(&mut self) -> Result<(), String> {
        self.terminate()?;
        self.leaving.take().map_or(Ok(()), Process::stopped)
    }

    /// Deletes the data directory.
    pub(super) fn wipe(&self) -> Result<(), String> {
        fs::remove_dir_all(self.folder.join("data")).map_err(|error| format!("wipe: {error}"))
    }

    /// Moves the write-ahead log into tables, as a checkpoint does.
    pub(super) fn flush(&self) -> Result<(), String> {
        let printed = self.cli().run(&["data", "checkpoint", "flush"]);
        printed.ok_or("a checkpoint fails")?;
        fs::remove_dir_all(self.folder.join("data/checkpoints/flush")).map_err(|it| it.to_string())
    }

    /// Zeroes the first sector of each table.
    pub(super) fn damage(&mut self) -> Result<(), String> {
        self.is_damaged = true;
        let zero = || -> io::Result<()> {
            for entry in fs::read_dir(self.folder.join("data/store/records"))? {
                let path = entry?.path();
                if path.extension().is_some_and(|it| it == "sst") {
                    File::options()
                        .write(true)
                        .open(path)?
                        .write_all(&[0; 512])?;
                }
            }
            Ok(())
        };
        zero().map_err(|error| format!("damage the tables: {error}"))
    }

    pub(super) fn has_undetected_damage(&self) -> bool {
        self.is_damaged && !self.log().contains(REFILLING)
    }

    /// Whether the process has exited.
    pub(super) fn has_ended(&mut self) -> bool {
        self.broker.as_mut().is_some_and(Process::has_ended)
    }

    pub(super) fn cli(&self) -> Cli {
        Cli {
            number: self.number,
            binary: self.binary.clone(),
            config: self.folder.join("skein.conf"),
        }
    }

    /// Its view of the cluster; null if it does not answer.
    pub(super) fn status(&self) -> Value {
        let printed = self.cli().run(&["cluster", "status", "--json"]);
        serde_json::from_str(&printed.unwrap_or_default()).unwrap_or_default()
    }

    /// Whether no partition is about to move.
    pub(super) fn is_balanced(&self) -> bool {
        self.status()["partitions"]["balanced"] == true
    }

    /// The cluster's feature level; `None` if it does not answer.
    pub(super) fn feature_level(&self) -> Option<u64> {
        self.status()["features"]["level"].as_u64()
    }

    /// The highest feature level that it supports; `None` if it does not answer.
    pub(super) fn max_feature_level(&self) -> Option<u64> {
        let status = self.status();
        let name = format!("node{}", self.number);
        let mut nodes = status["features"]["nodes"].as_array()?.iter();
        nodes.find(|node| node["name"] == name)?["max_feature_level"].as_u64()
    }

    /// Whether it admits clients.
    pub(super) fn is_ready(&self) -> bool {
        self.cli().run(&["status"]).is_some()
    }

    fn log_file(&self) -> PathBuf {
        self.folder.join("log")
    }

    /// What all its processes have logged.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Thread states and logged errors, to diagnose an unresponsive node.
    pub(super) fn diagnostics(&self) -> String {
        let threads = self.broker.as_ref().map(|it| Threads::of(it).describe());
        let threads = threads.unwrap_or_default();
        format!("node {}: {threads}\n{}", self.number, self.logged_errors())
    }

    /// The errors and panics in its log.
    pub(super) fn logged_errors(&self) -> String {
        let log = self.log();
        let is_expected =
            |line: &str| self.is_damaged && DAMAGE_ERRORS.iter().any(|code| line.contains(code));
        let lines = log.lines();
        let logged_errors = lines.filter(|line| is_error_line(line) && !is_expected(line));
        let logged_errors =
            logged_errors.map(|line| format!("in the log of node {}: {line}\n", self.number));
        logged_errors.collect()
    }
}
