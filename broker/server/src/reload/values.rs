//! Run-time changes of single values. They build on the file as of the last reload, so that a
//! change never applies unrelated edits.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{anyhow, bail};
use broker_config::{Changes, Config, FileSnapshot, LoadError, Loaded, Scope};
use broker_control::{AccessChain, BrokerHandle, ConfigChange, Control, NodeHistory, changes_of};
use broker_integration::Catalog;
use tokio::task::spawn_blocking;
use tracing::warn;

use super::accounts::{differ_only_in_accounts, with_accounts};
use super::layers::{Layers, STANDALONE};
use super::{Reload, Report, Reread, changes, drop_in_background, settings_warnings};
use crate::listeners::plans;
use crate::transports::transports;
use crate::{access, environment, logging, start_check};

/// A validated change.
struct Validated {
    /// The resulting configuration.
    loaded: Loaded,
    /// A note about edits to the file that have not been reloaded.
    pending_edits: Option<String>,
}

/// Copies of the fields of [`Reload`] that tell whether the broker could start again.
struct NextStart {
    file: Option<PathBuf>,
    started: Arc<Config>,
    written: FileSnapshot,
    config: Arc<Config>,
}

impl Reload {
    /// Refuses changes to streams and queues that the running shards cannot apply, and returns warnings about the others.
    pub(super) async fn check_streams(&self, next: &Config) -> anyhow::Result<Vec<String>> {
        if !self.started_config.store.enabled && !next.stream_definitions().is_empty() {
            bail!("streams and queues require a restart with `store.enabled = true`");
        }
        let Some(broker) = &self.broker else {
            return Ok(Vec::new());
        };
        let checked = broker.check_streams(&next.stream_definitions()).await;
        checked.map_err(anyhow::Error::msg)
    }

    /// Refuses a new `cluster.max_feature_level` that the cluster has passed.
    pub(super) fn check_feature_level(&self, next: &Config) -> anyhow::Result<()> {
        let limit = next.cluster.max_feature_level.chosen();
        if limit != self.config.cluster.max_feature_level.chosen()
            && let Some(limit) = limit
            && let Some(cluster) = self.broker.as_ref().and_then(BrokerHandle::cluster)
            && limit < cluster.features.level
        {
            bail!(
                "the broker could not start again: `cluster.max_feature_level` is {limit}, but the cluster \
                 already uses feature level {}, which can't be lowered",
                cluster.features.level
            );
        }
        Ok(())
    }

    /// Changes the node's own values atomically, or only validates a dry run.
    pub(super) async fn change_values(
        &mut self,
        request: &ConfigChange,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let is_explicit = request.restores.is_none();
        let outcome = Box::pin(self.change_own(request, is_explicit, control)).await;
        if outcome.is_ok() || self.unapplied.is_none() {
            return outcome;
        }
        // The change may complete the cluster's latest values, such as a new listener with this node's address.
        let applied = core::mem::replace(&mut self.shared, self.unapplied.clone());
        let completed = Box::pin(self.change_own(request, false, control)).await;
        if completed.is_err() || request.is_dry_run {
            self.shared = applied;
        }
        completed
    }

    async fn change_own(
        &mut self,
        request: &ConfigChange,
        is_explicit: bool,
        control: &Control,
    ) -> anyhow::Result<Report> {
        if request.is_dry_run {
            return self.dry_run(request).await;
        }
        let layers = self.layers_of(self.stored_changes()?);
        let before = Arc::clone(&layers.own);
        let layers = self.plan_node_change(layers, request)?;
        let report = self
            .store_and_apply(layers.merged(), request, is_explicit, control)
            .await?;
        let (node, own) = (&self.config.node, [&*before, &*layers.own]);
        if let Err(error) = NodeHistory::record(node.data_dir.as_ref(), request, &node.name, own) {
            warn!(code = "config_history_not_written", %error, "A configuration change was applied, but could not be written to the history");
        }
        control.set_own_changes(&layers.own);
        self.update_inherited_alarm(&layers, control);
        Ok(report)
    }

    /// Validates a change of the node's own values without applying it.
    pub(super) async fn dry_run(&self, request: &ConfigChange) -> anyhow::Result<Report> {
        let former = self.stored_changes()?;
        let layers = self.plan_node_change(self.layers_of(Arc::clone(&former)), request)?;
        self.try_changes(&former, layers.merged(), request).await
    }

    /// Builds the access chain that a change would lead to, without putting it in force.
    pub(super) async fn candidate_access(
        &self,
        request: &ConfigChange,
    ) -> anyhow::Result<AccessChain> {
        let former = self.stored_changes()?;
        let layers = self.plan_node_change(self.layers_of(former), request)?;
        let loaded = self.load_snapshot(layers.merged()).await?;
        changes::check_not_overridden(request, &loaded.values)?;
        let (config, _) = self.reconcile(loaded.config, &loaded.values)?;
        Ok(self.read_access(&config, Reread::IfChanged).await?.control)
    }

