//! Imports the data that does not belong to the current partition map. See `design/replication.md`.

mod chunks;
mod streams;
mod transfer;

use core::time::Duration;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use broker_consensus::{CommittedMap, MapId};
use cluster_link::NodeId;
use shard_replication::Version;
use shard_runtime::StoreHandle;
use store_model::ImportPhase;
use store_rocks::ImportSource;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, info};

use self::transfer::Transfer;
use super::ClusterStart;
use super::nodes::known_peers;
use super::rpc::Rpc;
use crate::shards::DispatcherHandle;

/// The pause after a source could not be read or deleted.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// This node's import sources: copies of its data from standalone operation or from another
/// partition map.
#[derive(Clone, Debug)]
pub(super) struct Imports {
    state: watch::Sender<State>,
    data_dir: PathBuf,
    store: StoreHandle,
}

#[derive(Debug)]
struct State {
    /// The map that the shards follow.
    map: Option<CommittedMap>,
    is_pending: bool,
    /// The last loss for which the sessions are imported, while a further one may still need them.
    covered: Option<(MapId, Version)>,
    former_members: BTreeSet<NodeId>,
}

impl State {
    fn map_id(&self) -> Option<MapId> {
        self.map.as_ref().map(|it| it.id)
    }
}

impl Imports {
    pub(super) async fn open(start: &ClusterStart, store: StoreHandle) -> io::Result<Self> {
        let (map_id, peers) = (start.map_id.clone(), start.known_peers.clone());
        spawn_blocking(move || {
            let data_dir = map_id.with_file_name("");
            let former = if map_id.try_exists()? {
                Vec::new()
            } else {
                known_peers::read(&peers)
            };
            let state = watch::Sender::new(State {
                map: None,
                covered: None,
                is_pending: !ImportSource::list(&data_dir)?.is_empty(),
                former_members: former.iter().map(|it| it.id).collect(),
            });
            Ok(Self {
                state,
                data_dir,
                store,
            })
        })
        .await?
    }

    /// Spawns the import task, and adds the route that takes the chunks of other nodes.
    pub(super) fn start(
        &self,
        rpc: &Arc<Rpc>,
        dispatcher: DispatcherHandle,
        routes: axum::Router,
    ) -> axum::Router {
        let transfer = Transfer {
            state: self.state.subscribe(),
            rpc: Arc::clone(rpc),
            dispatcher,
        };
        tokio::spawn(self.clone().run(transfer.clone()));
        transfer.add_route(routes)
    }

    /// Whether sessions remain to be imported.
    pub(super) fn is_pending(&self) -> bool {
        self.state.borrow().is_pending
    }

    /// Whether all sessions are back that the partitions of `map` lack.
    pub(super) fn has_imported(&self, map: &CommittedMap) -> bool {
        let state = self.state.borrow();
        !state.is_pending || state.covered == Some((map.id, map.map.last_loss()))
    }

    /// The peers that this node had before its first map.
    pub(super) fn former_members(&self) -> BTreeSet<NodeId> {
        self.state.borrow().former_members.clone()
    }

    /// Notes the map that the shards have been given, or that they are leaving theirs.
    pub(super) fn follow(&self, map: Option<CommittedMap>) {
        self.state.send_modify(|state| {
            state.map = map;
            state.former_members.clear();
        });
    }

    /// Assigns the copies of partitions whose map is unknown to `map`. Call it before the node follows any map.
    pub(super) async fn assign_unknown(&self, map: MapId) -> io::Result<()> {
        let (data_dir, map) = (self.data_dir.clone(), serde_json::to_vec(&map)?);
        spawn_blocking(move || {
            for folder in ImportSource::list(&data_dir)? {
                let source = ImportSource::open(&folder)?;
                let id = serde_json::from_slice::<MapId>(source.map().unwrap_or_default());
                if id.is_err() && source.has_partitions() {
                    source.set_map(&map)?;
                }
            }
            Ok(())
        })
        .await?
    }

    /// Durably copies all partitions of the store, for import into the next map.
    pub(super) async fn set_aside(&self, source: MapId) -> io::Result<()> {
        let (this, map) = (self.clone(), serde_json::to_vec(&source)?);
        spawn_blocking(move || this.store.copy_partitions(&map, &this.data_dir)).await??;
        self.state.send_modify(|state| state.is_pending = true);
        Ok(())
    }

    async fn run(self, transfer: Transfer) {
        let mut state = self.state.subscribe();
        loop {
            let followed = state
                .wait_for(|it| it.map.is_some())
                .await
                .ok()
                .and_then(|it| it.map_id());
            let Some(map) = followed else { return };
            match self.import_all(&transfer, map).await {
                Ok(()) => _ = state.wait_for(|it| it.is_pending).await,
                // The next map gets everything again.
                Err(_) if self.state.borrow().map_id() != Some(map) => {}
                Err(error) => {
                    error!(code = "import_failed", %error, "Data can't be imported into the partitions; retrying");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Imports the sessions of lost partitions whenever the map is closed for them, until no further loss can need them.
    async fn import_sessions(
        &self,
        transfer: &Transfer,
        map: MapId,
        mut folders: Vec<PathBuf>,
    ) -> io::Result<()> {
        let (own, mut state) = (transfer.rpc.nodes.own.node, self.state.subscribe());
        loop {
            let covered = (map, transfer.map(map)?.last_loss());
            for folder in core::mem::take(&mut folders) {
                let sent = transfer.send_source(folder.clone(), ImportPhase::Sessions, map);
                if sent.await?.is_provisional {
                    folders.push(folder);
                }
            }
            if folders.is_empty() {
                break;
            }
            self.state.send_modify(|it| it.covered = Some(covered));
            let is_awaited = |it: &CommittedMap| {
                (it.id, it.map.last_loss()) == covered && it.map.importing().any(|id| id == own)
            };
            _ = state
                .wait_for(|it| !it.map.as_ref().is_some_and(is_awaited))
                .await;
        }
        self.state
            .send_modify(|state| state.is_pending &= state.map_id() != Some(map));
        Ok(())
    }

    async fn import_all(&self, transfer: &Transfer, map: MapId) -> io::Result<()> {
        let data_dir = self.data_dir.clone();
        let folders = spawn_blocking(move || ImportSource::list(&data_dir)).await??;
        for folder in &folders {
            info!(code = "import_started", source = %folder.display(), "Importing data into the partitions");
        }
        self.import_sessions(transfer, map, folders.clone()).await?;
        for folder in folders {
            let sent = transfer.send_source(folder.clone(), ImportPhase::Messages, map);
            let is_salvage = sent.await?.is_salvage;
            let retire = if is_salvage {
                ImportSource::quarantine
            } else {
                ImportSource::delete
            };
            let source = folder.display().to_string();
            spawn_blocking(move || retire(&folder)).await??;
            info!(code = "import_finished", source, "An import is committed");
        }
        Ok(())
    }
}
