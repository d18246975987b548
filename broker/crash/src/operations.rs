//! A cluster goes through what operators do every week, in a seeded random order.
//!
//! The configuration changes before every operation. Afterwards all nodes must have exactly the confirmed rules and be the voters,
//! and a cluster of three or more must accept a change while one more node is stopped. No operation may need
//! `recover`, or lose a queued message.

mod node;
mod queues;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use self::node::Node;
use self::queues::Queues;
use crate::cluster::is_replicated;
use crate::rng::Rng;

/// Operations in a round.
const STEPS: usize = 3;

/// The size of the largest cluster, in which all nodes still vote.
const NODES_MAX: usize = 5;

/// Time allowed for a condition on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(40);

/// The pause between two checks of a condition.
const INTERVAL: Duration = Duration::from_millis(100);

/// `cluster.join_wait` of a node that must find its cluster. It exceeds [`TIMEOUT`], so a needless
/// wait fails the round.
const LONG_WAIT: &str = "5m";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    /// A node returns with an empty disk.
    Wipe,
    /// The same at another address.
    Replace,
    /// A node returns with an old archive.
    RestoreOne,
    /// All nodes return with archives of different ages.
    RestoreAll,
    ScaleUp,
    /// By one node or more.
    ScaleDown,
    RollingRestart,
}

struct Round<'a> {
    binary: &'a Path,
    folder: &'a Path,
    rng: Rng,
    nodes: Vec<Node>,
    /// The address that was given out last.
    address: u32,
    /// The IDs of the rules that all nodes must have.
    rules: BTreeSet<String>,
    changes: u32,
}

/// Runs a round on loopback, and returns its operations. Rounds with consecutive seeds can run at the same time.
///
/// # Errors
///
/// The first check that failed, and the folder in which the logs and data are kept.
pub fn run_operations(binary: &Path, seed: u64) -> Result<String, String> {
    let folder = tempfile::Builder::new()
        .prefix("skein-operations-")
        .tempdir();
    let folder = folder.map_err(|error| format!("make a folder: {error}"))?;
    let [.., high, low] = seed.to_be_bytes();
    let mut round = Round {
        binary,
        folder: folder.path(),
        rng: Rng::new(seed),
        nodes: Vec::new(),
        address: Ipv4Addr::new(127, high | 128, low, 0).to_bits(),
        rules: BTreeSet::new(),
        changes: 0,
    };
    let mut steps = Vec::new();
    let result = round.run(&mut steps);
    drop(round);
    let steps = steps.join(", ");
    match result {
        Ok(()) => Ok(steps),
        Err(error) => Err(format!(
            "{steps}: {error}\nlogs and data are in {}",
            folder.keep().display()
        )),
    }
}

