//! Configuration changes in a cluster: checked by every live node, committed through `broker_consensus`, and confirmed by
//! every node. If one then fails to apply it, the change is undone.
//!
//! The receiver of [`reload::ReloadRequest`]s validates and applies the values. A standalone broker, or a change for one
//! node, needs only that step.

mod check;
mod confirmation;
mod history;
mod joining;
mod standing;

use core::time::Duration;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, RwLock};

use axum::Router;
use broker_config::{Owner, Scope, is_at_or_below};
use broker_consensus::{Applied, Consensus, ProposeError, State, Values};
use serde::Serialize;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio::time::{Instant, sleep};
use tracing::info;

use self::check::Answer;
pub use self::history::NodeHistory;
pub(crate) use self::history::read_changes;
pub(crate) use self::joining::{initial_state, until_joined};
use super::reload::{self, ConfigAction, ConfigChange, SharedConfig};
use super::risks::Risks;
use super::state::Shared;
use crate::clock::wall_time;
use crate::cluster::{Cluster, MemberView};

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
    /// Whether one of those nodes is up. The others take the change when they return.
    pub is_partial: bool,
    /// The keys whose values wait for a restart, each with the names of the nodes.
    pub needs_restart: BTreeMap<String, Vec<String>>,
    /// The keys that get another value on the other nodes, by the node's name.
    pub differing: BTreeMap<String, Vec<String>>,
}

