//! Connects the shards with the partition map: heartbeats and proposals go to the controller, and new versions come back.

use core::time::Duration;
use std::path::PathBuf;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, OnceLock};
use std::{fs, io};

use broker_consensus::{Applied, CommittedMap, Consensus, MapId, Report};
use shard_replication::{Command, Heartbeat, Incarnation, Member, Registration};
use shard_runtime::StoreHandle;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, info};

use super::nodes::Nodes;
use super::{ClusterError, ClusterStart};
use crate::files::write_private;

/// The pause between two reports to the controller.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// The pause after a map could not be adopted.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// This node's part in session replication.
pub(super) struct Partitions {
    follower: Arc<MapFollower>,
    proposals: Receiver<Command>,
    store: StoreHandle,
    failover_timeout: Duration,
}

/// Passes the versions of one map to the shards.
struct MapFollower {
    registration: Registration,
    /// The map that the stored partitions belong to.
    id: OnceLock<MapId>,
    /// Holds `id` apart from the consensus files, which are replaced when the node joins another group.
    file: PathBuf,
}

impl Partitions {
    /// Finds out what the store holds; `None` unless sessions are replicated.
    pub(super) async fn open(
        start: &ClusterStart,
        proposals: Option<Receiver<Command>>,
        store: Option<StoreHandle>,
    ) -> Result<Option<Self>, ClusterError> {
        let (Some(mode), Some(proposals), Some(store)) = (start.replication, proposals, store)
        else {
            return Ok(None);
        };
        let (handle, file) = (store.clone(), start.map_id.clone());
        let read = spawn_blocking(move || -> io::Result<OnceLock<MapId>> {
            if !handle.has_partitions() {
                return Ok(OnceLock::new());
            }
            Ok(serde_json::from_slice::<MapId>(&fs::read(file)?)?.into())
        });
        let id = read.await.map_err(io::Error::other).flatten();
        let id = id.map_err(ClusterError::MapId)?;
        let registration = Registration {
            member: Member {
                node: start.node,
                incarnation: Incarnation(start.run),
            },
            rack: String::new(),
            weight: if start.is_core { start.weight } else { 0 },
            // The store may have been deleted while the node kept its ID.
            lost_data: id.get().is_none(),
        };
        let file = start.map_id.clone();
        Ok(Some(Self {
            follower: Arc::new(MapFollower {
                registration,
                id,
                file,
            }),
            proposals,
            store,
            failover_timeout: mode.failover_timeout,
        }))
    }

    /// Spawns the tasks, which end with the runtime.
    pub(super) fn start(self, nodes: &Arc<Nodes>, consensus: &Consensus) {
        tokio::spawn(Arc::clone(&self.follower).run(Arc::clone(nodes), consensus.clone()));
        tokio::spawn(self.report(Arc::clone(nodes), consensus.clone()));
    }

    async fn report(self, nodes: Arc<Nodes>, consensus: Consensus) {
        while !nodes.has_left() {
            let removals = nodes.forgotten_in_map().into_iter().map(Command::Remove);
            let proposals = self.proposals.try_iter().chain(removals).collect();
            consensus.report(Report {
                follows: self.follower.id.get().copied(),
                heartbeat: Heartbeat {
                    registration: self.follower.registration.clone(),
                    store_failed: self.store.refuses_writes(),
                    unreachable: nodes.unreachable_for(self.failover_timeout),
                },
                proposals,
            });
            sleep(HEARTBEAT_INTERVAL).await;
        }
    }
}

impl MapFollower {
    async fn run(self: Arc<Self>, nodes: Arc<Nodes>, consensus: Consensus) {
        let mut version = None;
        loop {
            let is_new = |it: &CommittedMap| match self.id.get() {
                Some(id) => *id != it.id || Some(it.map.version()) > version,
                // An empty store stays empty until the map knows of it, so that a restart declares the loss again.
                None => it.map.is_live(self.registration.member),
            };
            let has_new = |applied: &Applied| applied.state.partitions.as_ref().is_some_and(is_new);
            let applied = consensus.wait_for(has_new).await;
            let Some(CommittedMap { id, map }) = applied.state.partitions.clone() else {
                continue;
            };
            if let Err(error) = self.adopt(id).await {
                error!(code = "partition_map_refused", %error, "This node can't follow the cluster's partition map");
                sleep(RETRY_DELAY).await;
                continue;
            }
            version = Some(map.version());
            let behind = map
                .partitions()
                .filter(|(_, it)| it.isr != it.replicas)
                .count();
            info!(
                code = "partition_map_changed",
                version = map.version().0,
                live_nodes = map.live_nodes().count(),
                under_replicated = behind,
                "The partition map has changed"
            );
            nodes.set_map(map);
        }
    }

    /// Binds the store to a map, before any shard writes under it.
    async fn adopt(&self, id: MapId) -> io::Result<()> {
        if self.id.get().is_none() {
            let (file, content) = (self.file.clone(), serde_json::to_vec(&id)?);
            spawn_blocking(move || write_private(&file, &content)).await??;
        }
        if *self.id.get_or_init(|| id) == id {
            Ok(())
        } else {
            Err(io::Error::other(
                "its stored partitions belong to another map",
            ))
        }
    }
}
