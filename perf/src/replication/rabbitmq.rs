//! A `RabbitMQ` cluster on loopback whose persistent MQTT sessions use quorum queues.

use std::env;
use std::net::TcpListener;
use std::path::{Path, absolute};
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::NODES;
use crate::adapter::{Folder, Found};
use crate::interrupt::Interrupt;
use crate::process::{Group, Running};

/// Clients that subscribe at the same time. Each creates a Raft group.
pub(super) const CONCURRENCY: usize = 8;

/// Busy waiting would count as CPU time, and starve the other nodes on this machine.
const ERLANG_FLAGS: &str =
    "+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}";

/// Running nodes, killed on drop.
pub(super) struct RabbitMq {
    pub(super) running: Vec<Running>,
    /// The name server of all nodes, which must outlive each.
    _epmd: Group,
    /// Holds the Erlang cookie.
    home: TempDir,
}

impl RabbitMq {
    /// Starts the nodes from the installation at `prefix`.
    pub(super) fn form(prefix: &Path, interrupt: &Interrupt) -> Result<Self> {
        let programs = absolute(prefix)?.join("bin");
        let port = TcpListener::bind("127.0.0.1:0")?
            .local_addr()?
            .port()
            .to_string();
        let mut epmd = Command::new(programs.join("epmd"));
        epmd.args(["-address", "127.0.0.1", "-port", &port]);
        let mut cluster = Self {
            running: Vec::new(),
            _epmd: Group::start(&mut epmd).context("start epmd")?,
            home: TempDir::with_prefix("skein-perf-").context("make a folder")?,
        };
        let mut adapter = Folder::default().load("rabbitmq")?;
        adapter.start.command = vec!["{program}".to_owned()];
        // Version 4 has no `mqtt.default_user`.
        let lines = adapter.files["rabbitmq.conf"]
            .lines()
            .filter(|line| !line.starts_with("mqtt.default_"));
        let mut config: Vec<_> = lines.map(str::to_owned).collect();
        config.push("mqtt.durable_queue_type = quorum".to_owned());
        for number in 1..=NODES {
            let name = format!("perf{number}@localhost");
            config.push(format!(
                "cluster_formation.classic_config.nodes.{number} = {name}"
            ));
            adapter
                .files
                .insert("rabbitmq.conf".to_owned(), config.join("\n") + "\n");
            let variables = [
                (
                    "PATH",
                    format!("{}:{}", programs.display(), env::var("PATH")?),
                ),
                ("HOME", cluster.home.path().display().to_string()),
                ("ERL_EPMD_PORT", port.clone()),
                ("ERL_AFLAGS", ERLANG_FLAGS.to_owned()),
                ("RABBITMQ_NODENAME", name),
            ];
            adapter
                .start
                .environment
                .extend(variables.map(|(key, value)| (key.to_owned(), value)));
            let found = Found::at(&programs.join("rabbitmq-server"));
            cluster
                .running
                .push(Running::broker(&adapter, &found, interrupt).context("start RabbitMQ")?);
        }
        Ok(cluster)
    }
}

impl Drop for RabbitMq {
    fn drop(&mut self) {
        for node in self.running.drain(..) {
            node.crash();
        }
    }
}
