//! The life cycle of a node's extensions.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::SystemTime;

use broker_config::Config;
use broker_control::{AccessHooks, BrokerHandle};
use futures_util::future::join_all;
use shard_rules::{Hook, HookMessage};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use wire_message::{Expiry, Instant, MessageRef, Provenance, PublisherId};

use crate::chain::Chain;
use crate::executor::{Executor, lock};
use crate::exhook::Servers;
use crate::{Extensions, Folder, PluginEntry, Server, fetch, metrics, monitor};

/// A shared handle to the plugins and ExHook servers of a node.
#[derive(Clone, Debug)]
pub struct Plugins(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    node: Arc<Node>,
    extensions: watch::Sender<Arc<Extensions>>,
    /// The hooks that access control uses. Locked during an update, so that the latest one wins.
    applied_chain: tokio::sync::Mutex<Option<Arc<Chain>>>,
    /// The hooks that access control started with.
    initial_chain: Mutex<Option<Arc<Chain>>>,
}

/// The state that all extensions of a node share.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) cluster: String,
    pub(crate) started: SystemTime,
    pub(crate) shards: usize,
    pub(crate) folder: Folder,
    pub(crate) executor: Executor,
    pub(crate) broker: OnceLock<BrokerHandle>,
    /// Notified when an ExHook server changes its registration.
    pub(crate) registered: Notify,
}

impl core::fmt::Debug for Node {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&self.name)
    }
}

impl Node {
    /// Publishes what a hook has produced outside of a shard.
    pub(crate) async fn publish(&self, messages: Vec<HookMessage>) {
        for message in messages {
            let message = MessageRef {
                topic: message.topic.as_ref(),
                payload: &message.payload,
                properties: &[],
                qos: message.qos,
                retain: message.retain,
                expiry: Expiry::NEVER,
                received_at: Instant::ZERO,
                publisher: PublisherId::BROKER,
                provenance: Provenance::NONE,
            };
            if let Some(broker) = self.broker.get() {
                broker.publish(message.to_message()).await;
            }
        }
    }
}

impl Plugins {
    /// Creates the handle. It has no extensions until [`Self::select`].
    #[must_use]
    pub fn new(config: &Config, shards: usize) -> Self {
        let node = Node {
            name: config.node.name.clone(),
            cluster: config.cluster.name.clone(),
            started: SystemTime::now(),
            shards,
            folder: Folder::new(&config.node.data_dir),
            executor: Executor::default(),
            broker: OnceLock::new(),
            registered: Notify::new(),
        };
        Self(Arc::new(Shared {
            node: Arc::new(node),
            extensions: watch::Sender::default(),
            applied_chain: tokio::sync::Mutex::default(),
            initial_chain: Mutex::default(),
        }))
    }

    /// The package directory.
    #[must_use]
    pub fn folder(&self) -> &Folder {
        &self.0.node.folder
    }

    /// The active extensions.
    #[must_use]
    pub fn extensions(&self) -> Arc<Extensions> {
        Arc::clone(&self.0.extensions.borrow())
    }

    /// Loads and starts the plugins of `config` that differ from `previous`, which blocks. Nothing calls them yet.
    ///
    /// # Errors
    ///
    /// The first error, with its key.
    pub fn compile(&self, config: &Config, previous: &Extensions) -> Result<Extensions, String> {
        Extensions::compile(config, previous, &self.0.node)
    }

    /// Fetches the packages that `config` names and this node lacks.
    ///
    /// # Errors
    ///
    /// A package cannot be stored. [`Self::compile`] reports one that no node has.
    pub async fn fetch_missing(&self, config: &Config) -> Result<(), String> {
        let (Some(broker), extensions) = (self.0.node.broker.get(), self.extensions()) else {
            return Ok(());
        };
        for document in &config.plugins.installed.0 {
            let is_new = |entry: &PluginEntry| {
                let mut loaded = extensions.plugins.iter();
                loaded.all(|it| it.entry.sha256 != entry.sha256)
            };
            let Some(entry) = PluginEntry::parse(&document.value).ok().filter(is_new) else {
                continue;
            };
            let (folder, sha256) = (self.folder().clone(), entry.sha256.clone());
            let exists = spawn_blocking(move || folder.archive(&sha256).is_ok()).await;
            if exists.is_ok_and(|exists| !exists)
                && let Some(archive) = fetch::fetch(broker, &entry.sha256).await
            {
                let folder = self.folder().clone();
                let stored = spawn_blocking(move || folder.store(&archive)).await;
                let stored = stored.unwrap_or_else(|error| Err(error.into()));
                stored
                    .map_err(|error| format!("store the package of `{}`: {error}", entry.name))?;
            }
        }
        Ok(())
    }

