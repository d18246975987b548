//! The control side as a whole.

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock, RwLock};
use std::time::SystemTime;

use axum::Router;
use broker_access::Policy;
use broker_config::Effective;
use shard_engine::{AdminQuery, SlowSettings};
use shard_runtime::{BoundListener, ClusterPorts, SharedTls, StoreWatch};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use crate::access::{AccessChain, AuthSettings, AuthWorkers, Denials, ExternalAuthorizer};
use crate::admin::{
    BrokerHandle, Components, Configuration, Guard, LogLevels, ReloadRequest, Shared, configuration,
};
use crate::backup::{Archives, Checkpoints};
use crate::cluster::{Cluster, ClusterError, ClusterStart, ClusterTls, Discovery};
use crate::http::{self, CorsPolicy};
use crate::monitoring::{Alarms, MetricHistory, MonitoringSettings};
use crate::shards::{LiveAccess, Mailboxes, Node, dispatcher, memory_limit};
use crate::sync::{locked, write_locked};
use crate::tasks::{publisher, sampler, warnings};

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
    pub cors: CorsPolicy,
    /// Time between two publications of figures; none: never.
    pub sys_msg_interval: Option<Duration>,
    /// Time between two heartbeats; none: never.
    pub sys_heartbeat_interval: Option<Duration>,
    /// To whom clients prove who they are.
    pub access_chain: AccessChain,
    /// Where that is checked.
    pub auth: AuthSettings,
    /// The log level.
    pub log_levels: LogLevels,
    /// Who reads the configuration again when asked.
    pub reload: mpsc::Sender<ReloadRequest>,
    /// What tells of the store, if there is one.
    pub store: Option<StoreWatch>,
    /// Where copies of it go.
    pub checkpoints: Checkpoints,
    /// What is remembered and told to operators.
    pub monitoring: MonitoringSettings,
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
        let authorizer =
            ExternalAuthorizer::new(mailboxes.to_shards.clone(), settings.auth.timeout);
        let (denials, aggregator) = Denials::new();
        tokio::spawn(aggregator.run());
        let auth = AuthWorkers::open(
            settings.auth,
            settings.access_chain.clone(),
            &mailboxes.to_shards,
            denials.clone(),
        );
        let auth = auth.map_err(StartError::Thread)?;
        let (turns, auth_counters) = (mailboxes.turns.clone(), auth.counters());
        let dispatcher = dispatcher::start(mailboxes, auth, authorizer, denials.clone());
        let access = LiveAccess::new(settings.access_chain, dispatcher.clone(), shards);
        let data_dir = settings.monitoring.data_dir;
        let shared = Arc::new(Shared::from(Components {
            node: RwLock::new(settings.node),
            ready: AtomicBool::new(false),
            most: Mutex::default(),
            turns,
            auth_counters,
            access: Arc::new(access),
            dispatcher,
            denials,
            shards,
            store: settings.store,
            metrics_sources: Mutex::default(),
            checkpoints: settings.checkpoints,
            archives: Archives::new(data_dir.as_deref()),
            history: MetricHistory::open(data_dir.as_deref()),
            alarms: Alarms::open(data_dir.as_deref(), settings.monitoring.alarms),
            log_levels: settings.log_levels,
            reload: settings.reload,
            config: RwLock::new(Arc::new([])),
            configuration: Configuration::new(data_dir),
            cluster: OnceLock::new(),
        }));
        publisher::start(
            &shared,
            settings.sys_heartbeat_interval,
            settings.sys_msg_interval,
        );
        warnings::start(&shared);
        sampler::start(&shared);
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
        if let Some(endpoint) = endpoint {
            tokio::spawn(http::serve(endpoint, cors.guard(router.clone())));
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
    pub fn broker(&self) -> BrokerHandle {
        BrokerHandle::new(Arc::clone(&self.shared))
    }

    /// Says which values of the configuration hold from now on.
    pub fn set_config(&self, values: Vec<Effective>) {
        *write_locked(&self.shared.config) = values.into();
    }

    /// Stops the tasks that have pushed metrics and spans so far, and remembers these in their place.
    pub fn set_exporters(&self, tasks: Vec<AbortHandle>) {
        let mut exporters = locked(&self.exporters);
        for former in core::mem::replace(&mut *exporters, tasks) {
            former.abort();
        }
    }

    /// Says which listeners are open from now on.
    pub fn set_listeners(&self, listeners: Vec<BoundListener>) {
        write_locked(&self.shared.node).listeners = listeners;
    }

    /// Has these decide about clients, also about those that are connected. When this is over, every shard does,
    /// unless it has been silent for a second. While listeners change, `before` is what has held until then: see
    /// [`broker_access::PolicyTransition`].
    pub async fn change_access(&self, before: Option<Arc<Policy>>, access_chain: AccessChain) {
        self.shared.access.change(before, access_chain).await;
    }

    /// Has slow subscribers be kept from now on, or not. A shard that is silent for a second learns of it later.
    pub async fn keep_slow(&self, settings: Option<SlowSettings>) {
        let broker = self.broker();
        for shard in broker.shards() {
            let query = AdminQuery::KeepSlow(settings.clone());
            // Whatever it answers, it does so.
            _ = broker.inquire(shard, query).await;
        }
    }

    /// Keeps the process's memory below `budget` bytes from now on.
    pub fn limit_memory(&self, budget: u64) {
        tokio::spawn(memory_limit::watch(self.shared.dispatcher.clone(), budget));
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
        let access = Arc::clone(&self.shared.access);
        let initial =
            configuration::initial_state(self.shared.configuration.data_dir.clone()).await;
        let routes = configuration::routes(Arc::clone(&self.shared), self.router.clone());
        let cluster = Cluster::start(start, ports, access, initial, routes).await?;
        tokio::spawn(configuration::follow(
            Arc::clone(&self.shared),
            cluster.consensus.clone(),
        ));
        let address = cluster.address();
        _ = self.shared.cluster.set(cluster);
        Ok(address)
    }

    /// Returns when the shards admit clients. With a closed [`crate::JoinGate`], that is when the cluster's configuration, users,
    /// bans and rules are in force and this node is a member of the group, or after `wait` if the cluster is not found.
    pub async fn until_joined(&self, wait: Duration) {
        configuration::until_joined(&self.shared, wait).await;
    }

    /// Makes sure that the other nodes can change the configuration without this one. Takes up to 6 seconds.
    pub async fn hand_over(&self) {
        if let Some(cluster) = self.shared.cluster.get() {
            cluster.consensus.hand_over().await;
        }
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
