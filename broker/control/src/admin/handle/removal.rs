//! The steps of removing devices that every node must take: it bans them, and deletes their sessions, delayed messages and last-seen records.
//!
//! All nodes finish a step before the next begins, and each step can be repeated.

mod delayed;

use core::ops::AddAssign;
use core::time::Duration;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use axum::Router;
use broker_access::BannedBy;
use serde::{Deserialize, Serialize};
use shard_engine::limits::ADMIN_ROWS_MAX;
use shard_engine::{AdminQuery, AdminReply, ClientFilter, ListCursor, PageRequest};
use wire_message::ClientId;

use super::BrokerHandle;
use super::peers::{self, Peers};
use super::sessions::shard_timeout;
use crate::access::Ban;
use crate::admin::configuration::NodeFailure;
use crate::clock::wall_time;

/// The route between nodes. It takes a [`Step`] with its [`Sessions`], and returns [`SessionCounts`].
const PATH: &str = "/node/removal";

/// How long another node may take for a step.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

/// The sessions to remove.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Sessions {
    /// Those of these client IDs.
    Ids(Vec<Box<str>>),
    /// All of an isolated tenant.
    Tenant(Box<str>),
}

/// What some sessions hold.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct SessionCounts {
    /// The sessions, connected or not.
    pub sessions: usize,
    /// Those with a connection.
    pub connected: usize,
    /// Their queued and in-flight messages.
    pub messages: u64,
    /// The delayed messages from their clients, or to their topics.
    #[serde(default)]
    pub delayed: usize,
    /// The client IDs that have neither a session nor a last-seen record.
    #[serde(default)]
    pub unknown: BTreeSet<Box<str>>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    Count,
    DiscardWills,
    /// Bans the sessions' client IDs, and the user names `users`.
    Ban {
        author: Box<str>,
        users: Vec<Box<str>>,
    },
    End,
}

/// One removal, on all nodes. Its methods fail if this node does, and skip the other nodes that have failed.
pub struct Removal {
    broker: BrokerHandle,
    peers: Peers,
    /// Whether a session may have been missed, because its partition had no leader or changed it.
    was_unsettled: bool,
}

impl AddAssign for SessionCounts {
    fn add_assign(&mut self, other: Self) {
        self.sessions += other.sessions;
        self.connected += other.connected;
        self.messages += other.messages;
        self.delayed += other.delayed;
        self.unknown.retain(|id| other.unknown.contains(id));
    }
}

impl Removal {
    /// Begins a removal on the current members of the cluster.
    #[must_use]
    pub fn new(broker: &BrokerHandle) -> Self {
        Self {
            broker: broker.clone(),
            peers: Peers::of(broker),
            was_unsettled: false,
        }
    }

    /// Counts the sessions, and changes nothing.
    ///
    /// # Errors
    ///
    /// If a shard does not answer.
    pub async fn count(&mut self, sessions: &Sessions) -> io::Result<SessionCounts> {
        self.run(&Step::Count, sessions).await
    }

    /// Bans the client IDs and the user names `users`, which disconnects the clients without publishing their wills.
    ///
    /// Each node adds the bans itself: until replication brought them, a client could start a new session there.
    ///
    /// # Errors
    ///
    /// If a shard does not answer, or the bans can't be added.
    pub async fn ban(
        &mut self,
        sessions: &Sessions,
        users: &[Box<str>],
        author: &str,
    ) -> io::Result<()> {
        // Clients that stay connected must keep their wills.
        let (store, added) = (self.broker.bans(), bans(sessions, users, author)?);
        let room = tokio::task::spawn_blocking(move || store.check_room(&added, wall_time()));
        room.await?.map_err(io::Error::other)?;
        self.discard_wills(sessions).await?;
        let (author, users) = (author.into(), users.to_vec());
        self.run(&Step::Ban { author, users }, sessions)
            .await
            .map(drop)
    }

