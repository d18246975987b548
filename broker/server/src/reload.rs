//! The configuration read again while the broker runs: listeners, users, rules and bans follow it, everything
//! else waits for the next start.

mod accounts;
mod changes;
mod layers;
mod report;
mod requests;
mod restart;
mod shared;
#[cfg(test)]
mod tests;
mod values;

use core::mem;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use broker_access::PolicyDiff;
use broker_api::{Accounts, Keys};
use broker_config::{Changes, Config, Effective, Loaded, NodeConfig, Written};
use broker_control::{ConfigAction, Control, ReloadRequest};
use broker_integration::{Catalog, Integration};
use shard_runtime::{BoundListener, ListenerPlan, Listeners};
use tokio::signal::unix::Signal;
use tokio::sync::mpsc;
use tracing::{info, warn};

use self::report::{Report, changed_listeners};
use crate::access::Access;
use crate::api_keys::ApiKeys;
use crate::listeners::plans;
use crate::ocsp::Fetcher;
use crate::revocation_lists::ListFetcher;
use crate::transports::{Certificates, LOOK_INTERVAL, transports};
use crate::{access, cluster, environment, startup_log, telemetry};

/// What can change while the broker runs.
pub(crate) struct Reload {
    /// Where the configuration is read from, if from anywhere but the environment.
    file: Option<PathBuf>,
    /// What the broker was started with.
    started: Vec<Effective>,
    /// That of the log, unless somebody has changed it until the next start.
    log_level: String,
    /// What the file said when it was read last: changes are built on that, whatever the file says by now.
    written: Written,
    /// What holds, but for what waits for the next start.
    config: Config,
    /// What decides about clients.
    access: Access,
    api_keys: ApiKeys,
    certificates: Certificates,
    integration: Integration,
    fetcher: Fetcher,
    list_fetcher: ListFetcher,
    /// None while they are being changed.
    listeners: Option<Listeners>,
    /// Whether the broker was started without a cluster.
    is_alone: bool,
    /// The cluster's values that were put in force last.
    shared: Option<Changes>,
    /// The text that a change last wrote to `changes.json`, and its parsed form.
    stored: Option<(String, Changes)>,
    /// The keys that this node has brought into a cluster with another configuration.
    brought: Vec<String>,
}

/// What becomes of users, rules, bans and keys in files that the configuration names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Named {
    /// They are read again.
    Read,
    /// They stay as they were read, unless the configuration has something new to say of them.
    Stay,
}

impl Reload {
    /// What was read from `file`, and what was made of it.
    pub(crate) fn new(
        file: Option<&Path>,
        loaded: &Loaded,
        (access, api_keys, certificates): (Access, ApiKeys, Certificates),
        (listeners, integration): (Option<Listeners>, Integration),
    ) -> Self {
        api_keys.live.set_access_lists(loaded.access_lists.clone());
        Self {
            file: file.map(Path::to_owned),
            started: loaded.values.clone(),
            log_level: loaded.config.log.level.to_string(),
            written: loaded.written.clone(),
            config: loaded.config.clone(),
            access,
            api_keys,
            certificates,
            integration,
            fetcher: Fetcher::default(),
            list_fetcher: ListFetcher::default(),
            listeners,
            is_alone: loaded.config.cluster.key_file.is_empty(),
            shared: None,
            stored: None,
            brought: Vec::new(),
        }
    }

    /// Reads certificates again when their files change, and everything when somebody wants it: by SIGHUP or
    /// through the control endpoint.
    pub(crate) async fn run(
        mut self,
        control: &Control,
        hangups: &mut Signal,
        requests: &mut mpsc::Receiver<ReloadRequest>,
    ) -> ! {
        let streams = self.config.stream_definitions();
        control.broker().set_streams(streams).await;
        let mut look = tokio::time::interval(LOOK_INTERVAL);
        loop {
            tokio::select! {
                _ = look.tick() => {
                    self.fetcher.look(self.certificates.wanted()).await;
                    if self.certificates.renew(false) {
                        self.change_cluster(control);
                    }
                    control.set_certificates(self.certificates.ends());
                    self.list_fetcher.look(self.certificates.lists()).await;
                    self.certificates.write_secrets();
                    self.tidy().await;
                }
                _ = hangups.recv() => drop(Box::pin(self.serve(ConfigAction::Read, control)).await),
                // Whoever went away needs no answer.
                Some(request) = requests.recv() => drop(request.answer.send(Box::pin(self.serve(request.action, control)).await)),
            }
        }
    }

