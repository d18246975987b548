//! A node's first start in a cluster: the configuration that it brings, and the wait for the cluster's.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use broker_config::{Change, Changes, Protection, Scope};
use broker_consensus::{Consensus, State, read_backup};
use jiff::Timestamp;
use store_rocks::CLUSTER_STATE;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::history::read_changes;
use super::standing::Standing;
use super::{Attempt, Configuration};
use crate::admin::state::Shared;
use crate::cluster::Cluster;
use crate::values::values_of;

/// The pause between two checks whether the node has joined.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The pause between two questions to the other nodes.
const ASK_INTERVAL: Duration = Duration::from_millis(250);

/// How long a node with data looks for a running cluster before it serves on its own.
const DISCOVERY_TIME: Duration = Duration::from_secs(1);

/// The pause between two log lines about the copy.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The state with which a node without a configuration log bootstraps a Raft group: that of a restored backup, or its
/// values from standalone operation.
pub(crate) async fn initial_state(data_dir: Option<PathBuf>) -> State {
    if let Some(path) = data_dir.as_ref().map(|it| it.join(CLUSTER_STATE)) {
        let read = spawn_blocking(move || read_backup(&path)).await;
        match read.map_err(io::Error::other).flatten() {
            Ok(Some(state)) => return state,
            Ok(None) => {}
            Err(error) => {
                warn!(code = "config_backup_unreadable", %error, "Could not read the version and history of the restored configuration");
            }
        }
    }
    state_of(read_changes(data_dir).await)
}

/// Builds a state from the cluster-wide values. If all come from one cluster, it is marked as
/// restored, because backups of 0.2.0 hold only the values.
fn state_of(mut changes: Changes) -> State {
    changes
        .0
        .retain(|_, it| matches!(it.scope, Scope::Cluster(_)));
    let mut state = State::default();
    state.values = values_of(&changes);
    let mut scopes = changes.0.values().map(|change| change.scope);
    if let Some(scope @ Scope::Cluster(origin @ 1..)) = scopes.next()
        && scopes.all(|other| other == scope)
    {
        let time = |change: &Change| {
            let time: Timestamp = change.at.parse().ok()?;
            u64::try_from(time.as_millisecond()).ok()
        };
        let newest = changes.0.values().filter_map(time).max();
        state.set_restored(origin, newest.unwrap_or_default());
    }
    state
}

