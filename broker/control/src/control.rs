//! Starting and reconfiguring the control plane.

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock, RwLock};

use axum::Router;
use broker_access::Policy;
use broker_config::{Changes, Config, Effective, Override, Scope};
use broker_consensus::{TICK, next_tick};
use shard_engine::{AdminQuery, Discard, Discards, Settings, SlowSettings};
use shard_runtime::{BoundListener, ClusterPorts, SharedTls, StoreHandle};
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

use crate::access::{AccessChain, AuthSettings, AuthWorkers, Denials, ExternalAuthorizer};
use crate::admin::{
    BrokerHandle, Components, Configuration, Guard, LogLevels, ReloadRequest, Shared, TypedConfig,
    UsageSources, configuration,
};
use crate::backup::{Archives, Checkpoints};
use crate::cluster::{Cluster, ClusterError, ClusterStart, ClusterTls, Discovery};
use crate::http::{self, CorsPolicy};
use crate::monitoring::{
    AlarmLimits, Alarms, Expiry, MetricHistory, MonitoringSettings, PresenceTable,
};
use crate::process::{FileCounter, sockets};
use crate::shards::{LiveAccess, Mailboxes, Node, dispatcher, memory_limit};
use crate::sync::{locked, write_locked};
use crate::tasks::discard_log::DiscardLog;
use crate::tasks::presence::PresenceRecorder;
use crate::tasks::{group_gaps, metering, publisher, queue_alarms, revoker, sampler, warnings};

/// The pause between two checks for a disk failure.
const DISK_CHECK_INTERVAL: Duration = TICK.saturating_mul(2);

/// The settings with which the control plane starts.
pub struct ControlSettings {
    /// This node's description.
    pub node: Node,
    /// The address of the HTTP server; `None` disables it.
    pub api: Option<SocketAddr>,
    /// The HTTP server's certificate; `None` for plain HTTP.
    pub tls: Option<SharedTls>,
    /// Adds authentication and the API's routes.
    pub guard: Guard,
    /// The origins that may call the API from a browser.
    pub cors: CorsPolicy,
    /// The interval of `$SYS` metrics; `None` disables them.
    pub sys_msg_interval: Option<Duration>,
    /// The interval of `$SYS` heartbeats; `None` disables them.
    pub sys_heartbeat_interval: Option<Duration>,
    /// The initial access control configuration.
    pub access_chain: AccessChain,
    /// The settings of the authentication workers.
    pub auth: AuthSettings,
    /// The log level.
    pub log_levels: LogLevels,
    /// Receives requests to reload or change the configuration.
    pub reload: mpsc::Sender<ReloadRequest>,
    /// A handle to the store, if there is one.
    pub store: Option<StoreHandle>,
    /// The directory of checkpoints.
    pub checkpoints: Checkpoints,
    /// The settings of the metric history and the alarms.
    pub monitoring: MonitoringSettings,
}

/// Why the control plane could not start. Nothing is left running.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The HTTP server's address is in use or not local.
    #[error("`api.bind`: can't listen on {address}")]
    Bind {
        /// The configured address.
        address: SocketAddr,
        /// The system's error.
        source: std::io::Error,
    },
    /// An authentication thread can't be started.
    #[error("`authentication_settings.threads`: can't start a thread")]
    Thread(#[source] std::io::Error),
}

/// The running control plane. It ends with the tokio runtime that it was started on.
pub struct Control {
    shared: Arc<Shared>,
    discard_log: Arc<Mutex<DiscardLog>>,
    sampler: AbortHandle,
    presence: PresenceRecorder,
    /// The tasks that push metrics and spans.
    exporters: Mutex<Vec<AbortHandle>>,
    /// The API, built when the HTTP server or another node needs it.
    router: LazyRouter,
    /// Starts the HTTP server.
    api_start: Arc<Notify>,
    /// The HTTP server's bound address, with the actual port.
    pub api: Option<SocketAddr>,
}

type LazyRouter = LazyLock<Router, Box<dyn FnOnce() -> Router + Send>>;

