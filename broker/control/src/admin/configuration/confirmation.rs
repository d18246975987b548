//! Finding out on which nodes a change is in force.

use core::time::Duration;
use std::io::ErrorKind;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use broker_config::is_reloadable;
use broker_consensus::Applied;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::check::{self, Answer};
use super::{Changed, NodeFailure};
use crate::admin::reload::ConfigChange;
use crate::admin::state::Shared;
use crate::cluster::{Cluster, MemberState, MemberView};

const PATH: &str = "/node/applied";

/// How long a node may take to apply a version.
const APPLY_TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Deserialize, Serialize)]
struct ConfirmRequest {
    /// Identifies the configuration history that `version` belongs to.
    lineage: u64,
    version: u64,
    /// The keys that were given values.
    keys: Vec<String>,
}

/// Why a change is not in force on a node.
enum Failure {
    /// The node catches up when it returns.
    Absent,
    /// It has accepted the change, and then failed to apply it.
    Broken(String),
    /// It overrides a value, does not answer, or was failing before.
    Live(String),
}

/// Describes where `change` is in force, once the nodes have applied `committed`. For a dry run that is `None`, and their
/// `answers` to the check decide. Also returns the failures for which the change must be undone.
pub(super) async fn outcome(
    (shared, cluster): (&Shared, &Cluster),
    committed: Option<&Applied>,
    change: &ConfigChange,
    answers: Vec<(MemberView, Answer)>,
) -> (Changed, Vec<String>) {
    let (keys, own) = (check::keys_of(change), shared.node().name);
    let mut changed = Changed::default();
    changed.add_pending(&own, shared.pending_keys());
    let mut pending = Vec::new();
    for (member, answer) in &answers {
        if let Answer::Verdict(verdict) = answer {
            let mut waiting = verdict.needs_restart.clone();
            if committed.is_some() && !verdict.differing.is_empty() {
                waiting.clone_from(&verdict.differing);
                waiting.retain(|key| !is_reloadable(key));
            }
            changed.add_pending(&member.name, waiting);
            let (node, keys) = (member.name.to_string(), verdict.differing.clone());
            changed.differing.insert(node, keys);
        }
        pending.push(failure(cluster, (member, answer), committed, &keys));
    }
    let names = answers.iter().map(|(member, _)| member.name.to_string());
    let others = names.zip(join_all(pending).await);
    let own = (
        own,
        check::overridden(shared, &keys, true).map(Failure::Live),
    );
    let mut broken = Vec::new();
    for (node, failure) in [own].into_iter().chain(others) {
        let Some(failure) = failure else {
            continue;
        };
        changed.is_partial |= !matches!(failure, Failure::Absent);
        if let Failure::Broken(reason) = &failure {
            broken.push(format!("node {node}: {reason}"));
        }
        let reason = match failure {
            Failure::Absent => "it is down, and will catch up when it returns".to_owned(),
            Failure::Broken(reason) | Failure::Live(reason) => reason,
        };
        changed.failed_nodes.push(NodeFailure { node, reason });
    }
    (changed, broken)
}

async fn failure(
    cluster: &Cluster,
    (member, answer): (&MemberView, &Answer),
    committed: Option<&Applied>,
    keys: &[String],
) -> Option<Failure> {
    let verdict = match answer {
        Answer::Verdict(verdict) => Some(verdict),
        Answer::Unknown if member.state != MemberState::Down => None,
        Answer::Absent | Answer::Silent | Answer::Unknown => return Some(Failure::Absent),
    };
    let overridden = verdict.and_then(|it| it.overridden.clone());
    let Some(committed) = committed else {
        let refusal = verdict.and_then(|it| it.result.clone().err());
        return refusal.or(overridden).map(Failure::Live);
    };
    let request = ConfirmRequest {
        lineage: committed.lineage,
        version: committed.state.version,
        // A verdict has named the overrides, so an error is then the node's failure.
        keys: verdict.map_or_else(|| keys.to_vec(), |_| Vec::new()),
    };
    let request = serde_json::to_vec(&request).unwrap_or_default();
    let body = match timeout(APPLY_TIMEOUT, cluster.post(member.id, PATH, request)).await {
        Ok(Ok(body)) => body,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            return Some(Failure::Absent);
        }
        Ok(Err(_)) | Err(_) => return Some(silence(cluster, member)),
    };
    // After a later version, the error may be that one's.
    let latest = cluster.consensus.applied();
    let is_latest = latest.is_none_or(|it| it.state.version <= committed.state.version);
    match serde_json::from_slice(&body) {
        Ok(Ok(())) => overridden.map(Failure::Live),
        Ok(Err(why)) if is_latest && verdict.is_some_and(|it| !it.is_behind) => {
            Some(Failure::Broken(why))
        }
        Ok(Err(why)) => Some(Failure::Live(why)),
        Err(_) => Some(silence(cluster, member)),
    }
}

/// The failure of a node that does not answer.
fn silence(cluster: &Cluster, member: &MemberView) -> Failure {
    if check::is_up(cluster, member) {
        Failure::Live("it did not answer in time".to_owned())
    } else {
        Failure::Absent
    }
}

/// The route on which this node answers a [`ConfirmRequest`].
pub(super) fn route(shared: Arc<Shared>) -> Router {
    let answer =
        move |body: Bytes| async move { confirm(&shared, &body).await.unwrap_or_default() };
    Router::new().route(PATH, post(answer))
}

/// `None` if the version does not arrive.
async fn confirm(shared: &Shared, request: &[u8]) -> Option<Vec<u8>> {
    let request: ConfirmRequest = serde_json::from_slice(request).ok()?;
    let reached = shared
        .configuration
        .reached(request.lineage, request.version);
    let attempt = timeout(2 * APPLY_TIMEOUT, reached).await.ok()??;
    // A node that stops applies the version at its next start.
    let error = attempt.error.filter(|_| !shared.reload.is_closed());
    let error = error.or_else(|| check::overridden(shared, &request.keys, false));
    serde_json::to_vec(&error.map_or(Ok(()), Err)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_matches_its_sample() {
        let sample = r#"{"lineage":1,"version":2,"keys":["mqtt.max_inflight"]}"#;
        let request: ConfirmRequest = serde_json::from_str(sample).unwrap();
        assert_eq!((request.lineage, request.version), (1, 2));
        assert_eq!(serde_json::to_string(&request).unwrap(), sample);
        assert_eq!(PATH, "/node/applied");
    }
}
