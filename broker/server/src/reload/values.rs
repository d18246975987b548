//! Values that operators change while the broker runs. They are built on the file as it was read last, so that a change
//! changes what it names, and nothing that somebody is writing there.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use broker_config::{CHANGES_FILE, Changes, Config, Effective, LoadError, Loaded, Scope, Written};
use broker_control::{AccessChain, ConfigChange, Control, NodeHistory, changes_of, write_private};
use tracing::warn;

use super::accounts::{differ_only_in_accounts, with_accounts};
use super::layers::{Layers, STANDALONE};
use super::{Named, Reload, Report, changes, let_go};
use crate::listeners::plans;
use crate::transports::transports;
use crate::{environment, logging, start_check};

/// Changes that can be made.
struct Possible {
    /// All there are then.
    changes: Changes,
    /// What they make of the configuration.
    loaded: Loaded,
    /// What waits in the file.
    unread: Option<String>,
}

impl Reload {
    /// Refuses streams and queues that the running shards can't follow.
    pub(super) fn check_streams(&self, next: &Config) -> anyhow::Result<()> {
        let is_disabled = |it: &Effective| it.path == "store.enabled" && it.text == "false";
        if self.started.iter().any(is_disabled) && !next.stream_definitions().is_empty() {
            bail!("streams and queues require a restart with `store.enabled = true`");
        }
        self.config
            .check_stream_changes(next)
            .map_err(anyhow::Error::msg)
    }

    /// Changes the node's own values and puts them in force, all of them or none.
    pub(super) async fn change_values(
        &mut self,
        wanted: &ConfigChange,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let (layers, history) = self.own_changed(self.read_changes()?, wanted)?;
        let report = self.put_in_force(layers.merged(), wanted, control).await?;
        if let Err(error) = history.record(wanted, &self.config.node.name, &layers.own) {
            warn!(code = "config_history_not_written", %error, "A configuration change was applied, but could not be written to the history");
        }
        self.note_brought(&layers, control);
        Ok(report)
    }

    /// What such a change would do, if it can be made.
    pub(super) async fn try_out(&self, wanted: &ConfigChange) -> anyhow::Result<Report> {
        let former = self.read_changes()?;
        let (layers, _) = self.own_changed(former.clone(), wanted)?;
        self.try_changes(&former, layers.merged(), wanted).await
    }

    /// Builds the access chain that a change would lead to, without putting it in force.
    pub(super) async fn candidate_access(
        &self,
        wanted: &ConfigChange,
    ) -> anyhow::Result<AccessChain> {
        let former = self.read_changes()?;
        let (layers, _) = self.own_changed(former, wanted)?;
        let loaded = broker_config::load_written(&self.written, &layers.merged(), environment());
        let loaded = loaded.map_err(|error| anyhow!("{error}"))?;
        changes::hold(wanted, &loaded.values)?;
        let (config, _) = self.compared(loaded.config, &loaded.values)?;
        Ok(self.read_access(&config, Named::Stay).await?.access_chain)
    }

    /// The layers after a change of the node's own values, and the history before it.
    fn own_changed(
        &self,
        former: Changes,
        wanted: &ConfigChange,
    ) -> anyhow::Result<(Layers, NodeHistory)> {
        let mut layers = Layers::default();
        if self.is_alone {
            layers.own = former;
        } else {
            layers = Layers::of_node(former, self.shared.as_ref());
        }
        let scope = if wanted.is_node_only {
            Scope::Node
        } else {
            STANDALONE
        };
        let history = NodeHistory::read(self.config.node.data_dir.as_ref(), &layers.own);
        if let Some(version) = wanted.restores {
            let values = history
                .state
                .values_at(version)
                .map_err(anyhow::Error::msg)?;
            layers.restore_own(changes_of(values, scope));
        }
        layers.change_own(wanted, scope, &self.written)?;
        Ok((layers, history))
    }

    /// Stores `changes`, which `wanted` has led to, and puts them in force.
    pub(super) async fn put_in_force(
        &mut self,
        changes: Changes,
        wanted: &ConfigChange,
        control: &Control,
    ) -> anyhow::Result<Report> {
        let (file, former) = (self.changes_file(), self.former_changes()?);
        let before = self.parse_changes(former.as_deref())?;
        if before != changes && differ_only_in_accounts(&before, &changes) {
            self.put_accounts_in_force(&changes, wanted, control)?;
            return Ok(Report::default());
        }
        let possible = self.validate(&before, changes, wanted)?;
        // Before it is written: the broker could not start again with a mistake in it.
        let catalog = self.integration.prepare(&possible.loaded.config).await;
        let catalog = Some(catalog.map_err(anyhow::Error::msg)?);
        let text = possible.changes.to_string();
        write_private(&file, text.as_bytes())?;
        self.stored = Some((text, possible.changes));
        let log_level = self.log_level.clone();
        if changes::names(wanted, "log.level") {
            // Somebody may have changed it until the next start: this change holds over that.
            self.log_level = control.broker().log_level();
        }
        let outcome = self
            .follow(possible.loaded, catalog, Named::Stay, control)
            .await;
        if outcome.is_err() {
            self.log_level = log_level;
            let restored = match former {
                Some(former) => write_private(&file, former.as_bytes()),
                None => fs::remove_file(&file),
            };
            restored.with_context(|| format!("restore {}", file.display()))?;
        }
        Ok(Report {
            unread: possible.unread,
            ..outcome?
        })
    }