impl Control {
    /// Spawns all tasks on the current tokio runtime. The API waits for [`Self::serve_api`], and the broker is not ready until
    /// [`Self::set_ready`] is called.
    ///
    /// # Errors
    ///
    /// [`StartError`].
    pub async fn start(
        settings: ControlSettings,
        mailboxes: Mailboxes,
    ) -> Result<Self, StartError> {
        let mut listener = None;
        if let Some(address) = settings.api {
            let bound = TcpListener::bind(address).await;
            listener = Some(bound.map_err(|source| StartError::Bind { address, source })?);
        }
        let shards = mailboxes.shards;
        let authorizer =
            ExternalAuthorizer::new(mailboxes.to_shards.clone(), settings.auth.timeout);
        let (denials, aggregator) = Denials::new();
        tokio::spawn(aggregator.run());
        let auth = AuthWorkers::start(
            settings.auth,
            settings.access_chain.clone(),
            &mailboxes.to_shards,
            denials.clone(),
        );
        let auth = auth.map_err(StartError::Thread)?;
        let (loop_counters, auth_counters) = (mailboxes.turns.clone(), auth.counters());
        let dispatcher = dispatcher::start(mailboxes, auth, authorizer, denials.clone());
        let access = LiveAccess::new(settings.access_chain, dispatcher.clone(), shards);
        let data_dir = settings.monitoring.data_dir;
        let shared = Arc::new(Shared::from(Components {
            node: RwLock::new(settings.node),
            ready: AtomicBool::new(false),
            discards: Mutex::new(discards_of_restores(data_dir.as_deref())),
            peaks: Mutex::default(),
            files: FileCounter::new(sockets(&loop_counters)),
            loop_counters,
            auth_counters,
            access: Arc::new(access),
            dispatcher,
            denials,
            shards,
            store: settings.store,
            metrics_sources: Mutex::default(),
            outcomes_sources: Mutex::default(),
            usage_sources: UsageSources::default(),
            streams: RwLock::default(),
            checkpoints: settings.checkpoints,
            archives: Archives::new(data_dir.as_deref()),
            history: MetricHistory::open(data_dir.as_deref()),
            alarms: Alarms::open(data_dir.as_deref(), settings.monitoring.alarms),
            presence: PresenceTable::new(data_dir.as_deref()),
            log_levels: settings.log_levels,
            reload: settings.reload,
            config: RwLock::new(Arc::new([])),
            typed: TypedConfig::default(),
            pending_config: RwLock::default(),
            overrides: RwLock::default(),
            sys_publishers: Mutex::default(),
            configuration: Configuration::new(data_dir.clone()),
            cluster: OnceLock::new(),
        }));
        let heartbeat = settings.sys_heartbeat_interval;
        publisher::start(&shared, heartbeat, settings.sys_msg_interval);
        warnings::start(&shared);
        queue_alarms::start(&shared);
        revoker::start(&shared);
        group_gaps::start(&shared, data_dir.as_deref());
        let broker = BrokerHandle::new(Arc::clone(&shared));
        let router = LazyRouter::new(Box::new(|| http::router(broker, settings.guard)));
        Ok(Self::serve(
            shared,
            router,
            listener.map(|it| (it, settings.tls)),
            settings.cors,
        ))
    }

    fn serve(
        shared: Arc<Shared>,
        router: LazyRouter,
        endpoint: Option<(TcpListener, Option<SharedTls>)>,
        cors: CorsPolicy,
    ) -> Self {
        let api = endpoint
            .as_ref()
            .and_then(|(listener, _)| listener.local_addr().ok());
        let api_start = Arc::new(Notify::new());
        if let Some(endpoint) = endpoint {
            let (start, service) = (Arc::clone(&api_start), cors.guard(router.clone()));
            tokio::spawn(async move {
                start.notified().await;
                http::serve(endpoint, service).await;
            });
        }
        metering::start(&shared);
        let discard_log = Arc::default();
        Self {
            sampler: sampler::start(&shared, &discard_log),
            presence: PresenceRecorder::start(&shared),
            shared,
            discard_log,
            exporters: Mutex::default(),
            router,
            api_start,
            api,
        }
    }

    /// Starts to accept HTTP connections, which wait in the listen backlog until then. A cluster node must call
    /// [`Self::join_cluster`] first, or it would serve requests as a standalone broker.
    pub fn serve_api(&self) {
        self.api_start.notify_one();
    }

    /// A handle to the running broker.
    #[must_use]
    pub fn broker(&self) -> BrokerHandle {
        BrokerHandle::new(Arc::clone(&self.shared))
    }

    /// Records the configuration, and its effective `values`. The first call gives the configuration of the start.
    pub fn set_config(&self, typed: Arc<Config>, values: Vec<Effective>) {
        self.shared.typed.set(typed);
        *write_locked(&self.shared.config) = values.into();
    }

