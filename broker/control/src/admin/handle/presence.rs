//! Looking up the presence of clients. It is not replicated: every node is asked, and the latest answer wins.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use axum::Router;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use shard_engine::ActivityQuery;
use shard_engine::limits::ADMIN_ROWS_MAX;

use super::BrokerHandle;
use super::peers::{self, Peers};
use crate::admin::configuration::NodeFailure;
use crate::monitoring::{LastSeen, Presence};

/// The routes between nodes. Each takes an array of client IDs, and answers by client ID.
const PRESENCE_PATH: &str = "/node/presence";
const SESSIONS_PATH: &str = "/node/offline_sessions";

/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

type ByClient<T = Presence> = BTreeMap<Box<str>, T>;

/// What all nodes know about some clients.
#[derive(Debug)]
pub struct Sightings {
    /// The clients that a node has seen.
    pub presence: ByClient,
    /// The sessions of the others. A session is replicated, so it outlives the node that saw its client.
    pub sessions: ByClient<OfflineSession>,
    /// The nodes that did not answer.
    pub failed: Vec<NodeFailure>,
}

/// A session without a connection.
#[derive(Debug, Deserialize, Serialize)]
pub struct OfflineSession {
    /// The node that has it.
    pub node: String,
    /// When its last connection ended, in Unix milliseconds.
    pub disconnected_at: u64,
}

impl BrokerHandle {
    /// What all nodes know about up to 5,000 clients.
    ///
    /// # Errors
    ///
    /// As for [`Self::local_presence`].
    pub async fn presence(&self, clients: &[Box<str>]) -> io::Result<Sightings> {
        let mut peers = Peers::of(self);
        let (own, answers) = tokio::join!(
            self.local_presence(clients),
            peers.ask::<ByClient>(PRESENCE_PATH, clients, ANSWER_TIMEOUT)
        );
        let mut presence = own?;
        for (client, other) in answers.into_iter().flatten() {
            let known = presence.entry(client).and_modify(|it| it.merge(&other));
            known.or_insert(other);
        }
        let mut unseen = clients.to_vec();
        unseen.retain(|client| !presence.contains_key(client));
        let mut sessions = self.offline_sessions(&unseen).await?;
        if !unseen.is_empty() {
            let answers = peers.ask::<ByClient<_>>(SESSIONS_PATH, &unseen, ANSWER_TIMEOUT);
            sessions.extend(answers.await.into_iter().flatten());
        }
        Ok(Sightings {
            presence,
            sessions,
            failed: peers.failed,
        })
    }

    /// What this node knows about `clients`: its stored records, brought up to date by the shards.
    ///
    /// # Errors
    ///
    /// If the records are unreadable, or a shard does not answer.
    pub async fn local_presence(&self, clients: &[Box<str>]) -> io::Result<ByClient> {
        let (shared, wanted) = (Arc::clone(&self.0), clients.to_vec());
        let mut records =
            tokio::task::spawn_blocking(move || shared.presence.read(&wanted)).await??;
        let mut samples = Vec::new();
        for chunk in clients.chunks(ADMIN_ROWS_MAX) {
            let query = ActivityQuery::Of(Arc::new(chunk.iter().cloned().collect()));
            let pages = self
                .shards()
                .map(|shard| self.0.activity(shard, query.clone()));
            for page in join_all(pages).await {
                let page =
                    page.ok_or_else(|| io::Error::other("a shard did not answer in time"))?;
                samples.extend(page.rows);
            }
        }
        samples.sort_by_key(|(_, sample)| (sample.reason.is_none(), sample.seen_at));
        let mut connected = BTreeSet::new();
        for (client, sample) in samples {
            connected.extend(sample.reason.is_none().then(|| client.clone()));
            let last = LastSeen::after(records.remove(&client), &sample);
            records.insert(client, last);
        }
        let node = self.node().name;
        let all = records.into_iter().map(|(client, last)| {
            let (node, is_connected) = (node.clone(), connected.contains(&client));
            (
                client,
                Presence {
                    node,
                    is_connected,
                    last,
                },
            )
        });
        Ok(all.collect())
    }

    async fn offline_sessions(&self, clients: &[Box<str>]) -> io::Result<ByClient<OfflineSession>> {
        let (views, node) = (self.sessions_of(clients).await?, self.node().name);
        let offline = views.into_iter().filter_map(|view| {
            let session = OfflineSession {
                node: node.clone(),
                disconnected_at: view.connection.err()?.0,
            };
            Some((view.client.as_str().into(), session))
        });
        Ok(offline.collect())
    }

    /// The routes on which this node answers the others.
    pub(crate) fn presence_routes(self) -> Router {
        let broker = self.clone();
        let presence = |ids: Vec<Box<str>>| async move { broker.local_presence(&ids).await };
        let sessions = |ids: Vec<Box<str>>| async move { self.offline_sessions(&ids).await };
        peers::route(PRESENCE_PATH, presence).merge(peers::route(SESSIONS_PATH, sessions))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offline_session_matches_its_sample() {
        let sample = r#"{"node":"a","disconnected_at":30}"#;
        let session: OfflineSession = serde_json::from_str(sample).unwrap();
        assert_eq!(serde_json::to_string(&session).unwrap(), sample);
    }
}