impl Changed {
    fn add_pending(&mut self, node: &str, keys: Vec<String>) {
        for key in keys {
            let nodes = self.needs_restart.entry(key).or_default();
            nodes.push(node.to_owned());
        }
    }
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
    /// Whether the node has started without a value of its cluster that needs a start.
    pub(crate) is_restart_due: watch::Sender<bool>,
    /// The Unix time of the start, in milliseconds.
    started_ms: u64,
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
            is_restart_due: watch::Sender::default(),
            started_ms: wall_time().0,
        }
    }

    /// Asks for a restart, for the values of these keys.
    fn restart_for(&self, keys: &[String]) {
        if !self.is_restart_due.send_replace(true) {
            let keys = keys.join(", ");
            info!(
                code = "config_needs_start",
                keys, "This node restarts to take the cluster's settings"
            );
        }
    }

    /// Waits for the attempt to apply this version, or a later one.
    async fn reached(&self, lineage: u64, version: u64) -> Option<Attempt> {
        let is_reached = |attempt: &Option<Attempt>| {
            attempt.as_ref().is_some_and(|it| {
                it.applied.lineage == lineage && it.applied.state.version >= version
            })
        };
        let mut attempts = self.attempt.subscribe();
        attempts.wait_for(is_reached).await.ok()?.clone()
    }

    /// Whether `next` has versions that this node would have started with, had it been a running member when they were made.
    fn has_missed(&self, next: &Applied) -> bool {
        let attempt = self.attempt.borrow();
        attempt.as_ref().is_none_or(|Attempt { applied, .. }| {
            let history = next.state.history().map(|(revision, _)| revision);
            let mut new = history.take_while(|it| it.version > applied.state.version);
            applied.lineage != next.lineage || new.any(|it| it.at_ms < self.started_ms)
        })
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

/// The routes on which other nodes ask about the configuration, with the API as fallback.
pub(crate) fn routes(shared: Arc<Shared>, api: Router) -> Router {
    let routes = check::route(Arc::clone(&shared)).merge(standing::route(Arc::clone(&shared)));
    let routes = routes.merge(confirmation::route(shared));
    routes.fallback_service(api)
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
    let configuration = &shared.configuration;
    let pending = shared.pending_keys();
    let result = reload::request(&shared.reload, action).await;
    let mut keys = shared.pending_keys();
    keys.retain(|key| !pending.contains(key) && Owner::of(key) != Owner::Node);
    if !keys.is_empty() && configuration.has_missed(&applied) {
        configuration.restart_for(&keys);
    }
    let (version, error) = (applied.state.version, result.clone().err());
    let alarm = error.as_ref().map(|error| {
        format!(
            "Version {version} of the cluster's configuration is not in force on this node: {error}. Remove the cause, or give this \
             node its own value, such as a listener's `bind`, with `skein config set KEY VALUE --node {}`",
            shared.node().name
        )
    });
    shared.alarms.set_external(ALARM, alarm);
    let attempt = Attempt { applied, error };
    configuration.attempt.send_replace(Some(attempt));
    result
}

/// Changes the cluster's configuration, or only this node's if it is standalone or the change is node-specific.
pub(crate) async fn change(
    shared: &Arc<Shared>,
    mut change: ConfigChange,
) -> Result<Changed, ChangeError> {
    let is_about_node = change.restores.is_none()
        && change.unchanged_keys.is_none()
        && change
            .values
            .keys()
            .all(|key| Owner::of(key) == Owner::Node);
    let cluster = shared.cluster.get().filter(|cluster| !cluster.has_left());
    if let Some(cluster) = cluster.filter(|_| !change.is_node_only && !is_about_node) {
        return Box::pin(change_cluster(shared, cluster, &change)).await;
    }
    change.is_node_only |= shared.cluster.get().is_some();
    let message = reload::request(&shared.reload, ConfigAction::Change(change)).await;
    shared.configuration.retry.notify_one();
    let mut changed = Changed {
        message: message.map_err(ChangeError::Refused)?,
        ..Changed::default()
    };
    changed.add_pending(&shared.node().name, shared.pending_keys());
    Ok(changed)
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
    let ((applied, message), answers) = loop {
        latest = consensus.applied().unwrap_or(latest);
        let node = shared.node().name;
        check_overlap(&latest.state, seen.unwrap_or_default(), change, &node)?;
        let (message, values, answers) = prepare((shared, cluster), &latest, change).await?;
        if change.is_dry_run {
            let (changed, _) =
                confirmation::outcome((shared, cluster), None, change, answers).await;
            return Ok(Changed { message, ..changed });
        }
        match commit(shared, consensus, (&latest, values), change).await {
            Ok(Ok(committed)) => break (committed, answers),
            Ok(Err(refusal)) => {
                drop(changing);
                await_latest((shared, cluster)).await;
                return Err(refusal);
            }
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
    let outcome = confirmation::outcome((shared, cluster), Some(&applied), change, answers);
    let (changed, broken) = outcome.await;
    if broken.is_empty() {
        return Ok(Changed { message, ..changed });
    }
    let result = match Box::pin(undo((shared, cluster), &latest, change)).await {
        Some(true) => "the change is undone".to_owned(),
        Some(false) => "the change is undone, though not yet on every node".to_owned(),
        None => format!("version {} could not be undone", applied.state.version),
    };
    let broken = broken.join("; ");
    Err(ChangeError::Refused(format!(
        "{result}, because not every node can apply it: {broken}"
    )))
}

/// Validates a change on all live nodes, and checks that its risks are confirmed. Returns what it would do on this node, the
/// values that would follow, and the answers of the others.
async fn prepare(
    (shared, cluster): (&Shared, &Cluster),
    base: &Applied,
    change: &ConfigChange,
) -> Result<(String, Values, Vec<(MemberView, Answer)>), ChangeError> {
    let planned = plan(shared, base, change).await;
    let (mut message, (values, own)) = planned.map_err(ChangeError::Refused)?;
    let answers = check::ask_all(cluster, (base, &values), change).await;
    let mut risks = Risks::default();
    risks.add(&shared.node().name, own);
    check::gather(cluster, &answers, &mut risks)?;
    if !change.is_confirmed && !change.is_dry_run {
        risks.check_none().map_err(ChangeError::Refused)?;
    }
    for line in risks.warnings(change.is_dry_run) {
        message.push_str("\nwarning: ");
        message.push_str(&line);
    }
    Ok((message, values, answers))
}

/// Gives the keys that `change` has changed after `base` their former values, unless a later version has set them.
/// Returns whether they are in force on all live nodes.
async fn undo(
    (shared, cluster): (&Shared, &Cluster),
    base: &Applied,
    change: &ConfigChange,
) -> Option<bool> {
    let undo = ConfigChange {
        by: change.by.clone(),
        at: change.at.clone(),
        restores: Some(base.state.version),
        is_confirmed: true,
        ..ConfigChange::default()
    };
    let (changing, started) = (shared.configuration.changing.lock().await, Instant::now());
    loop {
        let latest = cluster.consensus.latest().await.ok()?;
        let history = latest.state.history();
        let mut versions: Vec<Vec<_>> = history
            .take_while(|it| it.0.version > base.state.version)
            .map(|(_, keys)| keys.collect())
            .collect();
        // The oldest is that of the change, and comes last.
        let mut keys = versions.pop().unwrap_or_default();
        keys.retain(|key| !versions.iter().any(|later| later.contains(key)));
        let mut values = latest.state.values.clone();
        for key in keys {
            values.remove(key);
            values.extend(
                base.state
                    .values
                    .get(key)
                    .map(|it| (key.clone(), it.clone())),
            );
        }
        match commit(shared, &cluster.consensus, (&latest, values), &undo).await {
            Err(ProposeError::Outdated) if started.elapsed() < CONTENTION_TIMEOUT => {}
            Ok(Ok(_)) => break,
            Ok(Err(_)) | Err(_) => return None,
        }
    }
    drop(changing);
    Some(await_latest((shared, cluster)).await)
}

/// Waits until the other nodes have applied the latest version, such as one that undoes a change. Returns whether all live ones have.
async fn await_latest((shared, cluster): (&Shared, &Cluster)) -> bool {
    let Ok(latest) = cluster.consensus.latest().await else {
        return false;
    };
    let members = cluster.view().members.into_iter();
    let members = members
        .filter(MemberView::is_expected)
        .map(|it| (it, Answer::Unknown));
    let none = ConfigChange::default();
    let outcome = confirmation::outcome((shared, cluster), Some(&latest), &none, members.collect());
    !outcome.await.0.is_partial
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

/// Validates a change on this node. Returns what it would do, the values that would follow, and their risks.
async fn plan(
    shared: &Shared,
    base: &Applied,
    change: &ConfigChange,
) -> Result<(String, (Values, Risks)), String> {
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
