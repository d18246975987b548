//! The control side as a whole.

mod shared;

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError, RwLock};
use std::time::SystemTime;

use axum::Router;
use broker_access::Policy;
use broker_backends::Backends;
use broker_config::Effective;
use shard_engine::Gauges;
use shard_runtime::{BoundListener, ClusterPorts, SharedTls, StoreWatch, Turns};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;

use crate::alarms::Alarms;
use crate::archives::Archives;
use crate::configuration::{self, Configuration};
use crate::denials::Denials;
use crate::gate::{Gate, GateSettings, Tally};
use crate::hub::{self, HubHandle};
use crate::rights::Court;
use crate::sampler::{self, Memory};
use crate::{
    Checkpoints, Cluster, ClusterError, ClusterStart, ClusterTls, Desk, Discovery, Guard, Judges,
    LogLevels, Mailboxes, Managed, Node, OperatingSettings, Pages, ReloadRequest, http, publisher,
    warnings,
};

/// What the control side is started with.
pub struct ControlSettings {
    /// Who we are.
    pub node: Node,
    /// Where to serve HTTP; none: nowhere.
    pub api: Option<SocketAddr>,
    /// Its certificate; none: it is plain HTTP.
    pub tls: Option<SharedTls>,
    /// Who may use it for more than looking at the state.
    pub guard: Guard,
    /// Which web pages may.
    pub pages: Pages,
    /// Time between two publications of figures; none: never.
    pub sys_msg_interval: Option<Duration>,
    /// Time between two heartbeats; none: never.
    pub sys_heartbeat_interval: Option<Duration>,
    /// To whom clients prove who they are.
    pub judges: Judges,
    /// Where that is checked.
    pub gate: GateSettings,
    /// The log level.
    pub log_levels: LogLevels,
    /// Who reads the configuration again when asked.
    pub reload: mpsc::Sender<ReloadRequest>,
    /// What tells of the store, if there is one.
    pub store: Option<StoreWatch>,
    /// Where copies of it go.
    pub checkpoints: Checkpoints,
    /// What is remembered and told to operators.
    pub operating: OperatingSettings,
}

/// The control side could not start; nothing is left running.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address of the endpoint is taken or not ours.
    #[error("`api.bind`: can't listen on {address}")]
    Bind {
        /// Where we wanted to listen.
        address: SocketAddr,
        /// What the kernel said.
        source: std::io::Error,
    },
    /// There can't be more threads.
    #[error("`authentication_settings.threads`: can't start a thread")]
    Thread(#[source] std::io::Error),
}

/// The running control side. It ends with the tokio runtime that it was started on.
pub struct Control {
    shared: Arc<Shared>,
    /// The tasks that push metrics and spans.
    exporters: Mutex<Vec<AbortHandle>>,
    /// The API, built when the endpoint or another node needs it.
    router: LazyRouter,
    /// Where HTTP is served, with the real port.
    pub api: Option<SocketAddr>,
}

type LazyRouter = LazyLock<Router, Box<dyn FnOnce() -> Router + Send>>;

/// What the tasks share.
pub(crate) struct Shared {
    node: RwLock<Node>,
    ready: AtomicBool,
    /// The most that was seen of everything.
    most: Mutex<Gauges>,
    hub: HubHandle,
    turns: Vec<Arc<Turns>>,
    visits: Arc<Tally>,
    backends: RwLock<Arc<Backends>>,
    /// Held while what decides about clients changes, so that the last change holds.
    judging: tokio::sync::Mutex<Judging>,
    pub(crate) managed: Managed,
    /// When an operator last had all rights asked for again, on any node: milliseconds since 1970; 0: never.
    clearances: watch::Sender<u64>,
    pub(crate) shards: usize,
    pub(crate) store: Option<StoreWatch>,
    pub(crate) metrics_sources: Mutex<Vec<crate::MetricsSource>>,
    checkpoints: Checkpoints,
    pub(crate) archives: Archives,
    pub(crate) memory: Memory,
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

/// What decides about clients, but for what operators change while the broker runs.
struct Judging {
    /// What has held before, while listeners change.
    before: Option<Arc<Policy>>,
    judges: Judges,
}

impl Control {
    /// Starts everything on the current tokio runtime. Not ready yet: see [`Self::set_ready`].
    ///
    /// # Errors
    ///
    /// [`StartError`].
    pub async fn start(
        settings: ControlSettings,
        mailboxes: Mailboxes,
    ) -> Result<Self, StartError> {
        let listener = match settings.api {
            Some(address) => {
                let bound = TcpListener::bind(address).await;
                Some(bound.map_err(|source| StartError::Bind { address, source })?)
            }
            None => None,
        };
        let shards = mailboxes.shards;
        let backends = RwLock::new(Arc::clone(&settings.judges.backends));
        let managed = settings.judges.managed.clone();
        let judging = tokio::sync::Mutex::new(Judging {
            before: None,
            judges: settings.judges.clone(),
        });
        let court = Court::new(mailboxes.to_shards.clone(), settings.gate.timeout);
        let (denials, gatherer) = Denials::new();
        tokio::spawn(gatherer.run());
        let gate = Gate::open(
            settings.gate,
            settings.judges,
            &mailboxes.to_shards,
            denials.clone(),
        );
        let gate = gate.map_err(StartError::Thread)?;
        let shared = Arc::new(Shared {
            node: RwLock::new(settings.node),
            ready: AtomicBool::new(false),
            most: Mutex::default(),
            turns: mailboxes.turns.clone(),
            visits: gate.tally(),
            backends,
            judging,
            managed,
            clearances: watch::Sender::new(0),
            hub: hub::start(mailboxes, gate, court, denials.clone()),
            denials,
            shards,
            store: settings.store,
            metrics_sources: Mutex::default(),
            checkpoints: settings.checkpoints,
            archives: Archives::new(settings.operating.data_dir.as_deref()),
            memory: Memory::open(settings.operating.data_dir.as_deref()),
            alarms: Alarms::open(
                settings.operating.data_dir.as_deref(),
                settings.operating.alarms,
            ),
            log_levels: settings.log_levels,
            reload: settings.reload,
            config: RwLock::new(Arc::new([])),
            configuration: Configuration::new(settings.operating.data_dir),
            cluster: OnceLock::new(),
        });
        publisher::start(
            &shared,
            settings.sys_heartbeat_interval,
            settings.sys_msg_interval,
        );
        warnings::start(&shared);
        sampler::start(&shared);
        let desk = Desk::new(Arc::clone(&shared));
        let router = LazyRouter::new(Box::new(|| http::router(desk, settings.guard)));
        Ok(Self::serve(
            shared,
            router,
            listener.map(|it| (it, settings.tls)),
            settings.pages,
        ))
    }

