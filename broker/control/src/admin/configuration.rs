//! Configuration changes in a cluster: validated here, committed through `broker_consensus`, and confirmed by every node.
//!
//! The receiver of [`reload::ReloadRequest`]s validates and applies the values. A standalone broker, or a change for one
//! node, needs only that step.

mod confirmation;
mod history;
mod joining;

use core::time::Duration;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, RwLock};

use broker_config::{Scope, is_at_or_below, is_node_key};
use broker_consensus::{Applied, Consensus, ProposeError, State, Values};
use serde::Serialize;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio::time::{Instant, sleep};

pub(crate) use self::confirmation::routes;
pub(crate) use self::history::read_changes;
pub use self::history::{NodeHistory, changes_of, values_of};
pub(crate) use self::joining::{initial_state, until_joined};
use super::reload::{self, ConfigAction, ConfigChange, SharedConfig};
use super::state::Shared;
use crate::cluster::Cluster;

/// How long a change is retried when it conflicts with concurrent ones.
const CONTENTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause before a version that could not be applied is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

const ALARM: &str = "config_not_applied";

/// The result of a successful change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// A description of what changed on this node.
    pub message: String,
    /// The nodes on which it is not in force.
    pub failed_nodes: Vec<NodeFailure>,
}

/// A node that did not respond, or failed a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeFailure {
    /// The node's name.
    pub node: String,
    /// The cause of the failure.
    pub reason: String,
}

/// Why a change was not made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// It is invalid, or can't be applied.
    #[error("{0}")]
    Refused(String),
    /// It may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

/// This node's progress in applying the cluster's configuration.
#[derive(Debug)]
pub(crate) struct Configuration {
    pub(crate) data_dir: Option<PathBuf>,
    /// Held during a change, so that this node's changes don't compete.
    changing: Mutex<()>,
    /// Held while a state is applied.
    applying: Mutex<()>,
    /// The latest attempt to apply a state.
    attempt: watch::Sender<Option<Attempt>>,
    /// Notified after a local change that may let a failed state be applied.
    pub(crate) retry: Notify,
    /// The digests of the access settings in force, by section.
    pub(crate) access_digests: RwLock<BTreeMap<String, u64>>,
    /// The keys of the node's own run-time changes.
    pub(crate) own_keys: RwLock<Vec<(String, Scope)>>,
}

#[derive(Clone, Debug)]
struct Attempt {
    applied: Applied,
    error: Option<String>,
}

impl Configuration {
    pub(crate) fn new(data_dir: Option<PathBuf>) -> Self {
        Self {
            data_dir,
            changing: Mutex::default(),
            applying: Mutex::default(),
            attempt: watch::Sender::default(),
            retry: Notify::new(),
            access_digests: RwLock::default(),
            own_keys: RwLock::default(),
        }
    }

    /// Whether `next` follows from the configuration in force without a rollback.
    fn is_explicit(&self, next: &Applied) -> bool {
        let attempt = self.attempt.borrow();
        attempt.as_ref().is_some_and(|Attempt { applied, error }| {
            let history = next.state.history().map(|(revision, _)| revision);
            let mut new = history.take_while(|it| it.version > applied.state.version);
            error.is_none()
                && applied.lineage == next.lineage
                && new.all(|it| it.restores.is_none())
        })
    }

    /// Whether the latest attempt, successful or not, was for this configuration.
    fn has_tried(&self, applied: &Applied) -> bool {
        let attempt = self.attempt.borrow();
        attempt
            .as_ref()
            .is_some_and(|Attempt { applied: tried, .. }| {
                // A change of the partition map makes a new state with the same configuration.
                let is_same_version = (tried.lineage, tried.state.version)
                    == (applied.lineage, applied.state.version);
                Arc::ptr_eq(&tried.state, &applied.state)
                    || (is_same_version && applied.state.partitions.is_some())
            })
    }
}