/// See [`crate::Control::until_joined`].
pub(crate) async fn until_joined(shared: &Shared, wait: Duration) {
    let gate = &shared.access.dynamic.gate;
    let Some(cluster) = shared.cluster.get().filter(|_| gate.is_closed()) else {
        return;
    };
    info!(
        code = "cluster_awaited",
        wait_s = wait.as_secs_f64(),
        "This node refuses clients until it has the cluster's settings"
    );
    let joined = async {
        loop {
            let sources: Vec<_> = gate.sources().iter().map(ToString::to_string).collect();
            if !sources.is_empty()
                && cluster.consensus.has_joined(&sources).await
                && !cluster.awaits_member(gate)
            {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        () = joined => {}
        () = until_wait_is_over(shared, cluster, wait) => {
            info!(
                code = "cluster_wait_over",
                "This node has found no other cluster, and goes on with the data that it has"
            );
        }
        never = log_progress(shared, cluster) => never,
    }
    gate.set_obstacle(None);
    let mut others = BTreeMap::new();
    loop {
        until_in_force(&shared.configuration, &cluster.consensus).await;
        let keys = shared.pending_keys();
        if !keys.is_empty() {
            shared.configuration.restart_for(&keys);
            return core::future::pending().await;
        }
        if !ask_protection(shared, cluster, &mut others).await {
            sleep(ASK_INTERVAL).await;
            continue;
        }
        let Err(why) = check_protection(shared, &others) else {
            break;
        };
        if gate.set_obstacle(Some(why.clone())) {
            warn!(
                code = "protection_missing",
                reason = why,
                "This node lacks access settings that another one has, and refuses clients"
            );
        }
        sleep(ASK_INTERVAL).await;
    }
    gate.open();
    shared.access.apply_dynamic().await;
}

/// Returns when the node may go on without having joined a cluster that serves. There is no time limit for the answers of the
/// seeds, or for a copy.
async fn until_wait_is_over(shared: &Shared, cluster: &Cluster, wait: Duration) {
    let (gate, mut since) = (&shared.access.dynamic.gate, Instant::now());
    loop {
        let waited = since.max(gate.copied_at().unwrap_or(since)).elapsed();
        let mut obstacle = None;
        if cluster.awaits_member(gate) || gate.awaits_copy() {
            since = Instant::now();
        } else if cluster.has_map() || cluster.has_left() || !gate.sources().is_empty() {
            if waited >= wait {
                return;
            }
        } else if waited >= wait.min(DISCOVERY_TIME) {
            match may_found(shared, cluster, waited >= wait).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(why) => {
                    obstacle = Some(format!(
                        "The node is empty, and founds a cluster only when every seed has answered that it is empty too: {why}. \
                         Start the other seeds, or start this node once with `cluster.join_wait = 0s`."
                    ));
                }
            }
        }
        gate.set_obstacle(obstacle);
        sleep(ASK_INTERVAL).await;
    }
}

/// Whether this node may found a cluster now. Nodes that start together get until it `has_waited` to find each other.
///
/// # Errors
///
/// Why an empty node still waits for a seed.
async fn may_found(shared: &Shared, cluster: &Cluster, has_waited: bool) -> Result<bool, String> {
    let has_data = Standing::of(shared).await.has_data;
    if !has_data && !has_waited {
        return Ok(false);
    }
    // Before the peers are asked, so that their answers are the later ones.
    let mut seeds = if has_data {
        [].into()
    } else {
        cluster.seed_nodes().await?
    };
    for (member, standing) in Standing::of_peers(cluster).await {
        let may_pass = |it: Standing| !it.is_open && (!it.has_data || has_data && has_waited);
        if !standing.ok().flatten().is_some_and(may_pass) {
            return Ok(false);
        }
        seeds.remove(&member.id);
    }
    if !seeds.is_empty() {
        return Err("one is reachable over TCP, but not yet over UDP".to_owned());
    }
    Ok(cluster.is_connected())
}

/// Updates the protection of the `others`, by name. A node that falls silent keeps its last answer. False if this node has
/// copied from a cluster, and no node of that has answered yet.
async fn ask_protection(
    shared: &Shared,
    cluster: &Cluster,
    others: &mut BTreeMap<Box<str>, Protection>,
) -> bool {
    let has_data = Standing::of(shared).await.has_data;
    for (member, standing) in Standing::of_peers(cluster).await {
        let subjects = match standing {
            // A node with data does not wait for what an empty one is going to have.
            Ok(Some(it)) if it.is_open || !has_data => it.protection,
            Ok(None) => [].into(),
            Ok(Some(_)) | Err(_) => continue,
        };
        others.insert(member.name, Protection(subjects));
    }
    !others.is_empty() || shared.access.dynamic.gate.sources().is_empty() || cluster.has_left()
}

/// Checks that no setting which only the files of the `others` have is left out of this node's.
fn check_protection(
    shared: &Shared,
    others: &BTreeMap<Box<str>, Protection>,
) -> Result<(), String> {
    let (config, values) = (shared.typed.latest(), shared.config());
    others.iter().try_for_each(|(node, protection)| {
        let checked = protection.check_written_out(&config, &values);
        checked.map_err(|why| {
            let why = why.replace('\n', ". ");
            format!("Node {node} has access settings that this node's file lacks: {why}. Then run `skein config reload`.")
        })
    })
}

/// Periodically logs how much has been copied, and for how long nothing has arrived.
async fn log_progress(shared: &Shared, cluster: &Cluster) -> ! {
    let (dynamic, started) = (&shared.access.dynamic, Instant::now());
    loop {
        sleep(LOG_INTERVAL).await;
        let copied_at = dynamic.gate.copied_at();
        if copied_at.is_some() || cluster.awaits_member(&dynamic.gate) || dynamic.gate.awaits_copy()
        {
            let [users, bans, rule_lists] = dynamic.record_counts();
            let idle_s = copied_at.unwrap_or(started).elapsed().as_secs();
            let remedy = dynamic.gate.awaits_copy().then_some(
                "if all nodes wait like this, delete `.copying` in the data directory of one and restart it",
            );
            info!(
                code = "cluster_copying",
                users,
                rule_lists,
                bans,
                idle_s,
                remedy,
                "This node is copying the cluster's users, ACL rules and bans"
            );
        }
    }
}

/// Waits until the node's present version is in force. There is no time limit: a version that fails may hold the ACL.
async fn until_in_force(configuration: &Configuration, consensus: &Consensus) {
    let Some(first) = consensus.applied() else {
        return;
    };
    let is_in_force = |attempt: &Option<Attempt>| {
        let both = attempt.as_ref().zip(consensus.applied());
        both.is_some_and(|(Attempt { applied, error, .. }, latest)| {
            error.is_none()
                && applied.lineage == latest.lineage
                && applied.state.version >= first.state.version.min(latest.state.version)
        })
    };
    // The sender outlives this call.
    _ = configuration
        .attempt
        .subscribe()
        .wait_for(is_in_force)
        .await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_of_one_cluster_count_as_its_backup() {
        for (scopes, origin) in [
            ([Scope::Cluster(7), Scope::Node], Some(7)),
            ([Scope::Cluster(7), Scope::Cluster(0)], None),
            ([Scope::Cluster(0), Scope::Cluster(0)], None),
        ] {
            let change = |(key, scope): (&str, Scope)| {
                let [value, by, at] = Default::default();
                (
                    key.to_owned(),
                    Change {
                        value,
                        by,
                        at,
                        scope,
                    },
                )
            };
            let changes = ["a", "b"].into_iter().zip(scopes).map(change);
            assert_eq!(state_of(Changes(changes.collect())).origin, origin);
        }
    }
}
