//! A `RabbitMQ` cluster on loopback whose persistent MQTT sessions use quorum queues.

use std::env;
use std::path::{Path, absolute};
use std::process::Command;

use anyhow::{Context, Result};
use scripts_testkit::Port;
use tempfile::TempDir;

use super::NODES;
use crate::adapter;
use crate::bench::temp_dir;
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
        let port = Port::reserve().keep().port().to_string();
        let mut epmd = Command::new(programs.join("epmd"));
        epmd.args(["-address", "127.0.0.1", "-port", &port]);
        let mut cluster = Self {
            running: Vec::new(),
            _epmd: Group::start(&mut epmd).context("start epmd")?,
            home: temp_dir()?,
        };
        let mut adapter = adapter::load("rabbitmq")?;
        let path = format!("{}:{}", programs.display(), env::var("PATH")?);
        adapter.set_variable("PATH", path);
        adapter.set_variable("HOME", cluster.home.path().to_string_lossy());
        adapter.set_variable("ERL_EPMD_PORT", port);
        adapter.set_variable("ERL_AFLAGS", ERLANG_FLAGS);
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
            adapter.set_file("rabbitmq.conf", config.join("\n") + "\n");
            adapter.set_variable("RABBITMQ_NODENAME", name);
            let node = Running::broker(&adapter, &programs.join("rabbitmq-server"), interrupt);
            cluster.running.push(node.context("start RabbitMQ")?);
        }
        Ok(cluster)
    }
}

impl Drop for RabbitMq {
    fn drop(&mut self) {
        for node in self.running.drain(..) {
            node.kill();
        }
    }
}
