//! Applies a catalog to the shards, the workers and the bridges.

mod discards;
mod removed;
mod rule_sets;

use core::fmt;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};

use broker_config::Config;
use broker_connectors::{Bridges, BufferFull};
use broker_control::{BrokerHandle, MemoryAllowance};
use broker_formats::{CompiledSchema, JqPool, SchemaCompiler, SchemaOrigin};
use broker_plugins::Plugins;
use shard_engine::{BufferTarget, Discard, RuleEffects, RuleSet};
use shard_rules::Variables;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use wire_message::{Seed, ShardId};

pub(crate) use self::rule_sets::RuleSets;
use crate::audit::AuditEvents;
use crate::blocking;
use crate::buffer::{Buffers, DEFERRED_PREFIX};
use crate::catalog::{Compiler, schema_error};
use crate::dead_letters::{self, Removals};
use crate::dry_run::DryRuns;
use crate::host::BridgeHost;
use crate::placement::{self, HistoryFile};
use crate::{Catalog, metrics, reports, worker};

pub(crate) const STOPPING: &str = "the broker is stopping";

/// The rules, schemas and bridges of a node. Clones share the state.
#[derive(Clone)]
pub struct Integration(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    compiler: Compiler,
    pub(crate) catalog: watch::Sender<Arc<Catalog>>,
    pub(crate) rule_sets: watch::Sender<RuleSets>,
    pub(crate) buffers: Arc<Buffers>,
    pub(crate) removals: Removals,
    pub(crate) bridges: Bridges,
    pub(crate) history: HistoryFile,
    pub(crate) dry_runs: DryRuns,
    pub(crate) audit: AuditEvents,
    pub(crate) broker: OnceLock<BrokerHandle>,
    /// The workers of deferred rules (those that call jq) by buffer name. Locked while the shards are updated, so that the latest set wins.
    deferred: tokio::sync::Mutex<BTreeMap<String, AbortHandle>>,
    /// The tasks that will purge removed buffers, by buffer name.
    purges: Mutex<BTreeMap<String, AbortHandle>>,
    editing: tokio::sync::Mutex<()>,
    /// Held while the catalog is replaced, so that a purge never meets a new buffer of the same name.
    applying: tokio::sync::Mutex<()>,
    /// Held while a schema is compiled ahead of its change, so that there is one such process at a time.
    precompiling: Arc<tokio::sync::Mutex<()>>,
}

impl fmt::Debug for Integration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Integration").finish_non_exhaustive()
    }
}

