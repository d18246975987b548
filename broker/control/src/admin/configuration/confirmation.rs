//! Confirming that every node has applied a change.

use core::time::Duration;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use broker_config::{Changes, Origin, Scope, is_at_or_below};
use broker_consensus::Applied;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{Attempt, NodeFailure};
use crate::admin::reload::ConfigChange;
use crate::admin::state::Shared;
use crate::cluster::{APPLIED, Cluster, MemberState, MemberView};
use crate::sync::read_locked;

/// How long a node may take to apply a version.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize, Serialize)]
struct ConfirmRequest {
    /// Identifies the configuration history that `version` belongs to.
    lineage: u64,
    version: u64,
    /// The keys that were given values.
    keys: Vec<String>,
}

/// The nodes on which `applied` is not in force, or which override a value of `change`.
pub(super) async fn failed_nodes(
    shared: &Shared,
    cluster: &Cluster,
    applied: &Applied,
    change: &ConfigChange,
) -> Vec<NodeFailure> {
    let keys = change.values.iter().filter(|(_, value)| value.is_some());
    let keys = keys.filter_map(|(key, _)| Changes::key(key));
    let request = ConfirmRequest {
        lineage: applied.lineage,
        version: applied.state.version,
        keys: keys
            .filter(|key| !broker_config::is_node_key(key))
            .collect(),
    };
    let (view, text) = (
        cluster.view(),
        serde_json::to_vec(&request).unwrap_or_default(),
    );
    let ask = async |member: &MemberView| {
        if member.state == MemberState::Down {
            return Err("it is down, and will catch up when it returns".to_owned());
        }
        let answer = timeout(
            APPLY_TIMEOUT * 6 / 5,
            cluster.confirm_applied(member.id, text.clone()),
        )
        .await;
        let answer = answer.map_err(|_| "it did not answer in time".to_owned())?;
        serde_json::from_slice(&answer.map_err(|error| error.to_string())?)
            .map_err(|error| error.to_string())?
    };
    let members: Vec<_> = view
        .members
        .iter()
        .filter(|member| member.is_expected())
        .collect();
    let mut pending = Vec::new();
    for member in &members {
        pending.push(ask(member));
    }
    let answers: Vec<Result<(), String>> = join_all(pending).await;
    let own = (&view.name, check_overrides(shared, &request.keys, true));
    let answers = [own]
        .into_iter()
        .chain(members.iter().map(|member| &member.name).zip(answers));
    answers
        .filter_map(|(node, answer)| {
            let (node, reason) = (node.to_string(), answer.err()?);
            Some(NodeFailure { node, reason })
        })
        .collect()
}

/// The route of [`confirm`], with the API as fallback.
pub(crate) fn routes(shared: Arc<Shared>, api: Router) -> Router {
    let confirm = post(move |body: Bytes| async move { confirm(&shared, &body).await });
    Router::new().route(APPLIED, confirm).fallback_service(api)
}

/// Answers another node's [`ConfirmRequest`].
async fn confirm(shared: &Shared, request: &[u8]) -> Vec<u8> {
    let answer = async {
        let ConfirmRequest {
            lineage,
            version,
            keys,
        } = serde_json::from_slice(request).map_err(|error| error.to_string())?;
        let is_reached = |attempt: &Option<Attempt>| {
            attempt.as_ref().is_some_and(|it| {
                it.applied.lineage == lineage && it.applied.state.version >= version
            })
        };
        let mut attempts = shared.configuration.attempt.subscribe();
        let reached = async { attempts.wait_for(is_reached).await.ok()?.clone() };
        let attempt = timeout(APPLY_TIMEOUT, reached).await.ok().flatten();
        match attempt.ok_or("it has not received the change yet")?.error {
            Some(error) => Err(error),
            None => check_overrides(shared, &keys, false),
        }
    };
    serde_json::to_vec(&answer.await).unwrap_or_default()
}

/// Fails if this node overrides one of `keys`. On the node that received the change, only overrides set by `node=` remain.
fn check_overrides(shared: &Shared, keys: &[String], is_origin: bool) -> Result<(), String> {
    let config = shared.config();
    for value in config
        .iter()
        .filter(|value| keys.iter().any(|key| is_at_or_below(&value.path, key)))
    {
        if let Origin::Variable { name } = &value.origin {
            return Err(format!(
                "the environment variable {name} sets `{}`",
                value.path
            ));
        }
    }
    let own_keys = read_locked(&shared.configuration.own_keys);
    let mut own = own_keys.iter().filter(|(_, scope)| match scope {
        Scope::Cluster(_) => false,
        Scope::Inherited => !is_origin,
        Scope::Node => true,
    });
    let overlap = own.find(|(own, _)| {
        keys.iter()
            .any(|key| is_at_or_below(own, key) || is_at_or_below(key, own))
    });
    overlap.map_or(Ok(()), |(key, _)| {
        Err(format!("it keeps a value of its own for `{key}`"))
    })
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
        assert_eq!(APPLIED, "/node/applied");
    }
}