    /// What `changes` would do in place of `former`, if they are valid.
    pub(super) async fn try_changes(
        &self,
        former: &Changes,
        changes: Changes,
        wanted: &ConfigChange,
    ) -> anyhow::Result<Report> {
        if wanted.is_about_accounts() {
            self.read_accounts(&with_accounts(former, &changes), wanted)?;
            return Ok(Report {
                is_dry_run: true,
                ..Report::default()
            });
        }
        let Possible { loaded, unread, .. } = self.validate(former, changes, wanted)?;
        let (config, report) = self.compared(loaded.config, &loaded.values)?;
        let_go(self.read_access(&config, Named::Stay).await?);
        self.read_keys(&config, Named::Stay)?;
        self.integration
            .prepare(&config)
            .await
            .map_err(anyhow::Error::msg)?;
        broker_api::Accounts::read(&config)?;
        let (transports, _) = transports(&config, Some(&self.certificates))?;
        if !report.changed.is_empty() {
            plans(&config, transports)?;
        }
        Ok(Report {
            unread,
            is_dry_run: true,
            ..report
        })
    }

    /// Where changes are kept.
    pub(super) fn changes_file(&self) -> PathBuf {
        Path::new(&self.config.node.data_dir).join(CHANGES_FILE)
    }

    /// Reads the stored changes.
    pub(super) fn read_changes(&self) -> anyhow::Result<Changes> {
        self.parse_changes(self.former_changes()?.as_deref())
    }

    /// Parses the text of the stored changes, unless the result is cached.
    fn parse_changes(&self, text: Option<&str>) -> anyhow::Result<Changes> {
        match &self.stored {
            Some((stored, parsed)) if text == Some(stored.as_str()) => Ok(parsed.clone()),
            Some(_) | None => changes::former(text),
        }
    }

    /// Changes that were made before, as they were written; none if there is no such file.
    fn former_changes(&self) -> anyhow::Result<Option<String>> {
        let file = self.changes_file();
        match fs::read_to_string(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => {
                let text = read.with_context(|| format!("read {}", file.display()))?;
                Ok(Some(text))
            }
        }
    }

    /// What follows from changes, if they can be made.
    fn validate(
        &self,
        former: &Changes,
        changes: Changes,
        wanted: &ConfigChange,
    ) -> anyhow::Result<Possible> {
        let loaded =
            broker_config::load_incremental(&self.written, &changes, environment(), &self.config);
        let loaded = loaded.map_err(|error| anyhow!("{error}"))?;
        changes::hold(wanted, &loaded.values)?;
        // A node that catches up with its cluster may have missed the deletion between two declarations.
        if !wanted.values.is_empty() {
            self.check_streams(&loaded.config)?;
        }
        let data_dir = Path::new(&self.config.node.data_dir);
        logging::check_change(&self.config.log, &loaded.config.log, data_dir)?;
        let unread = self.foresee(former, &changes, &loaded)?;
        Ok(Possible {
            changes,
            loaded,
            unread,
        })
    }

    /// Refuses changes that would keep the broker from its next start, unless the same does so without them. That start
    /// reads the file as it is then: what it says by now that does not hold yet.
    fn foresee(
        &self,
        former: &Changes,
        changes: &Changes,
        loaded: &Loaded,
    ) -> anyhow::Result<Option<String>> {
        let load = |written, changes| broker_config::load_written(written, changes, environment());
        let file = Written::of(self.file.as_deref(), environment());
        let (mut written, mut edited, mut unread) = (&self.written, None, None);
        // Usually the file says what it said, and nothing needs to be loaded again.
        if file.as_ref().ok() != Some(written) {
            let before = file.as_ref().map_err(LoadError::clone);
            match before.and_then(|file| load(file, former).map(|_| file)) {
                Ok(file) => {
                    let after = load(file, changes)
                        .map_err(|error| anyhow!("the broker could not start again: {error}"))?;
                    unread = changes::unread(&loaded.values, &after.values);
                    (written, edited) = (file, Some(after));
                }
                // Whoever corrects it is not to find mistakes of others in its place.
                Err(error) => unread = Some(changes::mistaken(&error)),
            }
        }
        let after = edited.as_ref().unwrap_or(loaded);
        let mut found = start_check::check(&after.config, &self.started);
        if !found.is_empty()
            && let Ok(before) = load(written, former)
        {
            let known = start_check::check(&before.config, &self.started);
            found.retain(|problem| !known.contains(problem));
        }
        match found.first() {
            Some(new) => bail!("the broker could not start again: {new}"),
            None => Ok(unread),
        }
    }
}