    /// Sets the extensions that the node starts with.
    pub fn select(&self, extensions: &Arc<Extensions>) {
        self.0.extensions.send_replace(Arc::clone(extensions));
    }

    /// The hooks for the shards, in call order.
    #[must_use]
    pub fn hooks(&self) -> Vec<Arc<dyn Hook>> {
        let extensions = self.extensions();
        let servers = Servers::new(&extensions, &self.0.node);
        let servers = servers.map(|servers| Arc::new(servers) as Arc<dyn Hook>);
        extensions.plugin_hooks().chain(servers).collect()
    }

    /// The initial hooks for access control.
    #[must_use]
    pub fn access_hooks(&self) -> Option<Arc<dyn AccessHooks>> {
        let chain = Arc::new(Chain::new(&self.extensions(), &self.0.node));
        let chain = Some(chain).filter(|chain| !chain.is_empty());
        lock(&self.0.initial_chain).clone_from(&chain);
        chain.map(|chain| chain as _)
    }

    /// Connects to the ExHook servers, and starts to report logs, alarms and metrics.
    pub fn start(&self, broker: &BrokerHandle) {
        let (node, extensions) = (&self.0.node, self.0.extensions.subscribe());
        _ = node.broker.set(broker.clone());
        self.extensions().enabled_servers().for_each(Server::start);
        tokio::spawn(monitor::watch(broker.clone(), extensions.clone()));
        let alarms = broker.alarm_changes();
        let task = monitor::forward_alarms(Arc::downgrade(node), alarms, extensions.clone());
        tokio::spawn(task);
        broker.add_metrics(Box::new(move || metrics::families(&extensions.borrow())));
    }

    /// Activates `extensions` for access control. The caller gives the shards their [`Self::hooks`].
    pub async fn apply(&self, extensions: &Arc<Extensions>) {
        extensions.enabled_servers().for_each(Server::start);
        join_all(extensions.enabled_servers().map(|it| it.first_attempt())).await;
        self.select(extensions);
        self.update_access_hooks().await;
    }

    /// Waits until an ExHook server changes its registration, then updates the hooks of access control.
    pub async fn follow_registration(&self) {
        self.0.node.registered.notified().await;
        self.update_access_hooks().await;
    }

    async fn update_access_hooks(&self) {
        let mut applied_chain = self.0.applied_chain.lock().await;
        let previous = applied_chain
            .take()
            .or_else(|| lock(&self.0.initial_chain).take());
        let chain = Arc::new(Chain::new(&self.extensions(), &self.0.node));
        let is_same = previous.map_or(chain.is_empty(), |previous| chain.is_equivalent(&previous));
        if let Some(broker) = self.0.node.broker.get().filter(|_| !is_same) {
            broker.set_access_hooks(Arc::clone(&chain) as _).await;
        }
        *applied_chain = Some(chain);
    }

    /// Stops the servers and deletes the files that only `previous` used. Call it once no shard uses them.
    pub async fn retire(&self, previous: &Arc<Extensions>) {
        let (current, folder) = (self.extensions(), self.folder().clone());
        for server in previous.enabled_servers() {
            if !current.servers.iter().any(|it| Arc::ptr_eq(it, server)) {
                let mut others = current.enabled_servers();
                drop(server.stop(others.all(|it| it.settings.url != server.settings.url)));
            }
        }
        let previous = Arc::clone(previous);
        let clean = move || {
            for sha256 in previous.plugins.iter().map(|it| &it.entry.sha256) {
                if current.plugins.iter().all(|it| it.entry.sha256 != *sha256) {
                    folder.discard(sha256);
                }
            }
            for server in &previous.servers {
                if current
                    .servers
                    .iter()
                    .all(|it| it.settings.name != server.settings.name)
                {
                    server.forget_registration();
                }
            }
        };
        // It fails only when the process ends.
        _ = spawn_blocking(clean).await;
    }

    /// Tells the ExHook servers that the node stops.
    pub async fn stop(&self) {
        let extensions = self.extensions();
        join_all(extensions.enabled_servers().map(|it| it.stop(true))).await;
    }
}