    fn serve(
        shared: Arc<Shared>,
        router: LazyRouter,
        endpoint: Option<(TcpListener, Option<SharedTls>)>,
        pages: Pages,
    ) -> Self {
        let api = endpoint
            .as_ref()
            .and_then(|(listener, _)| listener.local_addr().ok());
        if let Some(endpoint) = endpoint {
            tokio::spawn(http::serve(endpoint, pages.guard(router.clone())));
        }
        Self {
            shared,
            exporters: Mutex::default(),
            router,
            api,
        }
    }

    /// A way to the running broker, for those who serve operators.
    #[must_use]
    pub fn desk(&self) -> Desk {
        Desk::new(Arc::clone(&self.shared))
    }

    /// Says which values of the configuration hold from now on.
    pub fn set_config(&self, values: Vec<Effective>) {
        let config = self.shared.config.write();
        *config.unwrap_or_else(PoisonError::into_inner) = values.into();
    }

    /// Stops the tasks that have pushed metrics and spans so far, and remembers these in their place.
    pub fn set_exporters(&self, tasks: Vec<AbortHandle>) {
        let mut exporters = self
            .exporters
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        for former in core::mem::replace(&mut *exporters, tasks) {
            former.abort();
        }
    }

    /// The level that the log has.
    #[must_use]
    pub fn log_level(&self) -> String {
        (self.shared.log_levels.current)()
    }

    /// Has the log have this level.
    ///
    /// # Errors
    ///
    /// In one sentence why it can't.
    pub fn set_log_level(&self, level: &str) -> Result<(), String> {
        (self.shared.log_levels.change)(level)
    }

    /// Says which listeners are open from now on.
    pub fn set_listeners(&self, listeners: Vec<BoundListener>) {
        let node = self.shared.node.write();
        node.unwrap_or_else(PoisonError::into_inner).listeners = listeners;
    }

    /// Has these decide about clients, also about those that are connected. When this is over, every shard does,
    /// unless it has been silent for a second. While listeners change, `before` is what has held until then: see
    /// [`broker_access::Succession`].
    pub async fn change_access(&self, before: Option<Arc<Policy>>, judges: Judges) {
        self.shared.show(&judges.backends);
        let mut judging = self.shared.judging.lock().await;
        let hooks = judging.judges.hooks.take();
        let judges = Judges { hooks, ..judges };
        *judging = Judging { before, judges };
        self.shared.judge(&judging).await;
    }

    /// Keeps the process's memory below `budget` bytes from now on.
    pub fn limit_memory(&self, budget: u64) {
        tokio::spawn(crate::memory_limit::watch(self.shared.hub.clone(), budget));
    }

    /// Says when the certificates of listeners end.
    pub fn set_certificates(&self, ends: Vec<(Box<str>, SystemTime)>) {
        self.shared.alarms.set_certificates(ends);
    }

    /// Makes the process a node of a cluster. Once only. Gives the address where other nodes reach it.
    ///
    /// # Errors
    ///
    /// [`ClusterError`].
    pub async fn join_cluster(
        &self,
        start: ClusterStart,
        ports: ClusterPorts,
    ) -> Result<SocketAddr, ClusterError> {
        let cluster = Cluster::start(
            start,
            ports,
            (Arc::clone(&self.shared), self.router.clone()),
        )
        .await?;
        tokio::spawn(configuration::follow(
            Arc::clone(&self.shared),
            cluster.consensus.clone(),
        ));
        let address = cluster.address();
        _ = self.shared.cluster.set(cluster);
        Ok(address)
    }

    /// What this node says and does about others follows the configuration from now on. `weight` is its share of clients.
    pub fn change_cluster(&self, discovery: Discovery, weight: u16, tls: Option<ClusterTls>) {
        if let Some(cluster) = self.shared.cluster.get() {
            cluster.look_for_others(discovery);
            cluster.set_weight(weight);
            cluster.set_tls(tls);
        }
    }

    /// Says goodbye to the other nodes, if there are any.
    pub async fn leave_cluster(&self) {
        if let Some(cluster) = self.shared.cluster.get() {
            cluster.leave().await;
        }
    }

    /// Whether every shard has answered within a second.
    pub async fn shards_answer(&self) -> bool {
        self.shared.shards_answer().await
    }

    /// Says whether the broker takes clients.
    pub fn set_ready(&self, ready: bool) {
        self.shared.ready.store(ready, Ordering::Relaxed);
    }
}
