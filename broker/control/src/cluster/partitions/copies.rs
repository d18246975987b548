//! Finds out whether other nodes have intact copies of everything in this node's damaged store.
//!
//! A node vouches for its copies by reading its whole store. That counts only while the cluster's current map has the same
//! process in the ISR, so a node that has lost its data and has yet to declare that vouches for nothing.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::routing::post;
use broker_consensus::{Applied, MapId};
use cluster_link::NodeId;
use hyper::{Request, StatusCode};
use shard_replication::{Incarnation, Member, Partition, PartitionMap, Registration, Version};
use shard_runtime::StoreHandle;
use store_rocks::VerifyCursor;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::follower::{MapFollower, load_id, store_id, was_member};
use crate::cluster::Cluster;

/// The route on which a node reads its store, and replies with its [`Start`] if that is intact.
const ROUTE: &str = "/node/verify";

/// Bytes of a reply. Full: it is ignored.
const REPLY_BYTES_MAX: usize = 1024;

/// How long a node waits for a majority, or for an in-sync replica that is down, before it keeps its store.
const WAIT_TIME: Duration = Duration::from_secs(30);

/// The pause between two looks at the map.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// See [`Registration::start`].
type Start = (Incarnation, Version);

/// `None` from a node that is damaged, or too old to check.
type Reply = Option<Start>;

type Replies = BTreeMap<NodeId, Reply>;

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Ask(NodeId),
    Wait,
    Keep,
    Discard,
}

pub(super) fn add_route(follower: Arc<MapFollower>, store: StoreHandle, routes: Router) -> Router {
    let handle = move || async move {
        let start = follower.state().1.start();
        let reply = serde_json::to_vec(&start).ok();
        let is_intact = !store.is_volatile() && verify(store).await.is_ok();
        reply.filter(|_| is_intact).ok_or(StatusCode::CONFLICT)
    };
    routes.route(ROUTE, post(handle))
}

/// Reads the store in parts, so that it can be closed in between.
async fn verify(store: StoreHandle) -> io::Result<()> {
    let mut cursor = Some(VerifyCursor::default());
    while let Some(from) = cursor {
        let store = store.clone();
        cursor = spawn_blocking(move || store.verify(&from)).await??;
    }
    Ok(())
}

