//! Applies configuration changes at run time. Settings that cannot be reloaded wait for a restart.

mod accounts;
mod changes;
mod changes_file;
mod engine_settings;
mod layers;
mod protection;
mod report;
mod requests;
mod restart;
mod shared;
#[cfg(test)]
mod tests;
mod values;
mod watcher;

use core::mem;
use core::time::Duration;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use broker_access::PolicyDiff;
use broker_api::{Accounts, Keys};
use broker_config::{
    Changes, Config, Effective, FileSnapshot, Loaded, NodeConfig, Protection, TenantsConfig,
};
use broker_control::{
    BrokerHandle, ConfigAction, Control, MemoryAllowance, ReloadRequest, WebhookTargets,
};
use broker_integration::{Catalog, Integration};
use shard_runtime::{BoundListener, ListenerPlan, Listeners};
use tokio::signal::unix::Signal;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tracing::{info, warn};

use self::changes_file::ChangesFile;
pub(crate) use self::engine_settings::EngineSettings;
use self::protection::ProtectionRecord;
use self::report::{Report, changed_listeners};
use self::watcher::Watcher;
use crate::access::Access;
use crate::api_keys::ApiKeys;
use crate::file_watch::{FileWatch, POLL_INTERVAL};
use crate::ocsp::OcspFetcher;
use crate::revocation_lists::CrlFetcher;
use crate::run::alarm_limits;
use crate::transports::{Certificates, transports};
use crate::{access, cluster, data_dir, environment, logging, startup_log, telemetry};

/// How often ticket keys, downloads, stopped listeners and `changes.json` are attended to.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(10);

/// The reloadable state of a running broker.
pub(crate) struct Reload {
    /// The configuration file, if any.
    file: Option<PathBuf>,
    /// The values at startup.
    started: Arc<[Effective]>,
    started_config: Arc<Config>,
    protection: ProtectionRecord,
    /// The configured log level, which a temporary override may hide.
    log_level: String,
    /// The file as of the last reload. Run-time changes build on this, not on later edits.
    written: FileSnapshot,
    /// The configuration last applied, including values that wait for a restart.
    config: Arc<Config>,
    engine: EngineSettings,
    /// Present once it runs.
    broker: Option<BrokerHandle>,
    /// Authentication, authorization and bans.
    access: Access,
    api_keys: ApiKeys,
    certificates: Certificates,
    integration: Integration,
    ocsp_fetcher: OcspFetcher,
    crl_fetcher: CrlFetcher,
    watcher: Watcher,
    /// None while they are being changed.
    listeners: Option<Listeners>,
    /// Whether the broker was started without a cluster.
    is_standalone: bool,
    /// The cluster's values that were last applied.
    shared: Option<Arc<Changes>>,
    /// The cluster's latest values, while they fail on this node.
    unapplied: Option<Arc<Changes>>,
    changes_file: ChangesFile,
    /// The keys whose values this node had before it joined, and which differ from the cluster's.
    inherited: Vec<String>,
    /// Whether the current request may be refused for lack of memory.
    is_budgeted: bool,
}

/// Whether to reread the user, ACL, ban and API key files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reread {
    /// Always.
    Always,
    /// Only if their settings changed.
    IfChanged,
}

impl Reload {
    /// Takes ownership of the components that startup built from `loaded`.
    pub(crate) fn new(
        file: Option<&Path>,
        loaded: &Loaded,
        (access, api_keys, certificates): (Access, ApiKeys, Certificates),
        (listeners, engine, integration): (Option<Listeners>, EngineSettings, Integration),
    ) -> Self {
        api_keys.live.set_access_lists(loaded.access_lists.clone());
        data_dir::record_access(
            &loaded.config.node.data_dir,
            &loaded.written,
            &loaded.overrides,
        );
        let config = Arc::new(loaded.config.clone());
        Self {
            file: file.map(Path::to_owned),
            started: loaded.values.as_slice().into(),
            started_config: Arc::clone(&config),
            protection: ProtectionRecord::new(&config),
            log_level: loaded.config.log.level.to_string(),
            written: loaded.written.clone(),
            config,
            engine,
            broker: None,
            access,
            api_keys,
            certificates,
            integration,
            ocsp_fetcher: OcspFetcher::default(),
            crl_fetcher: CrlFetcher::default(),
            watcher: Watcher::default(),
            listeners,
            is_standalone: loaded.config.cluster.key_file.is_empty(),
            shared: None,
            unapplied: None,
            changes_file: ChangesFile::open(loaded.config.node.data_dir.as_ref()),
            inherited: Vec::new(),
            is_budgeted: true,
        }
    }

