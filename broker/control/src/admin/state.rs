//! The state that the tasks and the API share.

use std::ops::Deref;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::time::SystemTime;

use broker_config::{Effective, Override};
use shard_engine::{ActivityPage, ActivityQuery, AdminQuery, AdminReply, Gauges, StreamDefinition};
use shard_runtime::{StoreHandle, StoreMetrics, Turns};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use wire_message::ShardId;

use super::configuration::Configuration;
use super::log_level::LogLevels;
use super::reload::ReloadRequest;
use super::typed_config::TypedConfig;
use crate::access::{AuthCounters, Denials, LwwMap};
use crate::backup::{Archive, ArchiveError, Archives, Checkpoint, CheckpointError, Checkpoints};
use crate::clock::wall_time;
use crate::cluster::Cluster;
use crate::monitoring::metrics::{self, Family};
use crate::monitoring::{Alarms, MetricHistory, Outcomes, PresenceTable};
use crate::process;
use crate::shards::{
    BridgeBacklog, DispatcherHandle, LiveAccess, Node, NotReady, Resource, ResourceUsage, Snapshot,
};
use crate::sync::{locked, read_locked};

/// Returns the metrics of a component.
pub type MetricsSource = Box<dyn Fn() -> Vec<Family> + Send + Sync>;

/// Returns the outcomes of the operations of a component.
pub type OutcomesSource = Box<dyn Fn() -> Vec<Outcomes> + Send + Sync>;

/// Returns what waits for bridges.
pub type BacklogSource = Box<dyn Fn() -> BridgeBacklog + Send + Sync>;

/// The resource usage that other components measure.
#[derive(Default)]
pub(crate) struct UsageSources {
    pub(crate) backlog: OnceLock<BacklogSource>,
    /// The latest comparison with the memory budget; `None` without a budget.
    pub(crate) memory: Arc<Mutex<Option<ResourceUsage>>>,
}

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
    /// The highest value seen of each gauge.
    pub(crate) peaks: Mutex<Gauges>,
    /// What the control plane has discarded.
    pub(crate) discards: Mutex<shard_engine::Discards>,
    pub(crate) dispatcher: DispatcherHandle,
    pub(crate) loop_counters: Vec<Arc<Turns>>,
    pub(crate) files: process::FileCounter,
    pub(crate) auth_counters: Arc<AuthCounters>,
    pub(crate) access: Arc<LiveAccess>,
    pub(crate) shards: usize,
    pub(crate) store: Option<StoreHandle>,
    pub(crate) metrics_sources: Mutex<Vec<MetricsSource>>,
    pub(crate) outcomes_sources: Mutex<Vec<OutcomesSource>>,
    pub(crate) usage_sources: UsageSources,
    pub(crate) streams: RwLock<Arc<[StreamDefinition]>>,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) archives: Archives,
    pub(crate) history: MetricHistory,
    pub(crate) alarms: Alarms,
    pub(crate) presence: PresenceTable,
    pub(crate) denials: Denials,
    pub(crate) log_levels: LogLevels,
    pub(crate) reload: mpsc::Sender<ReloadRequest>,
    /// The effective configuration values.
    pub(crate) config: RwLock<Arc<[Effective]>>,
    pub(crate) typed: TypedConfig,
    /// The keys that change at the next start, each with its new value unless it is removed.
    pub(crate) pending_config: RwLock<Vec<(String, Option<Effective>)>>,
    /// The values of the file that run-time changes override.
    pub(crate) overrides: RwLock<Vec<Override>>,
    /// The tasks that publish `$SYS` topics.
    pub(crate) sys_publishers: Mutex<Vec<AbortHandle>>,
    pub(crate) configuration: Configuration,
    /// Unset on a standalone broker.
    pub(crate) cluster: OnceLock<Cluster>,
}

impl Shared {
    /// Every value of the configuration that is in force.
    pub(crate) fn config(&self) -> Arc<[Effective]> {
        Arc::clone(&read_locked(&self.config))
    }