impl Round<'_> {
    fn run(&mut self, steps: &mut Vec<String>) -> Result<(), String> {
        let mut keygen = Command::new(self.binary);
        let made = keygen
            .args(["cluster", "keygen"])
            .arg(self.folder.join("cluster.key"))
            .output();
        made.map_err(|error| format!("make a key: {error}"))?;
        for _ in 0..3 {
            self.scale_up()?;
        }
        if self.rng.once_in(2) {
            steps.push("a stop right after forming".to_owned());
            self.check_fault_tolerance()?;
        }
        let mut queues = Queues::new(self.rng.draw());
        for _ in 0..STEPS {
            queues.fill(self.nodes[0].address)?;
            self.change_rules(0)?;
            let operation = self.choose();
            steps.push(format!("{operation:?} with {} nodes", self.nodes.len()));
            match operation {
                Operation::Wipe | Operation::Replace | Operation::RestoreOne => {
                    self.replace(operation)?;
                }
                Operation::RestoreAll => self.restore_all()?,
                Operation::ScaleUp => self.scale_up()?,
                Operation::ScaleDown => self.scale_down()?,
                Operation::RollingRestart => self.restart_all()?,
            }
            self.check_agreement()?;
            self.check_fault_tolerance()?;
        }
        self.change_rules(0)?;
        self.check_agreement()?;
        queues.check(self.nodes[0].address)?;
        self.nodes.iter().try_for_each(Node::check_log)
    }

    fn choose(&mut self) -> Operation {
        let mut possible = vec![Operation::RestoreAll, Operation::RollingRestart];
        if self.nodes.len() > 1 {
            possible.extend([
                Operation::Wipe,
                Operation::Replace,
                Operation::RestoreOne,
                Operation::ScaleDown,
            ]);
        }
        if self.nodes.len() < NODES_MAX {
            possible.push(Operation::ScaleUp);
        }
        *self.rng.pick(&possible)
    }

    /// The index of a random node.
    fn random_node(&mut self) -> usize {
        *self.rng.pick(&(0..self.nodes.len()).collect::<Vec<_>>())
    }

    fn next_address(&mut self) -> Ipv4Addr {
        self.address += 1;
        Ipv4Addr::from_bits(self.address)
    }

    /// Adds or deletes a rule through one node, which must succeed without a retry.
    fn change_rules(&mut self, node: usize) -> Result<(), String> {
        let node = &self.nodes[node % self.nodes.len()];
        if self.rng.once_in(3)
            && let Some(id) = self.rules.pop_first()
        {
            return node
                .request("DELETE", &format!("/api/v5/rules/{id}"), "")
                .map(drop);
        }
        self.changes += 1;
        let id = format!("r{}", self.changes);
        let rule = json!({"id": id, "sql": "SELECT * FROM \"unused\""}).to_string();
        self.rules.insert(id);
        node.request("POST", "/api/v5/rules", &rule).map(drop)
    }

    /// Starts a node, and waits until it is ready.
    fn start(&mut self, node: usize, join_wait: &str) -> Result<(), String> {
        let seeds: Vec<_> = self.nodes.iter().map(|node| node.address).collect();
        let node = &mut self.nodes[node];
        node.start(&seeds, join_wait)?;
        until(|| node.request("GET", "/health/ready", "").map(drop))
    }

    /// Starts a node that is new to the cluster. It must have the configuration as soon as it is ready.
    fn join(&mut self, node: usize) -> Result<(), String> {
        self.start(
            node,
            if self.nodes.len() == 1 {
                "0s"
            } else {
                LONG_WAIT
            },
        )?;
        self.check_rules(&self.nodes[node])
    }

    fn scale_up(&mut self) -> Result<(), String> {
        let address = self.next_address();
        let name = format!("n{}", address.octets()[3]);
        self.nodes
            .push(Node::new(self.binary, self.folder, name, address));
        self.join(self.nodes.len() - 1)
    }

    /// Stops or kills a node whose data will be deleted, sometimes after an evacuation.
    fn stop_for_removal(&mut self, node: usize) -> Result<(), String> {
        self.until_replicated()?;
        // Without an evacuation, the other of two nodes would be left without a majority.
        if self.rng.once_in(3) || self.nodes.len() == 2 {
            evacuate(&self.nodes[node])?;
        }
        self.nodes[node].stop(self.rng.once_in(2))
    }

    fn scale_down(&mut self) -> Result<(), String> {
        for _ in 0..self.rng.within(1, self.nodes.len() as u64 - 1) {
            let node = self.random_node();
            self.stop_for_removal(node)?;
            let node = self.nodes.remove(node);
            node.check_log()?;
            until(|| self.nodes[0].cluster(&format!("remove {}", node.name)))?;
        }
        Ok(())
    }

    fn replace(&mut self, operation: Operation) -> Result<(), String> {
        let node = self.random_node();
        if operation == Operation::RestoreOne {
            self.nodes[node].back_up()?;
            self.change_rules(node + 1)?;
        }
        self.stop_for_removal(node)?;
        if operation == Operation::RestoreOne {
            self.nodes[node].restore()?;
        } else {
            self.nodes[node].wipe()?;
        }
        if operation == Operation::Replace {
            self.nodes[node].address = self.next_address();
        }
        self.join(node)?;
        // The new node takes over the vote and the replicas before `cluster remove`.
        self.until_replicated()?;
        self.check_agreement()?;
        let other = &self.nodes[(node + 1) % self.nodes.len()];
        until(|| other.cluster(&format!("remove {}", self.nodes[node].name)))
    }

    fn restore_all(&mut self) -> Result<(), String> {
        for node in 0..self.nodes.len() {
            self.change_rules(node)?;
            self.nodes[node].back_up()?;
        }
        for node in &mut self.nodes {
            node.stop(false)?;
            node.restore()?;
        }
        let (first, count) = (self.random_node(), self.nodes.len());
        let seeds: Vec<_> = self.nodes.iter().map(|node| node.address).collect();
        for turn in 0..count {
            let join_wait = if turn == 0 { "0s" } else { LONG_WAIT };
            self.nodes[(first + turn) % count].start(&seeds, join_wait)?;
        }
        self.until_replicated()
    }

    fn restart_all(&mut self) -> Result<(), String> {
        let is_drained = self.nodes.len() > 1 && self.rng.once_in(3);
        for node in 0..self.nodes.len() {
            if is_drained {
                evacuate(&self.nodes[node])?;
            }
            self.nodes[node].stop(true)?;
            if self.nodes.len() > 2 {
                self.change_rules(node + 1)?;
            }
            // As in Kubernetes, the next node stops as soon as this one is ready.
            self.start(node, LONG_WAIT)?;
        }
        Ok(())
    }

    /// Waits until all replicas are in sync, so that any node may be lost.
    fn until_replicated(&self) -> Result<(), String> {
        let sees_all = |node: &Node| {
            let status = node.request("GET", "/cluster?format=json", "")?;
            is_replicated(&status, self.nodes.len())
                .then_some(())
                .ok_or_else(|| format!("{} sees {status}", node.name))
        };
        until(|| self.nodes.iter().try_for_each(sees_all))
    }

    fn check_rules(&self, node: &Node) -> Result<(), String> {
        let rules = node.request("GET", "/api/v5/rules", "")?;
        let rules = rules["data"].as_array().into_iter().flatten();
        let ids: BTreeSet<_> = rules
            .filter_map(|rule| Some(rule["id"].as_str()?.to_owned()))
            .collect();
        let error = || format!("{} has the rules {ids:?}, not {:?}", node.name, self.rules);
        (ids == self.rules).then_some(()).ok_or_else(error)
    }

    /// Waits until all nodes have the confirmed rules at one version, and are the voters.
    fn check_agreement(&self) -> Result<(), String> {
        let names: BTreeSet<_> = self.nodes.iter().map(|node| &node.name).collect();
        let group = |node: &Node| -> Result<Value, String> {
            Ok(node.request("GET", "/api/v5/cluster", "")?["configuration"].take())
        };
        until(|| {
            let first = group(&self.nodes[0])?;
            self.nodes.iter().try_for_each(|node| {
                self.check_rules(node)?;
                let own = group(node)?;
                let agrees = own == first && own["voters"] == json!(names);
                agrees
                    .then_some(())
                    .ok_or_else(|| format!("{} has {own}, the first node {first}", node.name))
            })
        })
    }

    /// Stops or kills one of three or more nodes, and changes the configuration without it.
    fn check_fault_tolerance(&mut self) -> Result<(), String> {
        if self.nodes.len() < 3 {
            return Ok(());
        }
        let (node, is_graceful) = (self.random_node(), self.rng.once_in(2));
        if !is_graceful {
            self.until_replicated()?;
        }
        self.nodes[node].stop(is_graceful)?;
        self.change_rules(node + 1)?;
        self.start(node, LONG_WAIT)?;
        self.until_replicated()?;
        self.check_agreement()
    }
}

fn evacuate(node: &Node) -> Result<(), String> {
    node.cluster("evacuate --wait 0 --until-done --timeout 40")
}

/// Repeats `attempt` until it succeeds; its last error if it never does.
fn until(mut attempt: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let end = Instant::now() + TIMEOUT;
    loop {
        match attempt() {
            Err(_) if Instant::now() < end => thread::sleep(INTERVAL),
            result => return result,
        }
    }
}
