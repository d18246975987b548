//! Concurrent changes of the configuration on all nodes, while the leader is killed and then cut off.

use core::sync::atomic::{AtomicBool, Ordering};
use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::network::Network;
use super::node::{Cli, Node};
use super::{Cluster, FORM_TIMEOUT, NODES};

/// The pause between two changes on one node.
const INTERVAL: Duration = Duration::from_millis(100);

/// Returns how many changes were confirmed and how many failed.
///
/// # Errors
///
/// If the nodes disagree afterwards, or a confirmed change is missing.
pub(super) fn run(cluster: &mut Cluster) -> Result<String, String> {
    let clis: Vec<_> = cluster.nodes.iter().map(Node::cli).collect();
    let is_over = AtomicBool::new(false);
    let (injected, attempts) = thread::scope(|scope| {
        let write = |(node, cli)| {
            let is_over = &is_over;
            scope.spawn(move || add_rules(node, cli, is_over))
        };
        let writers: Vec<_> = clis.iter().enumerate().map(write).collect();
        let injected = inject_faults(cluster, &clis);
        is_over.store(true, Ordering::Relaxed);
        let attempts = writers
            .into_iter()
            .flat_map(|writer| writer.join().unwrap_or_default());
        (injected, attempts.collect::<Vec<_>>())
    });
    injected?;
    let agreed = until("all nodes have the same rules", || {
        let lists: Option<Vec<_>> = clis
            .iter()
            .map(|cli| cli.run(&["rule-engine", "list"]))
            .collect();
        lists
            .filter(|lists| lists.iter().all(|list| *list == lists[0]))?
            .pop()
    })?;
    let rules: BTreeSet<_> = agreed
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    let confirmed: Vec<_> = attempts
        .iter()
        .filter(|(_, is_confirmed)| *is_confirmed)
        .collect();
    if let Some((id, _)) = confirmed
        .iter()
        .find(|(id, _)| !rules.contains(id.as_str()))
    {
        return Err(format!("the rule {id} was confirmed, and is missing"));
    }
    Ok(format!(
        "{} changes confirmed, {} failed",
        confirmed.len(),
        attempts.len() - confirmed.len()
    ))
}

/// The IDs of the rules that it tried to add, each with whether that was confirmed.
fn add_rules(node: usize, cli: &Cli, is_over: &AtomicBool) -> Vec<(String, bool)> {
    let mut attempts = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let id = format!("n{node}-{}", attempts.len());
        let is_confirmed = cli
            .run(&["rule-engine", "add", &id, "SELECT * FROM \"unused\""])
            .is_some();
        attempts.push((id, is_confirmed));
        thread::sleep(INTERVAL);
    }
    attempts
}

fn inject_faults(cluster: &mut Cluster, clis: &[Cli]) -> Result<(), String> {
    let killed = leader(clis, None)?;
    cluster.nodes[killed].kill()?;
    leader(clis, Some(killed))?;
    until("the killed node has ended", || {
        cluster.nodes[killed].has_previous_exited().then_some(())
    })?;
    cluster.nodes[killed].start()?;
    until("the cluster is fully replicated", || {
        cluster.is_replicated().then_some(())
    })?;
    let isolated = leader(clis, None)?;
    let directions = || {
        (0..NODES)
            .filter(|other| *other != isolated)
            .flat_map(|other| [(isolated, other), (other, isolated)])
    };
    directions().try_for_each(|(from, to)| cluster.network.cut(from, to))?;
    leader(clis, Some(isolated))?;
    directions().try_for_each(|(from, to)| Network::heal(from, to))?;
    until("the cluster is fully replicated", || {
        cluster.is_replicated().then_some(())
    })
}

/// Waits until three voters have committed a few more changes under a leader other than `except`, and returns that leader.
fn leader(clis: &[Cli], except: Option<usize>) -> Result<usize, String> {
    let cli = &clis[usize::from(except == Some(0))];
    let mut first = None;
    until("a leader commits changes", || {
        let status: Value =
            serde_json::from_str(&cli.run(&["cluster", "status", "--json"])?).ok()?;
        let group = &status["configuration"];
        let leader = group["leader"].as_str()?.strip_prefix("node")?.parse().ok();
        let leader = leader.filter(|_| {
            leader != except
                && group["voters"]
                    .as_array()
                    .is_some_and(|it| it.len() == NODES)
        })?;
        let version = group["version"].as_u64()?;
        (version >= *first.get_or_insert(version) + 2).then_some(leader)
    })
}

fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> Result<T, String> {
    let end = Instant::now() + FORM_TIMEOUT;
    while Instant::now() < end {
        if let Some(value) = condition() {
            return Ok(value);
        }
        thread::sleep(INTERVAL);
    }
    Err(format!("timed out waiting until {what}"))
}
