//! The state that the tasks and the API share.

use std::ops::Deref;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::time::SystemTime;

use broker_config::Effective;
use shard_engine::Gauges;
use shard_runtime::{StoreFigures, StoreWatch, Turns};
use tokio::sync::mpsc;
use wire_message::ShardId;

use super::configuration::Configuration;
use super::log_level::LogLevels;
use super::reload::ReloadRequest;
use crate::access::{AuthCounters, Denials};
use crate::backup::{Archive, ArchiveError, Archives, Checkpoint, CheckpointError, Checkpoints};
use crate::cluster::Cluster;
use crate::monitoring::metrics::{self, Family};
use crate::monitoring::{Alarms, MetricHistory};
use crate::process;
use crate::shards::{DispatcherHandle, LiveAccess, Node, Snapshot};
use crate::sync::{locked, read_locked};

/// Gives the metrics of a component.
pub type MetricsSource = Box<dyn Fn() -> Vec<Family> + Send + Sync>;

/// The state that the control plane's tasks share.
///
/// The trait object saves compile time. The compiler proves `Send` separately for each future that holds a broker
/// handle, which is nearly every API handler, and would otherwise visit every type reachable from [`Components`] each time.
pub(crate) struct Shared(Box<dyn Deref<Target = Components> + Send + Sync>);

impl From<Components> for Shared {
    fn from(components: Components) -> Self {
        Self(Box::new(Box::new(components)))
    }
}

impl Deref for Shared {
    type Target = Components;

    fn deref(&self) -> &Components {
        &self.0
    }
}

/// The parts of [`Shared`].
pub(crate) struct Components {
    pub(crate) node: RwLock<Node>,
    pub(crate) ready: AtomicBool,
    /// The most that was seen of everything.
    pub(crate) most: Mutex<Gauges>,
    pub(crate) dispatcher: DispatcherHandle,
    pub(crate) turns: Vec<Arc<Turns>>,
    pub(crate) auth_counters: Arc<AuthCounters>,
    pub(crate) access: Arc<LiveAccess>,
    pub(crate) shards: usize,
    pub(crate) store: Option<StoreWatch>,
    pub(crate) metrics_sources: Mutex<Vec<MetricsSource>>,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) archives: Archives,
    pub(crate) history: MetricHistory,
    pub(crate) alarms: Alarms,
    pub(crate) denials: Denials,
    pub(crate) log_levels: LogLevels,
    pub(crate) reload: mpsc::Sender<ReloadRequest>,
    /// Every value that holds.
    pub(crate) config: RwLock<Arc<[Effective]>>,
    pub(crate) configuration: Configuration,
    /// Empty if the broker is alone.
    pub(crate) cluster: OnceLock<Cluster>,
}

impl Shared {
    /// Every value of the configuration that is in force.
    pub(crate) fn config(&self) -> Arc<[Effective]> {
        Arc::clone(&read_locked(&self.config))
    }

    /// Asks everybody and puts the answers together.
    pub(crate) async fn snapshot(&self) -> Snapshot {
        let reports = self.dispatcher.reports().await;
        let mut shards = reports.shards.clone();
        shards.resize(self.shards, None);
        let mut snapshot = Snapshot {
            node: self.node(),
            now: SystemTime::now(),
            store: self.store_figures().await,
            shards,
            late: reports.late.clone(),
            loops: self.turns.iter().map(|it| (&**it).into()).collect(),
            auth_stats: self.auth_counters.stats(),
            backends: self.access.backend_figures(),
            process: process::metrics(),
            most: Gauges::default(),
            ready: self.takes_clients(),
        };
        let mut most = locked(&self.most);
        most.raise(&snapshot.gauges());
        snapshot.most = *most;
        snapshot
    }

    /// All figures, as operators' systems are told them.
    pub(crate) async fn metrics(&self) -> Vec<Family> {
        let snapshot = self.snapshot().await;
        let mut all = metrics::of_snapshot(&snapshot);
        all.push(metrics::of_alarms(&self.alarms.active()));
        all.extend(metrics::of_providers(&*self.access.providers().await));
        if let Some(cluster) = self.cluster.get() {
            all.extend(metrics::of_cluster(&cluster.view(), &snapshot.delays()));
        }
        all.extend(
            locked(&self.metrics_sources)
                .iter()
                .flat_map(|source| source()),
        );
        all
    }

    /// The shards, in order.
    pub(crate) fn shard_ids(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..=u8::MAX).take(self.shards).map(ShardId)
    }

    /// Whether every shard answers within a second. Concurrent callers share one request.
    pub(crate) async fn shards_answer(&self) -> bool {
        let reports = self.dispatcher.reports().await;
        reports.shards.len() == self.shards && reports.shards.iter().all(Option::is_some)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// Whether clients are to come here. Not while this node gives them away: whoever distributes them is to send them
    /// elsewhere. Nor after the store has failed.
    pub(crate) fn takes_clients(&self) -> bool {
        self.is_ready()
            && !self.cluster.get().is_some_and(Cluster::is_evacuating)
            && !self.has_store_failed()
    }

    pub(crate) fn has_store_failed(&self) -> bool {
        self.store.as_ref().is_some_and(StoreWatch::has_failed)
    }

    pub(crate) fn node(&self) -> Node {
        read_locked(&self.node).clone()
    }

    /// What the store says; it reads the disk, which may take longer than others can wait.
    async fn store_figures(&self) -> Option<StoreFigures> {
        let store = self.store.clone()?;
        let figures = tokio::task::spawn_blocking(move || store.figures());
        figures.await.ok().flatten()
    }

    /// Copies the store and all other state under a name; takes its time.
    pub(crate) fn checkpoint(&self, name: &str) -> Result<Checkpoint, CheckpointError> {
        let store = self.store.as_ref().ok_or(CheckpointError::NoStore)?;
        self.checkpoints.make(name, |to| self.copy_data(store, to))
    }

    /// Writes the same into one file; takes its time. Half of the room that it would not miss is left at the least.
    pub(crate) fn make_archive(&self, name: &str) -> Result<Archive, ArchiveError> {
        let store = self.store.as_ref().ok_or(ArchiveError::NoStore)?;
        let space = store.figures().and_then(|figures| figures.space);
        let room = space.map_or(0, |it| it.free_bytes.saturating_sub(it.reserve_bytes) / 2);
        self.archives
            .make(name, room, |to| self.copy_data(store, to).map(drop))
    }

    /// Copies the store into the new folder `to`, and the rest of the data directory beside that.
    fn copy_data(&self, store: &StoreWatch, to: &Path) -> Result<u64, String> {
        let records = store.checkpoint(to).map_err(|error| error.to_string())?;
        if let (Ok(data_dir), Some(copy)) = (self.archives.data_dir(), to.parent()) {
            store_rocks::copy_state(data_dir, copy).map_err(|error| error.to_string())?;
        }
        Ok(records)
    }
}
