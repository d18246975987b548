//! A node's first start in a cluster: the configuration that it brings, and the wait for the cluster's.

use core::time::Duration;
use std::io;
use std::path::PathBuf;

use broker_config::{Change, Changes, Scope};
use broker_consensus::{Consensus, State, read_backup};
use jiff::Timestamp;
use store_rocks::CLUSTER_STATE;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::history::{read_changes, values_of};
use super::{Attempt, Configuration};
use crate::access::JoinGate;
use crate::admin::state::Shared;
use crate::cluster::Cluster;

/// The pause between two checks whether the node has joined.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
        () = until_wait_is_over(cluster, gate, wait) => {
            info!(
                code = "cluster_wait_over",
                "`cluster.join_wait` has passed; this node serves with the settings that it has"
            );
        }
        never = log_progress(shared, cluster) => never,
    }
    until_in_force(&shared.configuration, &cluster.consensus).await;
    gate.open();
    shared.access.apply_dynamic().await;
}

/// Returns after `wait` without progress, because all nodes of a new cluster wait for each other. There is no time limit
/// for reaching another seed, or for the copy from a cluster that already serves.
async fn until_wait_is_over(cluster: &Cluster, gate: &JoinGate, wait: Duration) {
    let mut since = Instant::now();
    loop {
        if cluster.awaits_seed(!wait.is_zero()) || cluster.awaits_member(gate) || gate.awaits_copy()
        {
            since = Instant::now();
        } else if since.max(gate.copied_at().unwrap_or(since)).elapsed() >= wait {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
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