    /// The layers of the stored changes.
    fn layers_of(&self, stored: Arc<Changes>) -> Layers {
        if self.is_standalone {
            Layers {
                own: stored,
                ..Layers::default()
            }
        } else {
            Layers::of_node(&stored, self.shared.as_ref())
        }
    }

    /// The layers after a change of the node's own values.
    fn plan_node_change(
        &self,
        mut layers: Layers,
        request: &ConfigChange,
    ) -> anyhow::Result<Layers> {
        let scope = if request.is_node_only {
            Scope::Node
        } else {
            STANDALONE
        };
        if request.restores.is_some() {
            let history = NodeHistory::read(self.config.node.data_dir.as_ref(), &layers.own);
            let restored = request.restored_values(&history.state);
            if let Some(values) = restored.map_err(anyhow::Error::msg)? {
                layers.check_rollback(&history, request)?;
                layers.restore_own(changes_of(values, scope));
            }
        }
        layers.change_own(request, scope, &self.written)?;
        Ok(layers)
    }

    /// Stores and applies `changes`, which are the result of `request`. Only an explicit change deletes buffers at once.
    pub(super) async fn store_and_apply(
        &mut self,
        changes: Arc<Changes>,
        request: &ConfigChange,
        is_explicit: bool,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let former = self.changes_file.read()?;
        let before = Arc::clone(&former.changes);
        if before != changes && differ_only_in_accounts(&before, &changes) {
            self.apply_accounts(changes, request, control).await?;
            return Ok(Report::default());
        }
        let dropped = self.describe_dropped(&before, &changes, request);
        let validated = self.validate(&before, &changes, request).await?;
        // Validate before writing, because an invalid file would prevent the next start.
        let catalog = self
            .integration
            .prepare(&validated.loaded.config, self.allowance())
            .await;
        let catalog = catalog.map_err(anyhow::Error::msg)?;
        let hidden = Box::pin(self.hidden_losses(request, [&before, &changes])).await;
        let next = &validated.loaded.config;
        let risks = self.risks(next, (&catalog, is_explicit), hidden).await;
        if !request.is_confirmed {
            risks.check_none().map_err(anyhow::Error::msg)?;
        }
        let mut notes = self.warnings(request, &validated.loaded, &catalog).await;
        notes.extend(dropped);
        // A node that catches up with its cluster may see a stream that was deleted and created again as
        // one incompatible change, so only requests are checked.
        if !request.values.is_empty() || request.restores.is_some() {
            notes.extend(self.check_streams(&validated.loaded.config).await?);
        }
        self.protection.narrow(next);
        let written = self.changes_file.write(changes);
        written.inspect_err(|_| self.protection.restore())?;
        let log_level = self.log_level.clone();
        if changes::affects(request, "log.level") {
            // An explicit change replaces a temporary override of the level.
            self.log_level = control.broker().log_level();
        }
        let catalog = (catalog, is_explicit);
        let outcome =
            Box::pin(self.apply(validated.loaded, catalog, Reread::IfChanged, control)).await;
        if outcome.is_err() {
            self.log_level = log_level;
            self.changes_file.restore(&former)?;
            self.protection.restore();
        }
        let mut report = outcome?;
        report.notes.extend(notes);
        (report.risks, report.pending_edits) = (risks, validated.pending_edits);
        Ok(report)
    }

    /// The warnings that `request` causes; for a file, all that `skein config check` would give.
    async fn warnings(
        &self,
        request: &ConfigChange,
        loaded: &Loaded,
        catalog: &Catalog,
    ) -> Vec<String> {
        let mut all = catalog.warnings();
        if request.unchanged_keys.is_some() {
            all.extend(settings_warnings(&loaded.config).await);
        } else {
            let known = BTreeSet::from_iter(self.integration.warnings());
            all.retain(|it| !known.contains(it));
        }
        all.extend(changes::warnings(request, loaded));
        all
    }

    /// What `changes` would do in place of `former`, if they are valid.
    pub(super) async fn try_changes(
        &self,
        former: &Arc<Changes>,
        changes: Arc<Changes>,
        request: &ConfigChange,
    ) -> anyhow::Result<Report> {
        if request.is_about_accounts() {
            self.read_accounts(with_accounts(former, &changes), request)
                .await?;
            return Ok(Report {
                is_dry_run: true,
                ..Report::default()
            });
        }
        let Validated {
            loaded,
            pending_edits,
        } = self.validate(former, &changes, request).await?;
        let catalog = self
            .integration
            .prepare(&loaded.config, self.allowance())
            .await;
        let catalog = catalog.map_err(anyhow::Error::msg)?;
        let is_explicit = request.restores.is_none();
        let hidden = Box::pin(self.hidden_losses(request, [former, &changes])).await;
        let risks = self
            .risks(&loaded.config, (&catalog, is_explicit), hidden)
            .await;
        let mut notes = self.warnings(request, &loaded, &catalog).await;
        notes.extend(self.describe_dropped(former, &changes, request));
        if request.restores.is_some() {
            notes.extend(changes::describe_rollback(former, &changes));
        }
        notes.extend(self.check_streams(&loaded.config).await?);
        let (config, mut report) = self.reconcile(loaded.config, &loaded.values)?;
        notes.append(&mut report.notes);
        self.changed_engine(&config).await?;
        drop_in_background(self.read_access(&config, Reread::IfChanged).await?);
        self.read_keys(&config, Reread::IfChanged)?;
        self.read_webhooks(&config, Reread::IfChanged)?;
        notes.extend(self.integration.removal_warnings(&catalog, is_explicit));
        broker_api::Accounts::read(&config)?;
        let (transports, _) = transports(&config, Some(&self.certificates))?;
        if !report.changed.is_empty() {
            plans(&config, transports)?;
            start_check::check_new_addresses(&self.config, &config)?;
        }
        let in_force = self.broker.as_ref().map(BrokerHandle::config);
        let differing = in_force.map(|it| changes::differing(&it, &loaded.values, |_| true));
        Ok(Report {
            notes,
            risks,
            differing: differing.unwrap_or_default(),
            pending_edits,
            is_dry_run: true,
            ..report
        })
    }

