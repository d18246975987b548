//! A rolling upgrade from the previous release under audited load, with kills while the versions are mixed.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::fault::Kind;
use super::node::Node;
use super::phase::Phase;
use super::{Cluster, ClusterSettings, FORM_TIMEOUT, in_folder};
use crate::rng::Rng;
use crate::timing;

/// What happens to a node in one phase.
#[derive(Clone, Copy, Debug)]
enum Step {
    Upgrade,
    RollBack,
    Kill,
}

/// Nodes of both versions fail while the versions are mixed, and one more when all are upgraded.
const STEPS: [(Step, usize); 8] = [
    (Step::Upgrade, 0),
    (Step::RollBack, 0),
    (Step::Upgrade, 1),
    (Step::Kill, 2),
    (Step::Upgrade, 2),
    (Step::Kill, 1),
    (Step::Upgrade, 0),
    (Step::Kill, 2),
];

/// Without a new feature level, a node can go back even after all were upgraded.
const LATE_ROLLBACK: (Step, usize) = (Step::RollBack, 2);

/// Forms a cluster of [`ClusterSettings::binary`], and upgrades it to [`ClusterSettings::other`] one node at a time.
///
/// # Errors
///
/// As for [`run_cluster`](super::run_cluster).
pub fn run_upgrade(
    settings: &ClusterSettings,
    seed: u64,
    report_progress: &mut dyn FnMut(&str),
) -> Result<(), String> {
    in_folder(|folder| {
        let mut rng = Rng::new(seed);
        let mut cluster = Cluster::form(settings, folder, &mut rng)?;
        let old_level = cluster.nodes[0].max_feature_level();
        let old_level = old_level.ok_or("the previous release does not report its level")?;
        let mut new_level = old_level;
        for (number, (step, node)) in STEPS.into_iter().chain([LATE_ROLLBACK]).enumerate() {
            if number == STEPS.len() && new_level > old_level {
                break;
            }
            let (kind, binary) = match step {
                Step::Upgrade => (Kind::Restart, &settings.other),
                Step::RollBack => (Kind::Restart, &settings.binary),
                Step::Kill => (Kind::KillAndRedirect, &settings.other),
            };
            cluster.other.clone_from(binary);
            let mut phase = Phase::new(&mut cluster, number, kind, rng.draw());
            phase.aim_at(node);
            report_progress(&format!("  {step:?}: {}", phase.fault()));
            let summary = phase.run().inspect_err(|_| {
                let history = phase.client_set.log.history.describe_all();
                // The violations are reported even without it.
                _ = fs::write(folder.join(format!("history{number}")), history);
            })?;
            if number == 0 {
                let level = cluster.nodes[node].max_feature_level();
                let level = level.filter(|level| *level >= old_level);
                new_level = level.ok_or("this version reports no level, or a lower one")?;
            }
            let level = check_level(&cluster, &settings.other, old_level, new_level)?;
            report_progress(&format!("    {summary}; {level}"));
        }
        let errors: String = cluster.nodes.iter().map(Node::logged_errors).collect();
        if !errors.is_empty() {
            return Err(errors);
        }
        if new_level > old_level {
            report_progress(
                "  the previous release returns, with the node's data and then without",
            );
            check_refusal(&mut cluster, settings, old_level)?;
        }
        cluster.nodes.iter_mut().try_for_each(Node::stop)
    })
}

/// The level stays while any node is old, and is this version's when none is.
fn check_level(
    cluster: &Cluster,
    new: &Path,
    old_level: u64,
    new_level: u64,
) -> Result<String, String> {
    let upgraded = || cluster.nodes.iter().filter(|node| node.binary == new);
    let level = Node::feature_level;
    if upgraded().count() == cluster.nodes.len() {
        wait_until("all nodes use the level of this version", || {
            upgraded().all(|node| level(node) == Some(new_level))
        })?;
    } else if upgraded().any(|node| level(node) != Some(old_level)) {
        return Err("the feature level has changed while a node is old".to_owned());
    }
    let levels: Vec<_> = upgraded().filter_map(level).collect();
    Ok(format!("levels of the new nodes {levels:?}"))
}

/// An old node neither opens the upgraded data nor joins with an empty disk. It joins once it is upgraded.
fn check_refusal(
    cluster: &mut Cluster,
    settings: &ClusterSettings,
    old_level: u64,
) -> Result<(), String> {
    let (node, others) = cluster.nodes.split_last_mut().ok_or("there is no node")?;
    node.stop()?;
    node.binary.clone_from(&settings.binary);
    node.start()?;
    wait_until("the old version refuses the data", || {
        node.has_ended() && node.log().contains("is of a later version")
    })?;

    node.wipe()?;
    node.start()?;
    wait_until("the others refuse the old node, and stay ready", || {
        others.iter().all(|other| {
            other.status()["features"]["refused"][0]["max_feature_level"] == old_level
                && other.logged_errors().contains("node_too_old")
                && other.is_ready()
        })
    })?;
    if node.is_ready() || node.status().get("partitions") != Some(&Value::Null) {
        return Err("a refused node has partitions, or does not answer".to_owned());
    }

    node.stop()?;
    node.binary.clone_from(&settings.other);
    node.start()?;
    wait_until("the upgraded node joins", || cluster.is_replicated())
}

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) -> Result<(), String> {
    let end = Instant::now() + timing::timeout(FORM_TIMEOUT);
    while !holds() {
        if Instant::now() > end {
            return Err(format!("timed out waiting until {what}"));
        }
        thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}