    /// Closes what closed listeners had left open for their clients, once those have gone.
    async fn tidy(&mut self) {
        let untidy = self.listeners.take_if(|listeners| listeners.is_draining());
        let Some(mut listeners) = untidy else { return };
        let tidy = move || {
            let tidied = listeners.close_drained();
            (listeners, tidied)
        };
        if let Ok((listeners, tidied)) = tokio::task::spawn_blocking(tidy).await {
            self.listeners = Some(listeners);
            if let Err(error) = tidied {
                warn!(code = "sockets_left_open", %error, "Could not close the sockets of stopped listeners");
            }
        }
    }

    /// A configuration that was read, as far as it can hold before the next start, and what is new in it.
    fn compared(&self, config: Config, values: &[Effective]) -> anyhow::Result<(Config, Report)> {
        // Zones are as they were at the start, so listeners can name no others. So is the data folder.
        let (node, zones) = (self.config.node.clone(), self.config.zones.clone());
        let weight = config.node.weight;
        let node = NodeConfig { weight, ..node };
        let unknown = config.listening().find(|listener| {
            let zone = &listener.config.zone;
            !zone.is_empty() && !zones.0.contains_key(zone)
        });
        if let Some(listener) = unknown {
            let path = listener.path();
            bail!("`{path}.zone` refers to a new zone, which requires a restart");
        }
        let config = Config {
            node,
            zones,
            // Mount points and attributes must suit the isolation that the shards have.
            tenants: self.config.tenants.clone(),
            ..config
        };
        let report = Report {
            changed: changed_listeners(&self.config, &config),
            waiting: changes::waiting(&self.started, values),
            ..Report::default()
        };
        Ok((config, report))
    }

    /// What decides about clients, as a configuration says. Many users take a while.
    async fn read_access(&self, config: &Config, named: Named) -> anyhow::Result<Access> {
        if named == Named::Stay && access::agree(config, &self.config) {
            return Ok(self.access.clone());
        }
        let config = config.clone();
        let dynamic = self.access.access_chain.dynamic.clone();
        let former = Arc::clone(&self.access.policy);
        let read =
            tokio::task::spawn_blocking(move || access::load(&config, &dynamic, Some(&former)));
        read.await?
    }

    /// Has the first users be there, if they have not been yet.
    async fn begin(&self, config: &Config) -> anyhow::Result<()> {
        let (config, dynamic) = (config.clone(), self.access.access_chain.dynamic.clone());
        tokio::task::spawn_blocking(move || access::begin(&config, &dynamic.users)).await?
    }

    /// API keys, if they are to be read.
    fn read_keys(&self, config: &Config, named: Named) -> anyhow::Result<Option<Keys>> {
        let is_read = named == Named::Read || config.api.key_file != self.config.api.key_file;
        is_read.then(|| self.api_keys.read(config)).transpose()
    }

    /// Has everything follow the configuration as its file says it now.
    async fn reload(&mut self, control: &Control) -> anyhow::Result<Report> {
        // A key that was deleted from its file is revoked even if the rest fails, which also reports an error here.
        if let Ok(keys) = self.api_keys.read(&self.config) {
            self.api_keys.ring.replace(keys);
        }
        let changes = self.read_changes()?;
        let loaded = broker_config::load_changed(self.file.as_deref(), &changes, environment());
        let loaded = loaded.map_err(|error| anyhow!("{error}"))?;
        self.check_streams(&loaded.config)?;
        self.follow(loaded, None, Named::Read, control).await
    }