    /// Watches credential files, and serves SIGHUP and configuration requests from the API.
    pub(crate) async fn run(
        mut self,
        control: &Control,
        hangups: &mut Signal,
        requests: &mut mpsc::Receiver<ReloadRequest>,
    ) -> ! {
        self.broker = Some(control.broker());
        tokio::spawn(control.broker().watch_streams());
        self.publish_access_digests(control);
        let mut ticker = tokio::time::interval(MAINTENANCE_INTERVAL);
        let mut polls = tokio::time::interval(POLL_INTERVAL);
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = polls.tick() => Box::pin(self.watch_files(control)).await,
                _ = ticker.tick() => {
                    self.certificates.rotate_ticket_keys().await;
                    self.ocsp_fetcher.poll(self.certificates.ocsp_targets()).await;
                    self.crl_fetcher.poll(self.certificates.crl_caches()).await;
                    self.certificates.write_secrets();
                    self.close_drained_listeners().await;
                    self.changes_file.tick();
                }
                _ = hangups.recv() => {
                    drop(Box::pin(self.serve(ConfigAction::Read, control)).await);
                    self.publish_access_digests(control);
                }
                Some(request) = requests.recv() => {
                    // The requester may have gone away.
                    drop(request.answer.send(Box::pin(self.serve(request.action, control)).await));
                    self.publish_access_digests(control);
                }
            }
        }
    }

    /// Lets the nodes of a cluster compare the access settings in force.
    fn publish_access_digests(&self, control: &Control) {
        if !self.is_standalone {
            let broker = control.broker();
            let digests = access::digests(&self.config, &broker.config(), &self.access.files);
            broker.set_access_digests(digests);
        }
    }

    /// Closes the sockets of stopped listeners once their last clients have left.
    async fn close_drained_listeners(&mut self) {
        let draining = self.listeners.take_if(|listeners| listeners.is_draining());
        let Some(mut listeners) = draining else {
            return;
        };
        let close = move || {
            let result = listeners.close_drained();
            (listeners, result)
        };
        if let Ok((listeners, result)) = tokio::task::spawn_blocking(close).await {
            self.listeners = Some(listeners);
            if let Err(error) = result {
                warn!(code = "sockets_left_open", %error, "Could not close the sockets of stopped listeners");
            }
        }
    }

    /// Keeps the running values of sections that need a restart, and reports what changed.
    fn reconcile(&self, config: Config, values: &[Effective]) -> anyhow::Result<(Config, Report)> {
        // The data directory is fixed at startup.
        let node = NodeConfig {
            weight: config.node.weight,
            ..self.config.node.clone()
        };
        self.engine.zones_with(&config)?;
        // Mount points and attributes must suit the isolation that the shards have.
        let tenants = TenantsConfig {
            attribute: self.config.tenants.attribute.clone(),
            isolate: self.config.tenants.isolate,
            ..config.tenants
        };
        let config = Config {
            node,
            tenants,
            ..config
        };
        let applied = self.broker.as_ref().map(BrokerHandle::config);
        let report = Report {
            changed: changed_listeners(&self.config, &config),
            for_new_connections: applied.and_then(|it| changes::for_new_connections(&it, values)),
            notes: Vec::from_iter(telemetry::unapplied(&self.config, &config)),
            needs_restart: changes::needs_restart(&self.started, values),
            ..Report::default()
        };
        Ok((config, report))
    }

    /// The memory that one step of the current request may take, if that is limited.
    fn allowance(&self) -> Option<MemoryAllowance> {
        self.is_budgeted.then(MemoryAllowance::default)
    }

    /// Loads the file as of the last reload with `changes`, on a blocking thread, because that compiles patterns.
    async fn load_snapshot(&self, changes: Arc<Changes>) -> anyhow::Result<Loaded> {
        let written = self.written.clone();
        let load = move || broker_config::load_snapshot(&written, &changes, environment());
        let loaded = tokio::task::spawn_blocking(load).await?;
        loaded.map_err(|error| anyhow!("{error}"))
    }

    /// Loads access control on a blocking thread, because a large user file is slow to read.
    async fn read_access(&self, config: &Config, reread: Reread) -> anyhow::Result<Access> {
        if reread == Reread::IfChanged && access::is_equivalent(config, &self.config) {
            return Ok(self.access.clone());
        }
        let config = config.clone();
        let dynamic = self.access.control.dynamic.clone();
        let former = Arc::clone(&self.access.policy);
        let load = move || access::load(&config, &dynamic, Some(&former));
        let read = if self.is_budgeted {
            tokio::task::spawn_blocking(move || MemoryAllowance::for_patterns(load))
        } else {
            tokio::task::spawn_blocking(load)
        };
        read.await?
    }

    /// The settings that the shards would have with `config`.
    async fn changed_engine(&self, config: &Config) -> anyhow::Result<EngineSettings> {
        let changed = self.engine.changed(&self.config, config, self.allowance());
        changed.await
    }

    /// Imports the bootstrap users, unless that was done before.
    async fn bootstrap_users(&self, config: &Config) -> anyhow::Result<()> {
        let (config, dynamic) = (config.clone(), self.access.control.dynamic.clone());
        tokio::task::spawn_blocking(move || access::bootstrap_users(&config, &dynamic.users))
            .await?
    }

    /// Loads the API keys; `None` if they need no reload.
    fn read_keys(
        &self,
        config: &Config,
        reread: Reread,
    ) -> anyhow::Result<Option<(Keys, FileWatch)>> {
        let is_watched = |it: &Config| it.authentication_settings.watch_files;
        let is_read = reread == Reread::Always
            || config.api.key_file != self.config.api.key_file
            || is_watched(config) != is_watched(&self.config);
        is_read.then(|| self.api_keys.read(config)).transpose()
    }

    /// Loads the alarm webhooks; `None` if they need no reload.
    fn read_webhooks(
        &self,
        config: &Config,
        reread: Reread,
    ) -> anyhow::Result<Option<WebhookTargets>> {
        let is_read =
            reread == Reread::Always || config.alarms.webhooks != self.config.alarms.webhooks;
        is_read.then(|| telemetry::webhooks(config)).transpose()
    }

    /// Rereads the configuration file and applies it.
    async fn reload(&mut self, control: &Control) -> anyhow::Result<Report> {
        // A key that was deleted from its file is revoked even if the rest fails, which also reports an error here.
        if let Ok(keys) = self.api_keys.read(&self.config) {
            self.api_keys.replace(keys);
        }
        let (file, changes) = (self.file.clone(), self.stored_changes()?);
        let load = move || broker_config::load_changed(file.as_deref(), &changes, environment());
        let loaded = tokio::task::spawn_blocking(load).await?;
        let loaded = loaded.map_err(|error| anyhow!("{error}"))?;
        self.check_feature_level(&loaded.config)?;
        // A truncated file would otherwise move the listeners now, and lose the data at the next start.
        let own_keys = changes::omitted_node_keys(&self.started, &loaded.values);
        if let Some(keys) = own_keys {
            bail!(
                "the file no longer has {keys}; put that back, or write the default if it is intended"
            );
        }
        let last = &self.protection.last;
        let written_out = last.check_written_out(&loaded.config, &loaded.values);
        written_out.map_err(anyhow::Error::msg)?;
        let mut notes = self.check_streams(&loaded.config).await?;
        let catalog = self.integration.prepare(&loaded.config, None).await;
        let catalog = catalog.map_err(anyhow::Error::msg)?;
        let risks = self
            .risks(&loaded.config, (&catalog, false), Vec::new())
            .await;
        let (overrides, warnings) = (loaded.overrides.clone(), loaded.warnings.clone());
        notes.extend(overrides.iter().map(ToString::to_string));
        notes.extend(warnings.iter().map(ToString::to_string));
        notes.extend(settings_warnings(&loaded.config).await);
        notes.extend(catalog.warnings());
        let applied = self.apply(loaded, (catalog, false), Reread::Always, control);
        let mut report = Box::pin(applied).await?;
        startup_log::config_warnings(&overrides, &warnings);
        report.notes.extend(notes);
        report.risks = risks;
        Ok(report)
    }

    /// Applies a configuration with its compiled data integration catalog, or fails without applying it.
    async fn apply(
        &mut self,
        loaded: Loaded,
        (catalog, is_explicit): (Catalog, bool),
        reread: Reread,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let Loaded {
            config,
            values,
            written,
            access_lists,
            overrides,
            ..
        } = loaded;
        let protection = Protection::of(&config);
        let (config, mut report) = self.reconcile(config, &values)?;
        let api_keys = self.read_keys(&config, reread)?;
        let accounts = Accounts::read(&config)?;
        telemetry::check_exporters(&config)?;
        let webhooks = self.read_webhooks(&config, reread)?;
        let (transports, certificates) = transports(&config, Some(&self.certificates))?;
        let engine = self.changed_engine(&config).await?;
        let plan = || engine.listener_plans(&config, transports);
        let planned = (!report.changed.is_empty()).then(plan).transpose()?;
        let mut access = self.read_access(&config, reread).await?;
        self.bootstrap_users(&config).await?;
        if !Arc::ptr_eq(&access.policy, &self.access.policy) {
            access.control.inherit(&self.access.control);
        }
        let slow = config.slow_subs.settings();
        set_log_outputs(&config).await?;
        if let Some(plans) = planned {
            let bound = self
                .switch_listeners(plans, &engine, &access, control)
                .await?;
            for name in &report.changed {
                startup_log::listener(name, &bound, &config);
            }
            control.set_listeners(bound);
        }
        self.apply_settings(&config, engine, control).await?;
        if let Some(webhooks) = webhooks {
            control.broker().set_webhooks(webhooks);
        }
        self.api_keys.live.set_accounts(accounts);
        self.api_keys.live.set_access_lists(access_lists);
        self.certificates = certificates;
        (self.config, self.written) = (Arc::new(config), written);
        self.protection.set(protection);
        access.control.set_tenant_limits(&self.config.tenants);
        self.replace_access(access, control).await;
        if let Some(api_keys) = api_keys {
            self.api_keys.replace(api_keys);
        }
        self.certificates.rotate_ticket_keys().await;
        let notes = self.integration.apply(catalog, is_explicit).await;
        report.notes.extend(notes);
        let streams = self.config.stream_definitions();
        control.broker().set_streams(streams).await;
        control.track_slow_subscribers(slow).await;
        self.change_cluster(control);
        self.apply_log_level(control)?;
        data_dir::record_access(&self.config.node.data_dir, &self.written, &overrides);
        control.set_overrides(overrides);
        control.set_pending_config(&report.needs_restart, &values);
        let values = changes::effective_values(&self.started, values);
        control.set_config(Arc::clone(&self.config), values);
        Ok(report)
    }

    fn apply_log_level(&mut self, control: &Control) -> anyhow::Result<()> {
        let log_level = self.config.log.level.to_string();
        if log_level != self.log_level {
            let changed = control.broker().set_log_level(&log_level);
            changed.map_err(|problem| anyhow!("`log.level`: {problem}"))?;
            self.log_level = log_level;
        }
        Ok(())
    }

    /// Changes the listeners, once the shards have the zones and the access policy that they need.
    async fn switch_listeners(
        &mut self,
        plans: Vec<ListenerPlan>,
        engine: &EngineSettings,
        access: &Access,
        control: &Control,
    ) -> anyhow::Result<Vec<BoundListener>> {
        if let Some(settings) = self.engine.with_new_zones(engine) {
            control.change_settings(settings).await;
        }
        let before = Arc::clone(&self.access.policy);
        let access_chain = access.control.clone();
        control.change_access(Some(before), access_chain).await;
        let changed = self.change_listeners(plans).await;
        if changed.is_err() {
            self.activate_access(control).await;
            set_log_outputs(&self.config).await?;
        }
        changed
    }

    /// Applies the settings of the exporters, the shards, the alarms and the `$SYS` topics.
    async fn apply_settings(
        &mut self,
        config: &Config,
        engine: EngineSettings,
        control: &Control,
    ) -> anyhow::Result<()> {
        if !Arc::ptr_eq(&engine.settings, &self.engine.settings) {
            control.change_settings(Arc::clone(&engine.settings)).await;
        }
        self.engine = engine;
        control.set_alarm_limits(alarm_limits(&config.alarms));
        let topics = &config.sys_topics;
        if *topics != self.config.sys_topics {
            let intervals = [topics.sys_heartbeat_interval, topics.sys_msg_interval];
            let [heartbeat, metrics] = intervals.map(|limit| limit.finite().map(|it| it.0));
            control.set_sys_intervals(heartbeat, metrics);
        }
        telemetry::apply(&self.config, config, control)
    }

    /// Applies the discovery, weight and TLS settings of the cluster.
    fn change_cluster(&self, control: &Control) {
        let (config, certificates) = (&self.config, self.certificates.cluster());
        let tls = cluster::tls(config, certificates);
        control.change_cluster(cluster::discovery(config), config.node.weight, tls);
    }

    async fn replace_access(&mut self, access: Access, control: &Control) {
        let former = mem::replace(&mut self.access, access);
        self.activate_access(control).await;
        retire_access(former, self.access.clone());
    }

    /// Activates [`Self::access`].
    async fn activate_access(&self, control: &Control) {
        let access_chain = self.access.control.clone();
        control.change_access(None, access_chain).await;
    }

    /// Reconfigures the listeners on a blocking thread.
    async fn change_listeners(
        &mut self,
        plans: Vec<ListenerPlan>,
    ) -> anyhow::Result<Vec<BoundListener>> {
        let mut listeners = self
            .listeners
            .take()
            .context("a previous change is still in progress")?;
        let change = move || {
            let changed = listeners.change(plans);
            (listeners, changed)
        };
        let (listeners, changed) = tokio::task::spawn_blocking(change).await?;
        let bound = listeners.bound();
        self.listeners = Some(listeners);
        changed?;
        Ok(bound)
    }
}