    /// Records the run-time changes that apply to this node alone, and so may hide those of its cluster.
    pub fn set_own_changes(&self, own: &Changes) {
        let own = own
            .0
            .iter()
            .filter(|(_, it)| !matches!(it.scope, Scope::Cluster(_)));
        let scopes = own.map(|(key, it)| (key.clone(), it.scope));
        *write_locked(&self.shared.configuration.own_keys) = scopes.collect();
    }

    /// Records the `keys` that change at the next start, which will load `values`.
    pub fn set_pending_config(&self, keys: &[String], values: &[Effective]) {
        let with_value = |key: &String| {
            let value = values.iter().find(|value| value.path == *key);
            (key.clone(), value.cloned())
        };
        *write_locked(&self.shared.pending_config) = keys.iter().map(with_value).collect();
    }

    /// Records the overridden values of the file, and raises an alarm while any is about access control.
    pub fn set_overrides(&self, overrides: Vec<Override>) {
        let access = overrides.iter().filter(|it| it.is_access_control());
        let access: Vec<_> = access.map(ToString::to_string).collect();
        let message = (!access.is_empty()).then(|| access.join(". "));
        self.shared
            .alarms
            .set_external("access_config_overridden", message);
        *write_locked(&self.shared.overrides) = overrides;
    }

    /// Replaces the shards' settings, and waits until each shard has them or has timed out.
    pub async fn change_settings(&self, settings: Arc<Settings>) {
        self.shared.dispatcher.change_settings(settings).await;
    }

    /// Replaces the alarm thresholds.
    pub fn set_alarm_limits(&self, limits: AlarmLimits) {
        self.shared.alarms.set_limits(limits);
    }

    /// Replaces the intervals of `$SYS` heartbeats and metrics; `None` disables them.
    pub fn set_sys_intervals(&self, heartbeat: Option<Duration>, metrics: Option<Duration>) {
        publisher::start(&self.shared, heartbeat, metrics);
    }

    /// Replaces the tasks that push metrics and spans, and aborts the previous ones.
    pub fn set_exporters(&self, tasks: Vec<AbortHandle>) {
        let mut exporters = locked(&self.exporters);
        for previous in core::mem::replace(&mut *exporters, tasks) {
            previous.abort();
        }
    }

    /// Records which listeners are open.
    pub fn set_listeners(&self, listeners: Vec<BoundListener>) {
        write_locked(&self.shared.node).listeners = listeners;
    }

    /// Applies a new access chain, also to connected clients, and waits until each shard has it or has timed out. While
    /// listeners change, `before` is the previous policy: see [`broker_access::PolicyTransition`].
    pub async fn change_access(&self, before: Option<Arc<Policy>>, access_chain: AccessChain) {
        self.shared.access.change(before, access_chain).await;
    }

    /// Configures the tracking of slow subscribers; `None` disables it. An unresponsive shard applies this later.
    pub async fn track_slow_subscribers(&self, settings: Option<SlowSettings>) {
        let broker = self.broker();
        for shard in broker.shards() {
            let query = AdminQuery::TrackSlow(settings.clone());
            // The reply carries no information.
            _ = broker.query_shard(shard, query).await;
        }
    }

    /// Keeps the process's memory below `budget` from now on, and together with its sockets below the host's limit.
    pub fn limit_memory(&self, budget: memory_limit::MemoryBudget) {
        let dispatcher = self.shared.dispatcher.clone();
        let shards = self.shared.loop_counters.clone();
        let latest = Arc::clone(&self.shared.usage_sources.memory);
        tokio::spawn(memory_limit::watch(dispatcher, shards, budget, latest));
    }

    /// Records when the listeners' certificates expire.
    pub fn set_certificates(&self, expiries: Vec<Expiry>) {
        self.shared.alarms.set_certificates(expiries);
    }

    /// Starts the cluster node, and returns its advertised address. Call it only once.
    ///
    /// # Errors
    ///
    /// [`ClusterError`].
    pub async fn join_cluster(
        &self,
        start: ClusterStart,
        ports: ClusterPorts,
    ) -> Result<SocketAddr, ClusterError> {
        let access = Arc::clone(&self.shared.access);
        let initial =
            configuration::initial_state(self.shared.configuration.data_dir.clone()).await;
        let routes = configuration::routes(Arc::clone(&self.shared), self.router.clone());
        let routes = routes.merge(self.broker().presence_routes());
        let routes = routes.merge(self.broker().removal_route());
        let routes = routes.merge(self.broker().drift_route());
        let routes = routes.merge(self.broker().tenant_routes());
        let store = self.shared.store.clone();
        let cluster = Cluster::start(start, ports, store, access, initial, routes).await?;
        tokio::spawn(configuration::follow(
            Arc::clone(&self.shared),
            cluster.consensus.clone(),
        ));
        tokio::spawn(self.broker().watch_drift());
        let address = cluster.address();
        _ = self.shared.cluster.set(cluster);
        Ok(address)
    }

