//! Fault injection into a cluster of three brokers, one fault at a time.

mod clean_traffic;
mod configuration;
mod fault;
mod half_open;
mod network;
mod node;
mod phase;
mod upgrade;
mod workload;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use fault::{KINDS, Kind};
use network::Network;
use node::{Node, Plan};
use phase::Phase;
pub use upgrade::run_upgrade;

use crate::rng::Rng;
use crate::timing;

const NODES: usize = 3;

/// Time allowed for the nodes to start and form a cluster.
const FORM_TIMEOUT: Duration = Duration::from_secs(40);

/// Time allowed for the balancer to finish after a fault.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(150);

/// The settings of a cluster round.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// The binary `skein`.
    pub binary: PathBuf,
    /// A later version of it, to which one node is upgraded; the same one if there is none.
    pub other: PathBuf,
}

/// The nodes and their network.
struct Cluster {
    nodes: Vec<Node>,
    network: Network,
    /// The binary for the next graceful restart.
    other: PathBuf,
}

/// Forms a cluster, tests a half-open link, and injects every kind of fault once in random order.
/// `report_progress` receives progress lines.
///
/// # Errors
///
/// The violations, or the error that prevented the audit. Logs, data and histories are kept in the
/// directory that the message names.
pub fn run_cluster(
    settings: &ClusterSettings,
    seed: u64,
    report_progress: &mut dyn FnMut(&str),
) -> Result<(), String> {
    in_folder(|folder| run(settings, folder, seed, report_progress))
}

/// Runs a round in a temporary directory, which is kept if it fails.
fn in_folder(round: impl FnOnce(&Path) -> Result<(), String>) -> Result<(), String> {
    let folder = tempfile::Builder::new().prefix("skein-cluster-").tempdir();
    let folder = folder.map_err(|error| format!("make a folder: {error}"))?;
    round(folder.path()).map_err(|error| {
        let kept = folder.keep();
        format!(
            "{error}\nlogs, data and histories are in {}",
            kept.display()
        )
    })
}

fn run(
    settings: &ClusterSettings,
    folder: &Path,
    seed: u64,
    report_progress: &mut dyn FnMut(&str),
) -> Result<(), String> {
    let mut rng = Rng::new(seed);
    let mut cluster = Cluster::form(settings, folder, &mut rng)?;
    report_progress("  node 0 aborts a connection, which stays half-open on node 1");
    let prelude = half_open::run(&mut cluster).and_then(|()| {
        report_progress(
            "  all nodes change the configuration, while its leader is killed and then cut off",
        );
        report_progress(&format!("    {}", configuration::run(&mut cluster)?));
        cluster.await_recovery()
    });
    if let Err(error) = prelude {
        let nodes = cluster.nodes.iter().map(Node::diagnostics);
        return Err(error + "\n" + &nodes.collect::<String>());
    }
    let (mut kinds, mut failures) = (KINDS.to_vec(), String::new());
    for number in 0..kinds.len() {
        let at = rng.draw() % kinds.len() as u64;
        // The upgrade comes first, so that all other faults hit a cluster of two versions.
        let upgrade = kinds.iter().position(|kind| *kind == Kind::Restart);
        let upgrade = upgrade.filter(|_| settings.other != settings.binary);
        let kind = kinds.remove(upgrade.unwrap_or(usize::try_from(at).unwrap_or(0)));
        if kind == Kind::KillAndRedirect && timing::is_judged() {
            // So that each round has a failover without moves, where the strictest bound applies.
            cluster.await_balance()?;
        }
        let mut phase = Phase::new(&mut cluster, number, kind, rng.draw());
        let fault = phase.fault();
        report_progress(&format!("  {fault}"));
        match phase.run() {
            Ok(summary) => report_progress(&format!("    {summary}")),
            Err(error) => {
                report_progress("    FAILED");
                failures.extend([
                    "phase ",
                    &number.to_string(),
                    ", ",
                    &fault.to_string(),
                    ": ",
                ]);
                failures.extend([error.as_str(), "\n"]);
                let history = phase.client_set.log.history.describe_all();
                let written = fs::write(folder.join(format!("history{number}")), history);
                written.map_err(|error| error.to_string())?;
            }
        }
        if cluster.nodes.iter_mut().any(Node::has_ended) {
            break;
        }
    }
    for node in &mut cluster.nodes {
        failures += &node.stop().err().unwrap_or_default();
        failures += &node.logged_errors();
    }
    if failures.is_empty() {
        Ok(())
    } else {
        Err(failures)
    }
}

