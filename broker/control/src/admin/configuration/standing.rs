//! What a new node learns from the others before it opens: whether a cluster exists, and what protects it.

use core::time::Duration;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use axum::Router;
use axum::routing::post;
use broker_config::Protection;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use store_rocks::ImportSource;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::admin::state::Shared;
use crate::cluster::{Cluster, MemberState, MemberView};

const PATH: &str = "/node/standing";

/// How long a node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// What a node says of itself.
#[derive(Deserialize, Serialize)]
pub(super) struct Standing {
    /// Whether it admits clients.
    pub(super) is_open: bool,
    /// Whether it has users or sessions that a new cluster would lack.
    pub(super) has_data: bool,
    /// The subjects of its [`Protection`].
    pub(super) protection: BTreeSet<String>,
}

impl Standing {
    pub(super) async fn of(shared: &Shared) -> Self {
        let gate = &shared.access.dynamic.gate;
        let data_dir = shared.configuration.data_dir.clone();
        // Sessions from before the node was a member wait as import sources.
        let is_empty =
            move || data_dir.is_none_or(|it| ImportSource::list(&it).is_ok_and(|it| it.is_empty()));
        let has_sessions = !spawn_blocking(is_empty).await.unwrap_or_default();
        let has_map = shared.cluster.get().is_some_and(Cluster::has_map);
        Self {
            is_open: !gate.is_closed(),
            has_data: gate.has_users() || has_sessions || has_map,
            protection: Protection::of_clients(&shared.typed.latest()).0,
        }
    }

    /// The other nodes that are up, with their answers. One of the previous release has none.
    pub(super) async fn of_peers(cluster: &Cluster) -> Vec<(MemberView, io::Result<Option<Self>>)> {
        let ask = async |member: MemberView| {
            let body = timeout(ANSWER_TIMEOUT, cluster.post(member.id, PATH, Vec::new())).await;
            let body = body.map_err(io::Error::from).flatten();
            (member, body.map(|it| serde_json::from_slice(&it).ok()))
        };
        let mut pending = Vec::new();
        for member in cluster.view().members {
            if member.state == MemberState::Up {
                pending.push(ask(member));
            }
        }
        join_all(pending).await
    }
}

/// The route on which this node answers [`Standing::of_peers`].
pub(super) fn route(shared: Arc<Shared>) -> Router {
    let answer =
        move || async move { serde_json::to_vec(&Standing::of(&shared).await).unwrap_or_default() };
    Router::new().route(PATH, post(answer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_matches_its_sample() {
        let sample = r#"{"is_open":false,"has_data":true,"protection":["isolation"]}"#;
        let standing: Standing = serde_json::from_str(sample).unwrap();
        assert_eq!(serde_json::to_string(&standing).unwrap(), sample);
    }
}