/// Applies every committed state, until the runtime shuts down.
pub(crate) async fn follow(shared: Arc<Shared>, consensus: Consensus) {
    let configuration = &shared.configuration;
    loop {
        let has_failed = configuration
            .attempt
            .borrow()
            .as_ref()
            .is_some_and(|it| it.error.is_some());
        let is_retry = tokio::select! {
            _ = consensus.wait_for(|applied| !configuration.has_tried(applied)) => false,
            () = configuration.retry.notified(), if has_failed => true,
            () = sleep(RETRY_DELAY), if has_failed => true,
        };
        let _applying = configuration.applying.lock().await;
        if let Some(applied) = consensus
            .applied()
            .filter(|it| is_retry || !configuration.has_tried(it))
        {
            // The failure is recorded, and raises an alarm.
            _ = apply(&shared, applied, None).await;
        }
    }
}

/// Applies a state and records the result. `change` is the request that produced it, if this node received that request.
async fn apply(
    shared: &Shared,
    applied: Applied,
    change: Option<ConfigChange>,
) -> Result<String, String> {
    let action = ConfigAction::Apply(SharedConfig {
        lineage: applied.state.scope(applied.lineage),
        origin: applied.state.origin,
        values: applied.state.values.clone(),
        change,
        is_explicit: shared.configuration.is_explicit(&applied),
    });
    let result = reload::request(&shared.reload, action).await;
    let (version, error) = (applied.state.version, result.clone().err());
    let alarm = error.as_ref().map(|error| {
        format!(
            "Version {version} of the cluster's configuration is not in force on this node: {error}. Remove the cause, or give this \
             node its own value, such as a listener's `bind`, with `skein config set KEY VALUE --node {}`",
            shared.node().name
        )
    });
    shared.alarms.set_external(ALARM, alarm);
    shared.access.dynamic.gate.set_failed(error.is_some());
    shared
        .configuration
        .attempt
        .send_replace(Some(Attempt { applied, error }));
    result
}

/// Changes the cluster's configuration, or only this node's if it is standalone or the change is node-specific.
pub(crate) async fn change(
    shared: &Arc<Shared>,
    mut change: ConfigChange,
) -> Result<Changed, ChangeError> {
    let is_about_node =
        change.restores.is_none() && change.values.keys().all(|key| is_node_key(key));
    let cluster = shared.cluster.get().filter(|cluster| !cluster.has_left());
    if let Some(cluster) = cluster.filter(|_| !change.is_node_only && !is_about_node) {
        return Box::pin(change_cluster(shared, cluster, &change)).await;
    }
    change.is_node_only |= shared.cluster.get().is_some();
    let message = reload::request(&shared.reload, ConfigAction::Change(change)).await;
    shared.configuration.retry.notify_one();
    Ok(Changed {
        message: message.map_err(ChangeError::Refused)?,
        ..Changed::default()
    })
}

async fn change_cluster(
    shared: &Shared,
    cluster: &Cluster,
    change: &ConfigChange,
) -> Result<Changed, ChangeError> {
    let (configuration, consensus) = (&shared.configuration, &cluster.consensus);
    let seen = configuration
        .attempt
        .borrow()
        .as_ref()
        .map(|it| it.applied.state.version);
    let unavailable = |error| {
        ChangeError::Unavailable(format!(
            "{error}, so nothing is changed; `node=` changes one node, and `skein cluster recover` helps if cores are lost for good"
        ))
    };
    // Before the lock, so that requests without a majority don't wait for each other.
    let mut latest = consensus.latest().await.map_err(unavailable)?;
    let (changing, started) = (configuration.changing.lock().await, Instant::now());
    let (applied, message) = loop {
        latest = consensus.applied().unwrap_or(latest);
        check_overlap(
            &latest.state,
            seen.unwrap_or_default(),
            change,
            &shared.node().name,
        )?;
        let (message, values) = plan(shared, &latest, change)
            .await
            .map_err(ChangeError::Refused)?;
        if change.is_dry_run {
            return Ok(Changed {
                message,
                ..Changed::default()
            });
        }
        match commit(shared, consensus, (&latest, values), change).await {
            Ok(result) => break result?,
            Err(ProposeError::Outdated) if started.elapsed() < CONTENTION_TIMEOUT => {
                latest = consensus.latest().await.map_err(unavailable)?;
            }
            Err(ProposeError::Outdated) => {
                return Err(ChangeError::Unavailable(
                    "other changes keep coming first; try again".to_owned(),
                ));
            }
            Err(ProposeError::Unconfirmed(error)) => {
                return Err(ChangeError::Unavailable(format!(
                    "{error}; the change may still take effect: see `skein config history`"
                )));
            }
        }
    };
    drop(changing);
    let failed_nodes = confirmation::failed_nodes(shared, cluster, &applied, change).await;
    Ok(Changed {
        message,
        failed_nodes,
    })
}

