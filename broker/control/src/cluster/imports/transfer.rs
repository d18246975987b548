//! Takes chunks to the leaders of their partitions, and repeats each until it is committed.
//!
//! A request is one line of JSON with the map's ID and the partition, and then the chunk.

use core::time::Duration;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::DefaultBodyLimit;
use axum::routing::post;
use broker_consensus::MapId;
use cluster_link::NodeId;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use hyper::{Request, StatusCode};
use shard_engine::{AdminQuery, AdminReply};
use shard_replication::{Epoch, Incarnation, Member, PartitionId, PartitionMap};
use store_model::{ImportPhase, ImportRecord};
use store_rocks::ImportSource;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::streams::SharedHistory;
use super::{State, chunks};
use crate::cluster::rpc::Rpc;
use crate::shards::DispatcherHandle;

const ROUTE: &str = "/node/import";

/// Chunks that await their commit. Full: the next one waits.
const IN_FLIGHT_MAX: usize = 16;

/// Bytes of a request. Full: it is refused.
const REQUEST_BYTES_MAX: usize = 1 << 31;

/// How long a chunk may take before it is sent again.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15);

/// The pause after a leader has refused a chunk.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The outcome of [`Transfer::send_source`].
pub(super) struct Sent {
    /// Whether a damaged copy was needed for any partition.
    pub(super) is_salvage: bool,
    /// Whether the partitions that were skipped may yet need the source.
    pub(super) is_provisional: bool,
}

#[derive(Clone)]
pub(super) struct Transfer {
    pub(super) state: watch::Receiver<State>,
    pub(super) rpc: Arc<Rpc>,
    pub(super) dispatcher: DispatcherHandle,
}

impl Transfer {
    pub(super) fn add_route(self, routes: Router) -> Router {
        let handle = move |request: Bytes| async move {
            match self.commit(&request).await {
                Some(()) => StatusCode::NO_CONTENT,
                None => StatusCode::SERVICE_UNAVAILABLE,
            }
        };
        routes.route(
            ROUTE,
            post(handle).layer(DefaultBodyLimit::max(REQUEST_BYTES_MAX)),
        )
    }

    /// Imports the sessions or the messages in `folder`, and returns once they are committed under
    /// `map`.
    pub(super) async fn send_source(
        &self,
        folder: PathBuf,
        phase: ImportPhase,
        map: MapId,
    ) -> io::Result<Sent> {
        let source = spawn_blocking(move || ImportSource::open(&folder)).await??;
        let origin = source
            .map()
            .and_then(|it| serde_json::from_slice::<MapId>(it).ok());
        let current = self.state.borrow().map.clone();
        let (skipped, is_provisional) =
            if origin.zip(current).is_some_and(|(id, it)| it.continues(id)) {
                self.intact(&source, map, phase).await?
            } else {
                (BTreeSet::new(), false)
            };
        let partitions = self.map(map)?.partition_count();
        let is_needed = skipped.len() < partitions.into();
        let is_salvage = is_needed && source.is_incomplete();
        let (sender, mut rounds) = mpsc::channel(1);
        let mut history = SharedHistory::new(self.clone(), map);
        let is_skipped = move |from: Option<u16>, record: &ImportRecord| {
            from.is_some_and(|it| skipped.contains(&it) || history.contains(record))
        };
        let reader =
            spawn_blocking(move || chunks::read(&source, phase, partitions, is_skipped, &sender));
        let mut sent = Ok(());
        while sent.is_ok()
            && let Some(round) = rounds.recv().await
        {
            let all = stream::iter(round).map(Ok);
            sent = all
                .try_for_each_concurrent(IN_FLIGHT_MAX, |(id, chunk)| self.send(map, id, chunk))
                .await;
        }
        drop(rounds);
        let damaged = sent.and(reader.await?)?;
        if is_needed && damaged > 0 {
            warn!(
                code = "import_damaged",
                damaged, "An import has skipped damaged records"
            );
        }
        Ok(Sent {
            is_salvage,
            is_provisional,
        })
    }

    /// The latest version of a map. Fails once this node no longer uses that map.
    pub(super) fn map(&self, id: MapId) -> io::Result<Arc<PartitionMap>> {
        let state = self.state.borrow();
        let current = state.map.as_ref().filter(|it| it.id == id);
        current
            .map(|it| Arc::clone(&it.map))
            .ok_or_else(|| io::Error::other("the partition map was replaced"))
    }

    /// The partitions that have lost nothing since a copy of the current map was made. Another replica may yet report a
    /// loss, so this waits until this node has caught up. Sessions for which the partitions are closed do not wait,
    /// and it then returns true.
    async fn intact(
        &self,
        source: &ImportSource,
        id: MapId,
        phase: ImportPhase,
    ) -> io::Result<(BTreeSet<u16>, bool)> {
        let node = self.rpc.nodes.own.node;
        let member = Member {
            node,
            incarnation: Incarnation(self.rpc.nodes.own.run),
        };
        loop {
            let map = self.map(id)?;
            let last_epoch = |it: PartitionId| Epoch(source.last_entry(it.0).0);
            let is_final = map.has_caught_up(member, last_epoch);
            if is_final || phase == ImportPhase::Sessions && map.importing().any(|it| it == node) {
                return Ok((map.intact_partitions(last_epoch), !is_final));
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn send(&self, map: MapId, partition: PartitionId, chunk: Vec<u8>) -> io::Result<()> {
        let request = encode_request(map, partition, chunk)?;
        loop {
            let leader = self.map(map)?.partition(partition).and_then(|it| it.leader);
            if let Some(leader) = leader
                && let Ok(Some(())) = timeout(
                    COMMIT_TIMEOUT,
                    self.call(leader.member.node, request.clone()),
                )
                .await
            {
                return Ok(());
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn call(&self, node: NodeId, request: Bytes) -> Option<()> {
        if node == self.rpc.nodes.own.node {
            return self.commit(&request).await;
        }
        let request = Request::post(ROUTE).body(Body::from(request)).ok()?;
        let response = self.rpc.send(node, request).await.ok()?;
        (response.status() == StatusCode::NO_CONTENT).then_some(())
    }

    /// Passes a request to this node's shard; `None` unless it is committed.
    async fn commit(&self, request: &[u8]) -> Option<()> {
        let (map, partition, chunk) = decode_request(request)?;
        self.map(map).ok()?;
        let shard = partition.shard(self.rpc.nodes.shards().count());
        let query = AdminQuery::Import(partition.0, chunk.into());
        let reply = self.dispatcher.query_shard(shard, query).await?;
        matches!(reply, AdminReply::Done(true)).then_some(())
    }
}

fn encode_request(map: MapId, partition: PartitionId, chunk: Vec<u8>) -> io::Result<Bytes> {
    Ok([serde_json::to_vec(&(map, partition))?, chunk]
        .join(&b'\n')
        .into())
}

fn decode_request(request: &[u8]) -> Option<(MapId, PartitionId, &[u8])> {
    let end = request.iter().position(|byte| *byte == b'\n')?;
    let (map, partition) = serde_json::from_slice(&request[..end]).ok()?;
    Some((map, partition, &request[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_matches_its_sample() {
        let sample = "[{\"created_ms\":1,\"random\":2},3]\nsome\nitems";
        let (map, partition, chunk) = decode_request(sample.as_bytes()).unwrap();
        assert_eq!((partition, chunk), (PartitionId(3), &b"some\nitems"[..]));
        assert_eq!(
            encode_request(map, partition, chunk.into()).unwrap(),
            sample
        );
        assert_eq!(ROUTE, "/node/import");
    }
}