    /// Discards the wills, so that no disconnect publishes them.
    ///
    /// # Errors
    ///
    /// If a shard does not answer.
    pub async fn discard_wills(&mut self, sessions: &Sessions) -> io::Result<()> {
        self.run(&Step::DiscardWills, sessions).await.map(drop)
    }

    /// Durably deletes the sessions with their queues and wills, the delayed messages and the last-seen records.
    ///
    /// # Errors
    ///
    /// If a shard does not answer, or the records can't be written.
    pub async fn end(&mut self, sessions: &Sessions) -> io::Result<()> {
        let before = self.settled_map();
        self.run(&Step::End, sessions).await?;
        self.was_unsettled |= before.is_none() || self.settled_map() != before;
        Ok(())
    }

    /// Waits until what this node's shards have deleted is durable.
    ///
    /// # Errors
    ///
    /// If a shard does not answer.
    pub async fn flush(&self) -> io::Result<()> {
        let no_clients = AdminQuery::Remove(Arc::default());
        self.broker.query_shards(no_clients).await.map(drop)
    }

    /// Whether every step so far has reached every session.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.peers.failed.is_empty() && !self.was_unsettled
    }

    /// The other nodes that have failed.
    #[must_use]
    pub fn failed_nodes(&self) -> Vec<NodeFailure> {
        self.peers.failed.clone()
    }

    async fn run(&mut self, step: &Step, sessions: &Sessions) -> io::Result<SessionCounts> {
        let mut counts = self.broker.take_step(step, sessions).await?;
        for other in self.peers.ask(PATH, &(step, sessions), STEP_TIMEOUT).await {
            counts += other;
        }
        Ok(counts)
    }

    /// The version of the partition map if all partitions are served, and 0 without a cluster.
    fn settled_map(&self) -> Option<u64> {
        let Some(cluster) = self.broker.cluster().filter(|it| !it.has_left) else {
            return Some(0);
        };
        let map = cluster.partitions?;
        (map.unavailable == 0 && map.importing.is_empty()).then_some(map.version)
    }
}

impl BrokerHandle {
    /// The route on which this node takes the steps of another node's [`Removal`].
    pub(crate) fn removal_route(self) -> Router {
        peers::route(PATH, |(step, sessions): (Step, Sessions)| async move {
            self.take_step(&step, &sessions).await
        })
    }

    async fn take_step(&self, step: &Step, sessions: &Sessions) -> io::Result<SessionCounts> {
        let mut counts = match (sessions, step) {
            (_, Step::Ban { author, users }) => {
                let banned = self.ban(bans(sessions, users, author)?, wall_time()).await;
                banned.map_err(io::Error::other)?;
                SessionCounts::default()
            }
            (Sessions::Ids(ids), _) => self.apply_to_clients(step, ids).await?,
            (Sessions::Tenant(tenant), _) => self.apply_to_tenant(step, tenant).await?,
        };
        if matches!(step, Step::Count | Step::End) {
            counts.delayed = delayed::sweep(self, sessions, matches!(step, Step::End)).await?;
        }
        Ok(counts)
    }

    async fn apply_to_tenant(&self, step: &Step, tenant: &str) -> io::Result<SessionCounts> {
        let (prefix, mut counts) = (tenant_prefix(tenant)?, SessionCounts::default());
        for shard in self.shards() {
            let mut next = Some(ListCursor::default());
            while let Some(from) = next {
                let query = AdminQuery::Clients(PageRequest {
                    from,
                    skip: 0,
                    rows_max: ADMIN_ROWS_MAX,
                    filter: ClientFilter {
                        client_part: Some(prefix.as_str().into()),
                        ..ClientFilter::default()
                    },
                });
                let Some(AdminReply::Clients(page)) = self.query_shard(shard, query).await else {
                    return Err(shard_timeout());
                };
                // Another tenant's client can have the prefix within its own ID.
                let ids = page.rows.iter().map(|view| view.client.as_str());
                let ids: Vec<_> = ids
                    .filter(|id| id.starts_with(&prefix))
                    .map(Box::from)
                    .collect();
                counts += self.apply_to_clients(step, &ids).await?;
                next = page.next;
            }
        }
        Ok(counts)
    }