    /// Returns when the shards admit clients. With a closed [`crate::JoinGate`], that is when the cluster's configuration, users,
    /// bans and rules are in force and this node is a member of the group, or when it may found one. An empty node waits at least `wait`.
    pub async fn until_joined(&self, wait: Duration) {
        configuration::until_joined(&self.shared, wait).await;
    }

    /// Returns when this node has received a value of its cluster that needs a start, and that it would have started with if it
    /// had not been new or away.
    pub async fn until_restart_due(&self) {
        let mut is_due = self.shared.configuration.is_restart_due.subscribe();
        // The sender outlives this call.
        _ = is_due.wait_for(|it| *it).await;
    }

    /// Whether other nodes have read their copies of this node's partitions, and found them intact. `id_file` names the map
    /// of those partitions.
    ///
    /// # Errors
    ///
    /// If that file can't be read or restored.
    pub async fn has_intact_copies(&self, id_file: &std::path::Path) -> std::io::Result<bool> {
        match self.shared.cluster.get() {
            Some(cluster) => cluster.has_intact_copies(id_file).await,
            None => Ok(false),
        }
    }

    /// Waits until the store or the built-in database takes no writes before a restart, and returns the cause.
    pub async fn until_disk_failed(&self) -> String {
        loop {
            if let Some(cause) = self.shared.disk_failure() {
                return cause;
            }
            tokio::time::sleep_until(next_tick(DISK_CHECK_INTERVAL)).await;
        }
    }

    /// Waits until an operator has confirmed a restore, or that this copy is the real broker, and has been answered.
    pub async fn until_confirmed(&self) {
        self.shared.archives.confirmation.until_answered().await;
    }

    /// Makes sure that the other nodes can change the configuration without this one. Takes up to 6 seconds.
    pub async fn hand_over(&self) {
        if let Some(cluster) = self.shared.cluster.get() {
            cluster.consensus.hand_over().await;
        }
    }

    /// Applies reloaded cluster settings. `weight` is this node's relative share of clients.
    pub fn change_cluster(&self, discovery: Discovery, weight: u16, tls: Option<ClusterTls>) {
        if let Some(cluster) = self.shared.cluster.get() {
            cluster.set_discovery(discovery);
            cluster.set_weight(weight);
            cluster.set_tls(tls);
        }
    }

    /// Announces this node's shutdown to the cluster, if it is in one.
    pub async fn leave_cluster(&self) {
        if let Some(cluster) = self.shared.cluster.get() {
            cluster.leave().await;
        }
    }

    /// Stops sampling metrics and evaluating alarms. Call it before a planned stop of the shards, whose silence is then
    /// no fault.
    pub fn stop_sampling(&self) {
        self.sampler.abort();
    }

    /// Logs the discards that are not in the log yet. Call it before the shards stop.
    pub async fn flush_discard_log(&self) {
        let snapshot = self.shared.snapshot().await;
        locked(&self.discard_log).flush(&snapshot);
    }

    /// Stores when the connected devices were last seen. Call it before the shards stop.
    pub async fn flush_presence(&self) {
        self.presence.stop().await;
    }

    /// Stores what tenants have used. Call it once the shards have closed their connections.
    pub async fn flush_tenant_usage(&self) {
        if let Some(store) = self.shared.access.dynamic.tenants.clone() {
            metering::store_totals(store).await;
        }
    }

    /// Whether every shard has answered within a second.
    pub async fn are_shards_responsive(&self) -> bool {
        self.shared.are_shards_responsive().await
    }

    /// Sets whether the broker is ready for clients.
    pub fn set_ready(&self, ready: bool) {
        self.shared.ready.store(ready, Ordering::Relaxed);
    }
}

/// What restores have discarded since the previous start.
fn discards_of_restores(data_dir: Option<&std::path::Path>) -> Discards {
    let mut discards = Discards::default();
    discards.record(
        Discard::Restored,
        data_dir.map_or(0, store_rocks::take_import_discards),
        "",
    );
    discards
}