/// The warnings about the settings, from a blocking thread, because they read files.
async fn settings_warnings(config: &Config) -> Vec<String> {
    let config = config.clone();
    let found = tokio::task::spawn_blocking(move || crate::warnings::of_settings(&config));
    found.await.unwrap_or_default()
}

/// Changes the log's outputs on a blocking thread.
async fn set_log_outputs(config: &Config) -> anyhow::Result<()> {
    let (log, data_dir) = (config.log.clone(), PathBuf::from(&config.node.data_dir));
    tokio::task::spawn_blocking(move || logging::set_outputs(&log, &data_dir)).await?
}

/// Drops `access` on a blocking thread, because freeing many users is slow.
fn drop_in_background(access: Access) {
    drop(tokio::task::spawn_blocking(move || drop(access)));
}

/// Logs the differences and drops `former`, on a blocking thread.
fn retire_access(former: Access, present: Access) {
    drop(tokio::task::spawn_blocking(move || {
        if !Arc::ptr_eq(&former.policy, &present.policy) {
            log_access_changes(&former, &present);
        }
    }));
}

/// Logs the added and removed bans, rules and users. File edits bypass the audit log, so this is
/// their only record.
fn log_access_changes(former: &Access, present: &Access) {
    let policies = (&*former.policy, &*present.policy);
    let chains = (&*former.control.chain, &*present.control.chain);
    for (what, diff) in [
        ("bans", PolicyDiff::of_bans(policies.0, policies.1)),
        ("rules", PolicyDiff::of_rules(policies.0, policies.1)),
        ("users", PolicyDiff::of_users(chains.0, chains.1)),
    ] {
        if !diff.is_empty() {
            let PolicyDiff { new, gone } = diff;
            info!(code = "access_changed", what, %new, %gone, "Users, ACL rules or bans in files have changed");
        }
    }
}