    async fn apply_to_clients(&self, step: &Step, ids: &[Box<str>]) -> io::Result<SessionCounts> {
        let mut counts = SessionCounts::default();
        match step {
            Step::Count => {
                let mut views = self.sessions_of(ids).await?;
                self.measure_queues(&mut views).await;
                counts.sessions = views.len();
                counts.connected = views.iter().filter(|it| it.connection.is_ok()).count();
                counts.messages = views.iter().map(|it| it.queued + it.inflight as u64).sum();
                let seen = self.local_presence(ids).await?;
                let unseen = ids.iter().filter(|id| !seen.contains_key(&***id));
                counts.unknown = unseen.cloned().collect();
                for view in &views {
                    counts.unknown.remove(view.client.as_str());
                }
            }
            Step::DiscardWills => _ = self.query_clients(ids, AdminQuery::DiscardWills).await?,
            // Bans do not depend on the sessions that exist.
            Step::Ban { .. } => {}
            Step::End => {
                self.query_clients(ids, AdminQuery::Remove).await?;
                let (shared, ids) = (Arc::clone(&self.0), ids.to_vec());
                let _sampling = self.0.presence.sampling.lock().await;
                tokio::task::spawn_blocking(move || shared.presence.remove(&ids)).await??;
            }
        }
        Ok(counts)
    }
}

/// The bans that keep removed clients out.
fn bans(sessions: &Sessions, users: &[Box<str>], author: &str) -> io::Result<Vec<Ban>> {
    let since = wall_time();
    let ban = |by, who: &str, reason: &str| Ban {
        by,
        who: who.into(),
        until: None,
        since,
        author: author.into(),
        reason: reason.into(),
    };
    Ok(match sessions {
        Sessions::Ids(ids) => {
            let clients = ids.iter().map(|id| (BannedBy::ClientId, id));
            let all = clients.chain(users.iter().map(|name| (BannedBy::Username, name)));
            all.map(|(by, who)| ban(by, who, Ban::DEVICE_REVOKED))
                .collect()
        }
        Sessions::Tenant(tenant) => {
            let pattern = format!("{}(?s).*", escape(&tenant_prefix(tenant)?));
            vec![ban(BannedBy::ClientIdPattern, &pattern, "tenant removed")]
        }
    })
}

/// How the session IDs of an isolated tenant begin.
fn tenant_prefix(tenant: &str) -> io::Result<String> {
    let prefix = ClientId::of_tenant(tenant, "").ok_or(io::ErrorKind::InvalidInput)?;
    Ok(prefix.to_string())
}

/// A regular expression that matches only `text`.
fn escape(text: &str) -> String {
    let mut pattern = String::new();
    for character in text.chars() {
        pattern.extend(r"\.+*?()|[]{}^$".contains(character).then_some('\\'));
        pattern.push(character);
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_answers_match_their_samples() {
        for sample in [
            r#"["count",{"ids":["a"]}]"#,
            r#"["discard_wills",{"tenant":"t"}]"#,
            r#"[{"ban":{"author":"ann","users":["a"]}},{"ids":["a"]}]"#,
            r#"["end",{"ids":[]}]"#,
        ] {
            let request: (Step, Sessions) = serde_json::from_str(sample).unwrap();
            assert_eq!(serde_json::to_string(&request).unwrap(), sample);
        }
        let previous = r#"{"sessions":3,"connected":2,"messages":1}"#;
        let answer: SessionCounts = serde_json::from_str(previous).unwrap();
        assert!(answer.sessions == 3 && answer.unknown.is_empty());
        let sample = r#"{"sessions":3,"connected":2,"messages":1,"delayed":4,"unknown":["a"]}"#;
        let answer: SessionCounts = serde_json::from_str(sample).unwrap();
        assert_eq!(serde_json::to_string(&answer).unwrap(), sample);
    }
}