impl Integration {
    /// Compiles `config` for a node with `shards` shards. Nothing runs before [`Self::start`].
    ///
    /// # Errors
    ///
    /// The first error, with its key.
    pub fn new(
        config: &Config,
        shards: usize,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, String> {
        let compiler = Compiler {
            node: config.node.name.as_str().into(),
            shards,
            variables: Variables::new(environment),
            schemas: SchemaCompiler::default(),
            plugins: Plugins::new(config, shards),
            jq: Arc::new(JqPool::new(
                config.rule_engine.jq_function_default_timeout.0,
            )),
        };
        let catalog = compiler.compile(config, &Catalog::default(), SchemaOrigin::Start, None)?;
        compiler.plugins.select(&catalog.extensions);
        let buffers = Arc::new(Buffers::default());
        Ok(Self(Arc::new_cyclic(|shared| {
            let host = BridgeHost {
                shared: shared.clone(),
                buffers: Arc::clone(&buffers),
                workers: Mutex::default(),
            };
            Shared {
                bridges: Bridges::new(Arc::new(host), &compiler.node),
                history: HistoryFile::open(Path::new(&config.node.data_dir)),
                compiler,
                catalog: watch::Sender::new(Arc::new(catalog)),
                rule_sets: watch::Sender::default(),
                buffers,
                removals: Removals::default(),
                dry_runs: DryRuns::default(),
                audit: AuditEvents::default(),
                broker: OnceLock::new(),
                deferred: tokio::sync::Mutex::default(),
                purges: Mutex::default(),
                editing: tokio::sync::Mutex::default(),
                applying: tokio::sync::Mutex::default(),
                precompiling: Arc::default(),
            }
        })))
    }

    /// The rules that the shards start with.
    #[must_use]
    pub fn rule_set(&self) -> Arc<RuleSet> {
        self.0.rule_set(&self.catalog(), true)
    }

    /// Starts the workers and the bridges on the current runtime.
    pub async fn start(&self, broker: BrokerHandle) {
        let shared = &self.0;
        if let Some(store) = broker.store() {
            let shards = broker.cluster().map(|_| shared.compiler.shards);
            shared.buffers.attach(store, shards);
        }
        reports::start(shared, &broker);
        let (catalogs, buffers) = (shared.catalog.subscribe(), Arc::downgrade(&shared.buffers));
        broker.add_metrics(Box::new(move || {
            let catalog = Arc::clone(&catalogs.borrow());
            buffers
                .upgrade()
                .map_or_default(|it| metrics::families(&catalog, &it))
        }));
        // The broker handle must not keep alive what owns it.
        let weak = Arc::downgrade(shared);
        let families = |shared: Arc<Shared>| crate::bridge_metrics::families(&shared.bridges);
        broker.add_metrics(Box::new(move || weak.upgrade().map_or_default(families)));
        let weak = Arc::downgrade(shared);
        let outcomes =
            |shared: Arc<Shared>| crate::outcomes::all(&shared.catalog(), &shared.bridges);
        broker.add_outcomes(Box::new(move || weak.upgrade().map_or_default(outcomes)));
        let weak = Arc::downgrade(shared);
        let backlog = |shared: Arc<Shared>| crate::bridge_metrics::backlog(&shared.bridges);
        broker.set_backlog_source(Box::new(move || weak.upgrade().map_or_default(backlog)));
        self.plugins().start(&broker);
        _ = shared.broker.set(broker.clone());
        tokio::spawn(placement::follow(Arc::clone(shared), broker));
        tokio::spawn(reports::follow_registrations(self.clone()));
        shared.update_rule_sets();
        self.catalog().log_warnings(None);
        shared.run(&self.catalog(), &Catalog::default()).await;
        // Check every rule: one that no longer calls jq may still have buffered inputs.
        let (catalog, buffers) = (self.catalog(), Arc::clone(&shared.buffers));
        let waiting = blocking(move || {
            let ids = catalog.rules.values().map(|rule| Arc::clone(&rule.id));
            Ok(ids
                .filter(|id| buffers.is_stored(&deferred_buffer(id)))
                .collect())
        });
        shared
            .start_workers(waiting.await.unwrap_or_default())
            .await;
    }

    /// Compiles `config` without changing anything, except for fetching the plugin packages that this node lacks.
    ///
    /// # Errors
    ///
    /// The first error, with its key.
    pub async fn prepare(
        &self,
        config: &Config,
        allowance: Option<MemoryAllowance>,
    ) -> Result<Catalog, String> {
        self.plugins().fetch_missing(config).await?;
        let (shared, config) = (Arc::clone(&self.0), config.clone());
        let compiled = blocking(move || {
            shared.compiler.compile(
                &config,
                &shared.catalog(),
                SchemaOrigin::Change,
                allowance.as_ref(),
            )
        });
        let mut catalog = compiled.await?;
        catalog.truncations = self.0.truncations(&catalog).await;
        Ok(catalog)
    }

    /// Compiles the document of a schema while other changes go on. Keep the result until the change that adds the schema is
    /// answered: that then compiles nothing on this node.
    ///
    /// # Errors
    ///
    /// Why the schema is refused.
    pub async fn precompile_schema(
        &self,
        name: &str,
        document: &serde_json::Value,
    ) -> Result<Arc<CompiledSchema>, String> {
        let permit = Arc::clone(&self.0.precompiling).lock_owned().await;
        let (shared, name, document) = (Arc::clone(&self.0), name.to_owned(), document.clone());
        blocking(move || {
            // The work outlasts a request that is cancelled.
            let _permit = permit;
            let compiled =
                shared
                    .compiler
                    .schemas
                    .precompile(&name, &document, &shared.catalog().schemas);
            compiled.map_err(|error| schema_error(&error))
        })
        .await
    }

    /// Activates `catalog` for every message that arrives after this returns. Returns the [`Self::removal_warnings`].
    ///
    /// An explicit change deletes the buffers that `catalog` lacks. After any other, they get a grace period.
    pub async fn apply(&self, catalog: Catalog, is_explicit: bool) -> Vec<String> {
        let (shared, previous) = (&self.0, self.catalog());
        if catalog.is_equivalent(&previous) {
            return Vec::new();
        }
        let warnings = self.removal_warnings(&catalog, is_explicit);
        catalog.log_warnings(Some(&previous));
        let catalog = Arc::new(catalog);
        let applying = shared.applying.lock().await;
        shared.catalog.send_replace(Arc::clone(&catalog));
        drop(applying);
        shared.run(&catalog, &previous).await;
        self.plugins().apply(&catalog.extensions).await;
        shared.distribute().await;
        self.plugins().retire(&previous.extensions).await;
        for buffer in removed::buffers(&previous, &catalog) {
            shared.remove_buffer(buffer, is_explicit).await;
        }
        warnings
    }

    /// Reads the files of a connector, its actions and its sources again, and returns whether they have changed. It must not
    /// run concurrently with [`Self::apply`].
    ///
    /// # Errors
    ///
    /// Why a file is unusable. Nothing has changed then.
    pub async fn reread_connector(&self, id: &str) -> Result<bool, String> {
        let (current, id) = (self.catalog(), id.to_owned());
        let reread = move || current.plan.reread(&id).map_err(|error| error.to_string());
        let Some(plan) = blocking(reread).await? else {
            return Ok(false);
        };
        let mut catalog = Catalog::clone(&self.catalog());
        catalog.plan = plan;
        self.apply(catalog, false).await;
        Ok(true)
    }

    /// Stops the bridges. What they have finished is not sent again after the next start.
    pub async fn stop(&self) {
        self.0.bridges.shutdown();
        self.plugins().stop().await;
        if let Some(broker) = self.0.broker.get() {
            self.0.buffers.flush(broker).await;
            // The shards have passed the removals on to the store when they answer.
            broker.snapshot().await;
        }
    }

    /// The active catalog.
    #[must_use]
    pub fn catalog(&self) -> Arc<Catalog> {
        self.0.catalog()
    }

    /// The running connectors, actions and sources.
    #[must_use]
    pub fn bridges(&self) -> &Bridges {
        &self.0.bridges
    }

    /// The plugins and ExHook servers.
    #[must_use]
    pub fn plugins(&self) -> &Plugins {
        &self.0.compiler.plugins
    }

    /// Locks out other edits. Hold it for a whole read-modify-write of a configuration document.
    pub async fn edit(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.0.editing.lock().await
    }
}

/// The name of the buffer in which the inputs of a rule wait for a worker.
pub(crate) fn deferred_buffer(rule: &str) -> String {
    format!("{DEFERRED_PREFIX}{rule}")
}

impl Shared {
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.catalog.borrow())
    }

    /// Counts acknowledged messages that `holder` removes without delivering them.
    pub(crate) fn discard(&self, reason: Discard, count: u64, holder: &str) {
        if let Some(broker) = self.broker.get() {
            broker.discard(reason, count, holder);
        }
    }

    /// Starts the bridges and rule workers of `catalog`.
    async fn run(self: &Arc<Self>, catalog: &Catalog, previous: &Catalog) {
        self.count_rule_dead_letters(catalog, previous).await;
        for (name, _) in catalog.plan.actions() {
            // The action reports a store that can't be read.
            _ = self.buffers.queue(name).count().await;
            let dead_letters = self.buffers.queue(&dead_letters::buffer_name(name));
            _ = dead_letters.count().await;
        }
        placement::place(self, &catalog.plan).await;
        self.bridges.apply(catalog.plan.clone());
        let rules = catalog.rules.values().filter(|it| it.rule.needs_worker());
        self.start_workers(rules.map(|it| Arc::clone(&it.id)).collect())
            .await;
    }

    /// Starts the workers of these rules. One stays when its rule no longer calls jq, to finish the inputs that wait.
    pub(crate) async fn start_workers(self: &Arc<Self>, rules: Vec<Arc<str>>) {
        let mut tasks = self.deferred.lock().await;
        for id in rules {
            tasks.entry(deferred_buffer(&id)).or_insert_with(|| {
                tokio::spawn(worker::serve_deferred(Arc::clone(self), id)).abort_handle()
            });
        }
    }

    /// Gives shards and workers the current rules and dry runs.
    pub(crate) async fn distribute(&self) {
        let _one_at_a_time = self.deferred.lock().await;
        let set = self.update_rule_sets();
        if let Some(broker) = self.broker.get() {
            broker.set_rules(set).await;
        }
    }

    /// Has a shard apply `effects`, and returns when they are durable. Those of one `stream` use one shard.
    pub(crate) async fn submit(&self, stream: &str, effects: RuleEffects) -> Result<(), String> {
        self.deliver(stream, effects).await.map(drop)
    }

    /// Like [`Self::submit`], and returns whether a republished message had a subscriber, a stream or a queue.
    pub(crate) async fn deliver(&self, stream: &str, effects: RuleEffects) -> Result<bool, String> {
        let shard = Seed(0).hash(stream.as_bytes()) % self.compiler.shards.max(1) as u64;
        let (broker, shard) = (
            self.broker.get().ok_or(STOPPING)?,
            ShardId(u8::try_from(shard).unwrap_or(0)),
        );
        if effects.is_empty() {
            return Ok(false);
        }
        let has_matched = broker.apply_effects(shard, effects).await;
        has_matched.ok_or_else(|| STOPPING.to_owned())
    }

    /// The buffer of an action, unless that is disabled.
    pub(crate) fn target(&self, catalog: &Catalog, action: &str) -> Option<BufferTarget> {
        let (_, policy) = catalog
            .plan
            .actions()
            .find(|(name, policy)| *name == action && policy.enable)?;
        Some(self.buffer(
            action,
            policy.max_bytes,
            policy.when_full == BufferFull::Refuse,
        ))
    }

    fn buffer(&self, name: &str, bytes_max: u64, refuses: bool) -> BufferTarget {
        let queue = self.buffers.queue(name);
        BufferTarget {
            name: Arc::clone(&queue.name),
            level: Arc::clone(&queue.level),
            bytes_max,
            refuses,
        }
    }
}
