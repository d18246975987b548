//! Finding out whether a change is in force on every node.

use core::time::Duration;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use broker_config::{Changes, Origin, Scope, is_part};
use broker_consensus::Applied;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{Attempt, NodeFailure, history};
use crate::admin::reload::ConfigChange;
use crate::admin::state::Shared;
use crate::cluster::{APPLIED, Cluster, MemberState, MemberView};

/// How long a node may take to apply a version.
const APPLY_TIME: Duration = Duration::from_secs(5);

#[derive(Deserialize, Serialize)]
struct Question {
    lineage: u64,
    version: u64,
    /// The keys that were given values.
    keys: Vec<String>,
}

/// The nodes on which `applied` is not in force, or which override a value of `change`.
pub(super) async fn gather(
    shared: &Shared,
    cluster: &Cluster,
    applied: &Applied,
    change: &ConfigChange,
) -> Vec<NodeFailure> {
    let keys = change.values.iter().filter(|(_, value)| value.is_some());
    let keys = keys.filter_map(|(key, _)| Changes::key(key));
    let question = Question {
        lineage: applied.lineage,
        version: applied.state.version,
        keys: keys
            .filter(|key| !broker_config::is_node_key(key))
            .collect(),
    };
    let (view, text) = (
        cluster.view(),
        serde_json::to_vec(&question).unwrap_or_default(),
    );
    let ask = async |member: &MemberView| {
        if member.state == MemberState::Down {
            return Err("it is down, and will catch up when it returns".to_owned());
        }
        let answer = timeout(
            APPLY_TIME * 6 / 5,
            cluster.ask_applied(member.id, text.clone()),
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
    let mut asked = Vec::new();
    for member in &members {
        asked.push(ask(member));
    }
    let answers: Vec<Result<(), String>> = join_all(asked).await;
    let own = (
        &view.name,
        check_overrides(shared, &question.keys, true).await,
    );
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

/// The route of [`confirm`], and the API behind it.
pub(crate) fn routes(shared: Arc<Shared>, api: Router) -> Router {
    let confirm = post(move |body: Bytes| async move { confirm(&shared, &body).await });
    Router::new().route(APPLIED, confirm).fallback_service(api)
}

/// Answers another node's [`Question`].
async fn confirm(shared: &Shared, question: &[u8]) -> Vec<u8> {
    let answer = async {
        let Question {
            lineage,
            version,
            keys,
        } = serde_json::from_slice(question).map_err(|error| error.to_string())?;
        let is_reached = |attempt: &Option<Attempt>| {
            attempt.as_ref().is_some_and(|it| {
                it.applied.lineage == lineage && it.applied.state.version >= version
            })
        };
        let mut attempts = shared.configuration.attempt.subscribe();
        let reached = async { attempts.wait_for(is_reached).await.ok()?.clone() };
        let attempt = timeout(APPLY_TIME, reached).await.ok().flatten();
        match attempt.ok_or("it has not received the change yet")?.error {
            Some(error) => Err(error),
            None => check_overrides(shared, &keys, false).await,
        }
    };
    serde_json::to_vec(&answer.await).unwrap_or_default()
}

/// Fails if this node has a value of its own for one of `keys`. On the node that was asked, only those set by `node=` remain.
async fn check_overrides(shared: &Shared, keys: &[String], was_asked: bool) -> Result<(), String> {
    let config = shared.config();
    for value in config
        .iter()
        .filter(|value| keys.iter().any(|key| is_part(&value.path, key)))
    {
        if let Origin::Variable { name } = &value.origin {
            return Err(format!(
                "the environment variable {name} sets `{}`",
                value.path
            ));
        }
    }
    let changes = history::read_changes(shared.configuration.data_dir.clone()).await;
    let mut own = changes.0.iter().filter(|(_, change)| match change.scope {
        Scope::Cluster(_) => false,
        Scope::Inherited => !was_asked,
        Scope::Node => true,
    });
    let overlap = own.find(|(own, _)| {
        keys.iter()
            .any(|key| is_part(own, key) || is_part(key, own))
    });
    overlap.map_or(Ok(()), |(key, _)| {
        Err(format!("it keeps a value of its own for `{key}`"))
    })
}