    /// Collects a snapshot from the shards, the store, the backends and the kernel.
    pub(crate) async fn snapshot(&self) -> Snapshot {
        let reports = self.dispatcher.reports().await;
        let mut shards = reports.shards.clone();
        shards.resize(self.shards, None);
        let backlog = self.usage_sources.backlog.get().map(|source| source());
        let backlog = backlog.unwrap_or_default();
        let mut snapshot = Snapshot {
            usage: Vec::new(),
            queued_for_bridges: backlog.messages,
            unconfirmed: broker_net::check_outbound().err(),
            node: self.node(),
            now: SystemTime::now(),
            store: self.store_metrics().await,
            shards,
            late: reports.late.clone(),
            loops: self.loop_counters.iter().map(|it| (&**it).into()).collect(),
            auth_stats: self.auth_counters.stats(),
            backends: self.access.backend_metrics(),
            process: process::metrics(self.files, process::sockets(&self.loop_counters)),
            peaks: Gauges::default(),
            discards: locked(&self.discards).clone(),
            ready: self.takes_clients(),
            not_ready: self.not_ready(),
            critical_alarms: self.alarms.critical(),
        };
        snapshot.usage = self.usage(&snapshot, backlog.fullest);
        let mut peaks = locked(&self.peaks);
        peaks.raise(&snapshot.gauges());
        snapshot.peaks = *peaks;
        snapshot
    }

    fn usage(&self, snapshot: &Snapshot, buffer: Option<ResourceUsage>) -> Vec<ResourceUsage> {
        let (node, gauges) = (&snapshot.node, snapshot.gauges());
        let connections = (gauges.connections, node.connections_max);
        let resident = ResourceUsage::new(Resource::Memory, snapshot.process.resident_bytes, None);
        let queues = ResourceUsage::of_queues(&snapshot.shards)
            .unwrap_or_else(|| ResourceUsage::new(Resource::Queues, gauges.waiting_bytes, None));
        let config = self.typed.recorded();
        let all = [
            ResourceUsage::of_connections(connections, &node.listeners, config.as_deref()),
            Some(
                locked(&self.usage_sources.memory)
                    .clone()
                    .unwrap_or(resident),
            ),
            snapshot.store.as_ref().and_then(ResourceUsage::of_disk),
            self.store.is_some().then_some(queues),
            buffer,
        ];
        all.into_iter().flatten().collect()
    }