impl Cluster {
    /// Whether other nodes have read their copies of all partitions in this node's store, and found them intact. `id_file`
    /// names the map of those partitions.
    pub(crate) async fn has_intact_copies(&self, id_file: &Path) -> io::Result<bool> {
        let own = Member {
            node: self.nodes.own.node,
            incarnation: Incarnation(self.nodes.own.run),
        };
        let file = id_file.to_owned();
        let mut id = spawn_blocking(move || load_id(&file)).await??;
        let (mut replies, mut deadline) = (Replies::new(), Instant::now() + WAIT_TIME);
        while Instant::now() < deadline {
            let known = self.consensus.applied();
            if id == MapId::UNKNOWN
                && let Some(known) = known.and_then(|it| it.state.partitions.clone())
                && was_member(&known.map, own)
            {
                id = known.id;
                store_id(id_file, id).await?;
            }
            let step = match Box::pin(self.consensus.current_map()).await {
                Some(current) if current.continues(id) => {
                    next_step(&current.map, own.node, &replies)
                }
                Some(current) if id != MapId::UNKNOWN || !was_member(&current.map, own) => {
                    Step::Keep
                }
                _ => Step::Wait,
            };
            match step {
                Step::Ask(node) => {
                    let asked_at = Instant::now();
                    replies.extend(self.ask(node).await.map(|reply| (node, reply)));
                    deadline += asked_at.elapsed();
                }
                Step::Wait => {}
                Step::Keep | Step::Discard => return Ok(step == Step::Discard),
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(false)
    }

    /// Waits for a node's reply for as long as the node is live.
    async fn ask(&self, node: NodeId) -> Option<Reply> {
        let reply = async {
            let request = Request::post(ROUTE).body(Body::empty()).ok()?;
            let response = self.rpc.send(node, request).await.ok()?;
            if response.status() != StatusCode::OK {
                return Some(None);
            }
            let body = to_bytes(response.into_body(), REPLY_BYTES_MAX).await.ok()?;
            Some(serde_json::from_slice(&body).ok())
        };
        let has_failed = |applied: &Applied| {
            let current = applied.state.partitions.as_ref();
            current.is_some_and(|it| it.map.failed_nodes().any(|id| id == node))
        };
        tokio::select! {
            reply = reply => reply,
            _ = self.consensus.wait_for(has_failed) => None,
        }
    }
}

fn next_step(map: &PartitionMap, own: NodeId, replies: &Replies) -> Step {
    let start = |id: &NodeId| map.live_node(*id).map(Registration::start);
    let is_intact = |id: &NodeId| start(id).is_some() && replies.get(id) == Some(&start(id));
    // The map does not say what a node has held before it was removed, so it may have what any partition has lost.
    let is_removed = map.registration(own).is_none();
    if is_removed && map.partitions().any(|(_, it)| it.history.0 > 0) {
        return Step::Keep;
    }
    let is_held = |it: &Partition| is_removed || it.replicas.contains(&own);
    let mut candidates = BTreeSet::new();
    for (_, partition) in map.partitions().filter(|(_, it)| is_held(it)) {
        let mut others = partition.isr.clone();
        others.retain(|id| *id != own && replies.get(id) != Some(&None));
        if others.is_empty() {
            return Step::Keep;
        }
        if !others.iter().any(is_intact) {
            candidates.append(&mut others);
        }
    }
    let is_due = |id: &&NodeId| replies.get(*id).copied().flatten() < start(id);
    match candidates.iter().find(is_due) {
        Some(node) => Step::Ask(*node),
        None if candidates.is_empty() => Step::Discard,
        None => Step::Wait,
    }
}

/// Whether each of the node's partitions has another live in-sync replica.
pub(super) fn has_other_copies(map: &PartitionMap, own: NodeId) -> bool {
    let is_other = |id: &NodeId| *id != own && map.live_node(*id).is_some();
    map.partitions()
        .all(|(_, it)| !it.replicas.contains(&own) || it.isr.iter().any(is_other))
}

#[cfg(test)]
mod tests {
    use shard_replication::Command;

    use super::*;

    const OWN: NodeId = NodeId([1; 16]);
    const PEER: NodeId = NodeId([2; 16]);

    fn node(node: NodeId, run: u64, lost_data: bool) -> Registration {
        let incarnation = Incarnation(run);
        Registration {
            member: Member { node, incarnation },
            rack: String::new(),
            weight: 1,
            lost_data,
            min_version: Version(0),
            shards: None,
        }
    }

    fn pair(replicas: usize) -> PartitionMap {
        PartitionMap::new(2, replicas, [node(OWN, 1, false), node(PEER, 1, false)]).unwrap()
    }

    /// The step after the peer has found its store intact in that run.
    fn after_reply(map: &PartitionMap, run: u64) -> Step {
        let start = node(PEER, run, false).start();
        next_step(map, OWN, &[(PEER, Some(start))].into())
    }

    #[test]
    fn a_store_is_discarded_only_once_an_in_sync_replica_has_read_its_copy() {
        let map = pair(2);
        assert_eq!(next_step(&map, OWN, &Replies::new()), Step::Ask(PEER));
        assert_eq!(next_step(&map, OWN, &[(PEER, None)].into()), Step::Keep);
        assert_eq!(after_reply(&map, 1), Step::Discard);
        assert_eq!(after_reply(&pair(1), 1), Step::Keep);
        assert!(has_other_copies(&map, OWN) && !has_other_copies(&pair(1), OWN));
    }

    #[test]
    fn a_reply_counts_only_for_the_process_that_is_live_in_the_map() {
        let mut map = pair(2);
        assert_eq!(after_reply(&map, 2), Step::Wait);
        let restarted = node(PEER, 2, false);
        map.apply(Command::Register(restarted.clone())).unwrap();
        assert_eq!(after_reply(&map, 1), Step::Ask(PEER));
        assert_eq!(after_reply(&map, 2), Step::Discard);
        map.apply(Command::MarkFailed(restarted.member)).unwrap();
        assert_eq!(after_reply(&map, 2), Step::Wait);
        map.apply(Command::Register(node(PEER, 3, true))).unwrap();
        assert_eq!(after_reply(&map, 3), Step::Keep);
    }

    #[test]
    fn a_removed_node_needs_a_copy_of_every_partition() {
        let mut map = pair(2);
        map.apply(Command::Remove(OWN)).unwrap();
        assert_eq!(next_step(&map, OWN, &Replies::new()), Step::Ask(PEER));
        assert_eq!(after_reply(&map, 1), Step::Discard);
    }

    #[test]
    fn an_empty_copy_does_not_replace_that_of_an_abandoned_node() {
        let mut map = pair(1);
        map.apply(Command::Abandon(OWN)).unwrap();
        assert_eq!(after_reply(&map, 1), Step::Keep);
    }

    #[test]
    fn a_request_and_its_reply_match_their_sample() {
        let reply = serde_json::to_string(&node(PEER, 7, false).start()).unwrap();
        assert_eq!((ROUTE, reply.as_str()), ("/node/verify", "[7,0]"));
    }
}