    /// Has everything follow a configuration, or nothing if a part can't. Its catalog may be `prepared` already.
    async fn follow(
        &mut self,
        loaded: Loaded,
        prepared: Option<Catalog>,
        named: Named,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let Loaded {
            config,
            values,
            written,
            access_lists,
        } = loaded;
        let (config, report) = self.compared(config, &values)?;
        let api_keys = self.read_keys(&config, named)?;
        let catalog = match prepared {
            Some(catalog) => Ok(catalog),
            None => self.integration.prepare(&config).await,
        };
        let catalog = catalog.map_err(anyhow::Error::msg)?;
        let accounts = Accounts::read(&config)?;
        telemetry::check(&config)?;
        let (transports, certificates) = transports(&config, Some(&self.certificates))?;
        let has_plans = !report.changed.is_empty();
        let planned = has_plans.then(|| plans(&config, transports)).transpose()?;
        let mut access = self.read_access(&config, named).await?;
        self.begin(&config).await?;
        if !Arc::ptr_eq(&access.policy, &self.access.policy) {
            access.access_chain.inherit(&self.access.access_chain);
        }
        let log_level = config.log.level.to_string();
        let slow = config.slow_subs.settings();
        if let Some(plans) = planned {
            let before = Arc::clone(&self.access.policy);
            let access_chain = access.access_chain.clone();
            control.change_access(Some(before), access_chain).await;
            let changed = self.change(plans).await;
            if changed.is_err() {
                self.decide(control).await;
            }
            let bound = changed?;
            for name in &report.changed {
                startup_log::listener(name, &bound, &config);
            }
            control.set_listeners(bound);
        }
        telemetry::follow(&self.config, &config, control)?;
        self.api_keys.live.set_accounts(accounts);
        self.api_keys.live.set_access_lists(access_lists);
        self.certificates = certificates;
        (self.config, self.written) = (config, written);
        let former = mem::replace(&mut self.access, access);
        self.decide(control).await;
        replace(former, self.access.clone());
        if let Some(api_keys) = api_keys {
            self.api_keys.ring.replace(api_keys);
        }
        self.integration.apply(catalog).await;
        let streams = self.config.stream_definitions();
        control.broker().set_streams(streams).await;
        control.track_slow_subscribers(slow).await;
        self.change_cluster(control);
        if log_level != self.log_level {
            let changed = control.broker().set_log_level(&log_level);
            changed.map_err(|problem| anyhow!("`log.level`: {problem}"))?;
            self.log_level = log_level;
        }
        control.set_pending_config(&report.waiting, &values);
        control.set_config(changes::in_force(&self.started, values));
        Ok(report)
    }

    /// Has this node say and do about others what the configuration says.
    fn change_cluster(&self, control: &Control) {
        let (config, certificates) = (&self.config, self.certificates.cluster());
        let tls = cluster::tls(config, certificates);
        control.change_cluster(cluster::discovery(config), config.node.weight, tls);
    }

    /// Has [`Self::access`] decide about clients.
    async fn decide(&self, control: &Control) {
        let access_chain = self.access.access_chain.clone();
        control.change_access(None, access_chain).await;
    }

    /// Changes the listeners, which takes a while, without holding this thread up.
    async fn change(&mut self, plans: Vec<ListenerPlan>) -> anyhow::Result<Vec<BoundListener>> {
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

/// Frees what decided about clients, without holding this thread up: with many users that takes a while.
fn let_go(access: Access) {
    drop(tokio::task::spawn_blocking(move || drop(access)));
}

/// The same, and tells what files say anew.
fn replace(former: Access, present: Access) {
    drop(tokio::task::spawn_blocking(move || {
        if !Arc::ptr_eq(&former.policy, &present.policy) {
            tell_amendments(&former, &present);
        }
    }));
}

/// Who changes a file leaves no other trace here.
fn tell_amendments(former: &Access, present: &Access) {
    let policies = (&*former.policy, &*present.policy);
    let chains = (&*former.access_chain.chain, &*present.access_chain.chain);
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