    /// All exported metrics.
    pub(crate) async fn metrics(&self) -> Vec<Family> {
        let snapshot = self.snapshot().await;
        let mut all = metrics::of_snapshot(&snapshot);
        all.push(metrics::of_alarms(&self.alarms.active()));
        all.push(metrics::of_critical_alarms(snapshot.critical_alarms.len()));
        let declared = Arc::clone(&read_locked(&self.streams));
        let mut streams = declared.to_vec();
        streams.extend(declared.iter().filter_map(StreamDefinition::dead_letters));
        let stats = self.dispatcher.stream_stats(&streams).await;
        all.extend(metrics::of_streams(&streams, &stats, wall_time()));
        all.extend(metrics::of_providers(&*self.access.providers().await));
        if let Some(tenants) = &self.access.dynamic.tenants {
            all.extend(metrics::of_tenants(tenants));
        }
        if let Some(cluster) = self.cluster.get() {
            all.extend(metrics::of_cluster(&cluster.view(), &snapshot.latencies()));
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

    /// Asks a shard about the activity of clients; `None` after a second without a reply.
    pub(crate) async fn activity(
        &self,
        shard: ShardId,
        query: ActivityQuery,
    ) -> Option<ActivityPage> {
        let reply = self
            .dispatcher
            .query_shard(shard, AdminQuery::Activity(query));
        let AdminReply::Activity(page) = reply.await? else {
            return None;
        };
        Some(page)
    }

    /// Whether every shard answers within a second. Concurrent callers share the next request.
    pub(crate) async fn are_shards_responsive(&self) -> bool {
        let reports = self.dispatcher.reports().await;
        reports.shards.len() == self.shards && reports.shards.iter().all(Option::is_some)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// Whether load balancers should send clients here.
    pub(crate) fn takes_clients(&self) -> bool {
        self.not_ready().is_none()
    }

    /// Why they should not.
    pub(crate) fn not_ready(&self) -> Option<NotReady> {
        let cluster = self.cluster.get();
        let (code, message) = if self.has_store_failed() {
            (
                "store_failed",
                "The store has failed, and the broker is exiting. Check the disk and the log."
                    .to_owned(),
            )
        } else if let Some(progress) = self.join_progress() {
            ("joining", progress)
        } else if let Some(unready) = cluster.and_then(Cluster::unready) {
            (unready.name(), unready.to_string())
        } else if !self.is_ready() {
            ("starting", "The broker is starting or stopping.".to_owned())
        } else if cluster.is_some_and(|it| !it.is_ready()) {
            ("draining", "The node is being drained.".to_owned())
        } else {
            return None;
        };
        Some(NotReady { code, message })
    }

    /// The keys whose new values wait for a restart.
    pub(crate) fn pending_keys(&self) -> Vec<String> {
        let pending = read_locked(&self.pending_config);
        pending.iter().map(|(key, _)| key.clone()).collect()
    }

    /// What a new node waits for, or what has arrived so far of the cluster's built-in database.
    pub(crate) fn join_progress(&self) -> Option<String> {
        let dynamic = &self.access.dynamic;
        if let Some(obstacle) = dynamic.gate.obstacle() {
            return Some(obstacle);
        }
        self.cluster.get()?.awaits_database(&dynamic.gate).then(|| {
            if !dynamic.gate.is_closed() {
                return "Other nodes have taken over this node's partitions, and none of them has answered. Start them.".to_owned();
            }
            let [users, bans, rules] = dynamic.record_counts();
            format!(
                "The node is waiting for the cluster's access data. Copied so far: {users} users, {rules} ACL rule lists, {bans} bans."
            )
        })
    }

    /// The failure of the store or the built-in database that only a restart ends.
    pub(crate) fn disk_failure(&self) -> Option<String> {
        if self.has_store_failed() {
            return Some("the store has failed".to_owned());
        }
        let mut maps = self.access.dynamic.maps().ok()?.into_iter();
        let error = maps.find_map(LwwMap::failure)?;
        Some(format!("the built-in database has failed: {error}"))
    }

    pub(crate) fn has_store_failed(&self) -> bool {
        self.store.as_ref().is_some_and(StoreHandle::has_failed)
    }

    fn disk_store(&self) -> Option<&StoreHandle> {
        self.store.as_ref().filter(|it| !it.is_volatile())
    }

    pub(crate) fn node(&self) -> Node {
        read_locked(&self.node).clone()
    }

    /// The store's metrics. They need disk I/O, so they are read on a blocking thread.
    async fn store_metrics(&self) -> Option<StoreMetrics> {
        let store = self.disk_store()?.clone();
        let stats = tokio::task::spawn_blocking(move || store.metrics());
        stats.await.ok().flatten()
    }

    /// Creates a named checkpoint of the store and all other state. Blocks on disk I/O.
    pub(crate) fn checkpoint(&self, name: &str) -> Result<Checkpoint, CheckpointError> {
        let store = self.disk_store().ok_or(CheckpointError::NoStore)?;
        self.checkpoints.create(name, |to| {
            let records = self.copy_data(store, to)?;
            let marked = to.parent().map(|it| store_rocks::set_unconfirmed(it, true));
            marked.transpose().map_err(|error| error.to_string())?;
            Ok(records)
        })
    }

    /// Creates an archive of all state, using at most half of the free space above the reserve. Blocks on disk I/O.
    pub(crate) fn create_archive(&self, name: &str) -> Result<Archive, ArchiveError> {
        let store = self.disk_store().ok_or(ArchiveError::NoStore)?;
        let bytes_max = self.archive_bytes_max()?;
        self.archives
            .create(name, bytes_max, |to| self.copy_data(store, to).map(drop))
    }

    /// Half of the free disk space.
    pub(crate) fn archive_bytes_max(&self) -> Result<u64, ArchiveError> {
        let store = self.disk_store().ok_or(ArchiveError::NoStore)?;
        let space = store.metrics().and_then(|stats| stats.space);
        Ok(space.map_or(0, |it| it.free_bytes.saturating_sub(it.reserve_bytes) / 2))
    }

    /// Copies the store into the new folder `to`, and the rest of the data directory beside that.
    fn copy_data(&self, store: &StoreHandle, to: &Path) -> Result<u64, String> {
        let records = store.checkpoint(to).map_err(|error| error.to_string())?;
        if let (Ok(data_dir), Some(copy)) = (self.archives.data_dir(), to.parent()) {
            store_rocks::copy_state(data_dir, copy).map_err(|error| error.to_string())?;
        }
        Ok(records)
    }
}