/// Refuses to replace a list or an object that another node has changed since the request read it at version `seen`.
fn check_overlap(
    state: &State,
    seen: u64,
    change: &ConfigChange,
    node: &str,
) -> Result<(), ChangeError> {
    let is_compound = |value: &Option<String>| {
        value
            .as_deref()
            .is_some_and(|value| value.starts_with(['[', '{']))
    };
    let replaced: Vec<_> = change
        .values
        .iter()
        .filter(|(_, value)| is_compound(value))
        .map(|(key, _)| key)
        .collect();
    let concurrent = state
        .history()
        .take_while(|(revision, _)| revision.version > seen);
    for (revision, mut keys) in concurrent.filter(|(revision, _)| revision.node != node) {
        if let Some(key) = keys.find(|key| {
            replaced
                .iter()
                .any(|other| is_at_or_below(key, other) || is_at_or_below(other, key))
        }) {
            return Err(ChangeError::Unavailable(format!(
                "`{key}` has just been changed by {} on {}; try again",
                revision.by, revision.node
            )));
        }
    }
    Ok(())
}

/// Validates a change on this node. Returns what it would do, and the values that would follow.
async fn plan(
    shared: &Shared,
    base: &Applied,
    change: &ConfigChange,
) -> Result<(String, Values), String> {
    let restored = change.restored_values(&base.state)?;
    let values = restored.unwrap_or_else(|| base.state.values.clone());
    let (planned, values_planned) = oneshot::channel();
    let config = SharedConfig {
        lineage: base.state.scope(base.lineage),
        origin: base.state.origin,
        values,
        change: Some(change.clone()),
        is_explicit: change.restores.is_none(),
    };
    let message = reload::request(&shared.reload, ConfigAction::Plan(config, planned)).await?;
    Ok((
        message,
        values_planned.await.map_err(|error| error.to_string())?,
    ))
}

/// Commits `values` as the version after `base`, and applies them here. If that fails, the change is undone.
async fn commit(
    shared: &Shared,
    consensus: &Consensus,
    (base, values): (&Applied, Values),
    change: &ConfigChange,
) -> Result<Result<(Applied, String), ChangeError>, ProposeError> {
    let _applying = shared.configuration.applying.lock().await;
    let node = shared.node().name;
    let proposal =
        (values != base.state.values).then(|| base.state.propose(change.revision(&node), &values));
    if let Some(proposal) = &proposal {
        consensus.propose(base.lineage, proposal).await?;
    }
    let version = base.state.version + u64::from(proposal.is_some());
    // This copies all values, and is rarely needed.
    let next = || {
        let mut next = State::clone(&base.state);
        if let Some(proposal) = &proposal {
            next.apply(proposal.clone());
        }
        next
    };
    // Later versions may be committed by now, but none has been applied. This node's own log may lag, though.
    let caught_up = consensus.wait_for(|applied| applied.state.version >= version);
    _ = tokio::time::timeout(RETRY_DELAY, caught_up).await;
    let applied = consensus
        .applied()
        .filter(|it| it.state.version >= version)
        .unwrap_or_else(|| Applied {
            lineage: base.lineage,
            state: Arc::new(next()),
        });
    let error = match apply(shared, applied.clone(), Some(change.clone())).await {
        Ok(message) => return Ok(Ok((applied, message))),
        // Accounts are applied separately, so that another setting's failure never undoes a revocation.
        Err(error) if change.is_about_accounts() => return Ok(Ok((applied, error))),
        Err(error) => error,
    };
    let undo = ConfigChange {
        restores: Some(base.state.version),
        ..change.clone()
    };
    let undo = next().propose(undo.revision(&node), &base.state.values);
    let is_undone = proposal.is_none() || consensus.propose(base.lineage, &undo).await.is_ok();
    Ok(Err(ChangeError::Refused(if is_undone {
        error
    } else {
        format!("{error}; the change is committed as version {version} and could not be undone")
    })))
}