    /// See [`changes::describe_dropped`]. It includes the cluster's values that this node has yet to apply.
    fn describe_dropped(
        &self,
        before: &Changes,
        after: &Changes,
        request: &ConfigChange,
    ) -> Option<String> {
        let Some(latest) = self.unapplied.as_ref().filter(|_| request.is_node_only) else {
            return changes::describe_dropped(before, after, request);
        };
        let [before, after] = [before, after].map(|it| Layers::of_node(it, Some(latest)).merged());
        changes::describe_dropped(&before, &after, request)
    }

    /// Reads the stored changes.
    pub(super) fn stored_changes(&self) -> anyhow::Result<Arc<Changes>> {
        Ok(self.changes_file.read()?.changes)
    }

    /// Validates `changes` for the running broker and for its next start. The steps that compile patterns run on a
    /// blocking thread.
    async fn validate(
        &self,
        former: &Arc<Changes>,
        changes: &Arc<Changes>,
        request: &ConfigChange,
    ) -> anyhow::Result<Validated> {
        let [former, changes] = [former, changes].map(Arc::clone);
        let (written, config) = (self.written.clone(), Arc::clone(&self.config));
        let load = spawn_blocking(move || {
            let loaded =
                broker_config::load_incremental(&written, &changes, environment(), &config);
            (loaded, written, changes, config)
        });
        let (loaded, written, changes, config) = load.await?;
        let loaded = loaded.map_err(|error| anyhow!("{error}"))?;
        changes::check_not_overridden(request, &loaded.values)?;
        self.check_feature_level(&loaded.config)?;
        let data_dir = Path::new(&self.config.node.data_dir);
        logging::check_change(&self.config.log, &loaded.config.log, data_dir)?;
        let next_start = NextStart {
            file: self.file.clone(),
            started: Arc::clone(&self.started_config),
            written,
            config,
        };
        let check = spawn_blocking(move || {
            let pending_edits = next_start.check(&former, &changes, &loaded)?;
            Ok(Validated {
                loaded,
                pending_edits,
            })
        });
        check.await?
    }
}

impl NextStart {
    /// Refuses changes that add a startup problem, judged by the file as it is on disk now. Returns
    /// a note if that file has edits or errors.
    fn check(
        &self,
        former: &Changes,
        changes: &Changes,
        loaded: &Loaded,
    ) -> anyhow::Result<Option<String>> {
        let load = |written, changes| broker_config::load_snapshot(written, changes, environment());
        let file = FileSnapshot::of(self.file.as_deref(), environment());
        let (mut written, mut edited, mut pending_edits) = (&self.written, None, None);
        // Usually the file is unchanged, and nothing needs to be loaded again.
        if file.as_ref().ok() != Some(written) {
            let before = file.as_ref().map_err(LoadError::clone);
            match before.and_then(|file| load(file, former).map(|it| (file, it))) {
                Ok((file, before)) => {
                    let after = load(file, changes)
                        .map_err(|error| anyhow!("the broker could not start again: {error}"))?;
                    pending_edits = changes::pending_edits(&loaded.values, &after.values);
                    (written, edited) = (file, Some([before.config, after.config]));
                }
                // The file is broken, so check against its last loaded version.
                Err(error) => pending_edits = Some(changes::describe_file_error(&error)),
            }
        }
        let [before, after] = edited
            .as_ref()
            .map_or([&*self.config, &loaded.config], <[Config; 2]>::each_ref);
        // With the same access settings, no problem in the ACL and ban files can be new.
        let check = if access::is_equivalent(before, after) {
            start_check::check_without_access
        } else {
            start_check::check
        };
        let mut found = check(after, Some(&self.started));
        if !found.is_empty()
            && let Ok(before) = load(written, former)
        {
            let known = check(&before.config, Some(&self.started));
            found.retain(|problem| !known.contains(problem));
        }
        match found.first() {
            Some(new) => bail!("the broker could not start again: {new}"),
            None => Ok(pending_edits),
        }
    }
}
