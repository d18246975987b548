//! The nodes of a cluster on this machine.

use std::fmt::Write as _;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use loadgen_report::units::float;
use serde_json::Value;
use shard_uring::available_cores;
use tempfile::TempDir;

use crate::adapter::Adapter;
use crate::bench::{Bench, skein, temp_dir};
use crate::build::BROKER;
use crate::metrics::Metrics;
use crate::process::Running;

const CONFIG: &str = r#"
node.name = "node{port}"
cluster.bind = "127.0.0.1:{port3}"
cluster.key_file = "SECRETS/cluster.key"
"#;

const CONVERGE_TIMEOUT: Duration = Duration::from_secs(30);
const BALANCE_TIMEOUT: Duration = Duration::from_mins(5);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Running nodes, killed on drop.
pub(crate) struct Nodes<'a> {
    pub(crate) running: Vec<Running>,
    bench: &'a Bench,
    /// How each node starts; by default with one pinned shard.
    template: Option<Adapter>,
    /// Holds the cluster key.
    secrets: TempDir,
}

impl<'a> Nodes<'a> {
    fn found(bench: &'a Bench, template: Option<Adapter>) -> Result<Self> {
        let secrets = temp_dir()?;
        let key = format!("{}/cluster.key", secrets.path().display());
        bench.output(BROKER, &["cluster", "keygen", &key], COMMAND_TIMEOUT)?;
        let mut nodes = Self {
            running: Vec::new(),
            bench,
            template,
            secrets,
        };
        nodes.add()?;
        Ok(nodes)
    }

    /// Starts `count` nodes, and waits until their partitions are balanced.
    pub(crate) fn form(bench: &'a Bench, count: usize) -> Result<Self> {
        Self::found(bench, None)?.grow(count)
    }

    /// Like [`Self::form`], with the settings of an adapter from [`skein`].
    pub(crate) fn form_from(bench: &'a Bench, template: Adapter, count: usize) -> Result<Self> {
        Self::found(bench, Some(template))?.grow(count)
    }

    fn grow(mut self, count: usize) -> Result<Self> {
        (1..count).try_for_each(|_| self.add())?;
        self.await_convergence()?;
        self.await_balance()?;
        Ok(self)
    }

    /// Starts another node, with the first one as its seed.
    fn add(&mut self) -> Result<()> {
        let mut config = CONFIG.to_owned();
        let seed = self.running.first().map(|it| it.others[1].to_string());
        writeln!(config, "cluster.seeds = \"{}\"", seed.unwrap_or_default())?;
        let config = config.replace("SECRETS", &self.secrets.path().to_string_lossy());
        let mut adapter = self
            .template
            .clone()
            .map_or_else(|| self.single_shard(), Ok)?;
        let file = adapter.files.entry("skein.conf".to_owned()).or_default();
        // The template's values come last, and so prevail.
        file.insert_str(0, &config);
        self.running.push(self.bench.start(&adapter)?);
        Ok(())
    }

    /// The next node with one shard, so that figures do not depend on the number of cores.
    fn single_shard(&self) -> Result<Adapter> {
        // By default, all nodes would pin their shard to the same CPU.
        let mut cpus = available_cores().into_iter().rev().cycle();
        let cpu = cpus
            .nth(self.running.len())
            .context("no CPU is available")?;
        skein(&format!("node.shards = 1\nnode.cpus = \"{cpu}\"\n"))
    }

    /// Waits until all replicas are in sync and no partition will move.
    pub(crate) fn await_balance(&self) -> Result<()> {
        let Bench { interrupt, .. } = self.bench;
        self.running.iter().try_for_each(|node| {
            let config = node.log_path().with_file_name("data/skein.conf");
            let config = config.display().to_string();
            let arguments = ["cluster", "status", "--json", "--config", &config];
            interrupt.wait_for("balanced partitions", BALANCE_TIMEOUT, || {
                thread::sleep(Duration::from_millis(200));
                let output = self.bench.output(BROKER, &arguments, COMMAND_TIMEOUT)?;
                let status: Value = serde_json::from_str(&output)?;
                let members = status["partitions"]["nodes"].as_array().map(Vec::len);
                let is_balanced = status["partitions"]["balanced"] == true;
                Ok((is_balanced && members == Some(self.running.len())).then_some(()))
            })
        })
    }

    /// Waits until all nodes have exchanged their interest.
    fn await_convergence(&self) -> Result<()> {
        let (interrupt, peers) = (&self.bench.interrupt, float(self.running.len() as u64 - 1));
        let result = interrupt.wait_for("the nodes to converge", CONVERGE_TIMEOUT, || {
            for node in &self.running {
                // The API opens after the MQTT listeners.
                let Ok(metrics) = Metrics::scrape(node.others[0]) else {
                    return Ok(None);
                };
                let links = metrics.value("skein_cluster_links")?;
                if links < peers || metrics.value("mqtt_nodes_unknown")? > 0.0 {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        });
        result.with_context(|| self.running.last().map_or(String::new(), Running::log_tail))
    }
}

impl Drop for Nodes<'_> {
    fn drop(&mut self) {
        for node in self.running.drain(..) {
            node.kill();
        }
    }
}