impl Cluster {
    /// Starts the nodes, and waits until the partitions are balanced.
    fn form(settings: &ClusterSettings, folder: &Path, rng: &mut Rng) -> Result<Self, String> {
        let key = folder.join("cluster.key");
        let mut command = Command::new(&settings.binary);
        let made = command.args(["cluster", "keygen"]).arg(&key).output();
        let made = made.map_err(|error| format!("make a key: {error}"))?;
        if !made.status.success() {
            return Err(String::from_utf8_lossy(&made.stderr).into_owned());
        }
        let plan = Plan {
            binary: &settings.binary,
            key: &key,
            folder,
            shards: &[(); NODES].map(|()| *rng.pick(&[1, 2])),
            suback_waits: rng.once_in(2),
        };
        let network = Network::new(NODES)?;
        let nodes = (0..NODES).map(|number| Node::new(number, &plan));
        let mut cluster = Self {
            nodes: nodes.collect::<Result<_, _>>()?,
            network,
            other: settings.other.clone(),
        };
        for node in &mut cluster.nodes {
            node.start()?;
        }
        let end = Instant::now() + FORM_TIMEOUT;
        while !cluster.is_replicated() || !cluster.nodes.iter().all(Node::is_balanced) {
            if Instant::now() > end || cluster.nodes.iter_mut().any(Node::has_ended) {
                return Err("the nodes do not form a cluster".to_owned());
            }
            thread::sleep(Duration::from_millis(50));
        }
        Ok(cluster)
    }

    fn await_balance(&self) -> Result<(), String> {
        let end = Instant::now() + BALANCE_TIMEOUT;
        while !self.nodes.iter().all(Node::is_balanced) {
            if Instant::now() > end {
                return Err("the partitions stay unbalanced".to_owned());
            }
            thread::sleep(Duration::from_millis(500));
        }
        Ok(())
    }

    /// Waits until the cluster has been replicated for longer than a failover takes. A node that was cut off can still be
    /// marked as failed until then, and so closes the connections of a phase that counts it as unaffected.
    fn await_recovery(&self) -> Result<(), String> {
        let (mut since, end) = (Instant::now(), Instant::now() + BALANCE_TIMEOUT);
        while since.elapsed() < Duration::from_secs(5) {
            if !self.is_replicated() {
                since = Instant::now();
            }
            if Instant::now() > end {
                return Err("the cluster does not recover".to_owned());
            }
            thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    /// Whether all nodes are ready, and any one may fail.
    fn is_replicated(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.all(|node| is_replicated(&node.status(), NODES) && node.is_ready())
    }
}

/// Whether a node's `status` shows `nodes` live and linked nodes, and all replicas in sync.
pub(crate) fn is_replicated(status: &Value, nodes: usize) -> bool {
    let partitions = &status["partitions"];
    let members = partitions["nodes"].as_array().into_iter().flatten();
    let others = status["nodes"].as_array().into_iter().flatten();
    let is_linked = |other: &&Value| {
        other["state"] == "up" && other["links"] != 0 && other["links_open"] == other["links"]
    };
    others.filter(is_linked).count() + 1 == nodes
        && members.filter(|member| member["live"] == true).count() == nodes
        && partitions["under_replicated"] == 0
}
